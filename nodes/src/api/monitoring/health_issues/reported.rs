//! Derives health issues from a node's status.

use events::time::Timestamp;
use nodes_api::health_issues::{self, Finding};
use nodes_api::{ClockView, KeyUse, Status};
use projector::PartView;
use projector::view::{BreakerView, RuleBreakerView};

/// A smaller fleet could plausibly be switched off all at once.
pub(super) const FLEET_MIN: u64 = 10;

/// Derives health issues from the other fields of a status.
pub(super) fn health_issues_in(status: &Status) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(archive) = &status.archive {
        found.extend(archive.mixed.iter().map(|why| health_issues::ARCHIVE_MIXED.because(why)));
        let fails = |why| health_issues::ARCHIVE_FAILS.because(format!("the log cannot be archived: {why}"));
        found.extend(archive.failure.iter().map(fails));
    }
    if let ClockView::Off { by_millis } = status.clock {
        // A positive offset of the other clocks means that this clock is behind.
        let way = if by_millis < 0 { "ahead of" } else { "behind" };
        let time = events::span::in_words((by_millis.unsigned_abs() + 500) / 1_000);
        found.push(
            health_issues::CLOCK_OFF.because(format!("its clock is {time} {way} those of the other members")),
        );
    }
    for member in status.members.iter().filter(|member| !member.reachable) {
        let lost = |why| health_issues::PEER_LOST.because(format!("it cannot reach {}: {why}", member.name));
        found.extend(member.why.iter().map(lost));
    }
    let misfit = status.distance.misfit.iter();
    found.extend(misfit.map(|why| health_issues::TIMERS_DO_NOT_FIT.because(why)));
    for KeyUse { purpose, key, secrets, .. } in &status.lacking_keys {
        found.push(health_issues::KEYS_LACKING.because(format!(
            "its keyring is missing {purpose} key {key}, which encrypts {secrets} secrets, so it rejects \
             those terminals"
        )));
    }
    let (heard, silent) = heard_and_silent(status);
    if are_all_silent(heard, silent) {
        let what = format!("{silent} of {} terminals are silent", heard + silent);
        found.push(health_issues::TERMINALS_SILENT.because(what));
    }
    let differs = |why| health_issues::STATE_DIFFERS.because(format!("automation stopped: {why}"));
    found.extend(status.automation.why.iter().map(differs));
    found.extend(at_the_breaker(status).map(|what| health_issues::BREAKER_OPEN.because(what)));
    found.extend(status.harmful_rules.iter().map(|rule| health_issues::HARMFUL_RULE.because(rule)));
    found
}

pub(super) fn heard_and_silent(status: &Status) -> (u64, u64) {
    let regions = status.terminals.values();
    regions.fold((0, 0), |(heard, silent), region| (heard + region.heard, silent + region.silent))
}

/// A few terminals that are still connected, or that run in a lab, must not mask an outage.
pub(super) fn are_all_silent(heard: u64, silent: u64) -> bool {
    silent >= FLEET_MIN && heard * 100 < silent
}

fn at_the_breaker(status: &Status) -> Option<String> {
    let BreakerView { open, tripped, restricted, limit, period, until, .. } = status.breaker;
    let part = |view @ PartView { restricted, limit, period, until, .. }: &PartView| {
        let part = view.scope();
        let until = stopped_until(*until);
        format!(
            "for {part}{until} after it restricted {restricted} of at most {limit} devices there within {period}"
        )
    };
    let rule = |RuleBreakerView { rule, breaker }: &RuleBreakerView| {
        let BreakerView { restricted, limit, period, .. } = breaker;
        let until = stopped_until(breaker.until);
        format!(
            "for rule {rule}{until} after it restricted {restricted} of at most {limit} devices within {period}"
        )
    };
    let scopes: Vec<_> =
        status.stopped_rules.iter().map(rule).chain(status.stopped_parts.iter().map(part)).collect();
    let stopped = if tripped {
        "an operator stopped automation".to_owned()
    } else if open && !status.breaker.single_rule {
        let clones = if status.breaker.exempts_clones { ", except against proven clones," } else { "" };
        let until = stopped_until(until);
        format!(
            "automation stopped{clones}{until} after it restricted {restricted} of at most {limit} devices within {period}"
        )
    } else if scopes.is_empty() {
        return None;
    } else {
        format!("automation stopped {}", scopes.join(", and "))
    };
    Some(match status.held_steps {
        0 => stopped,
        1 => format!("{stopped}; 1 more step is waiting"),
        steps => format!("{stopped}; {steps} more steps are waiting"),
    })
}

fn stopped_until(until: Timestamp) -> String {
    if until == Timestamp::ZERO { String::new() } else { format!(" until {until}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fleet_silence_is_reported_despite_a_few_heartbeats_but_not_for_a_tiny_fleet() {
        assert!(are_all_silent(0, 10) && are_all_silent(50, 1_000_000));
        assert!(!are_all_silent(0, 0) && !are_all_silent(0, 9) && !are_all_silent(50_000, 950_000));
    }
}

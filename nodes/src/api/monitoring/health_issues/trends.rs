//! Detects health issues that appear only over time. Time is counted in checks (`looks`), one per second, so that
//! suspending the process raises no false alarms.

use super::reported::{FLEET_MIN, are_all_silent, heard_and_silent};
use crate::telemetry::measures::Measures;
use events::ids::LogIndex;
use nodes_api::health_issues::{self, HealthIssue};
use nodes_api::{MemberView, MembershipStatus, Status};
use std::collections::{BTreeMap, VecDeque};

/// A leader commits at least one entry a second.
const STILL_LOOKS_MAX: u64 = 10;
const MINUTE: usize = 60;
const HOUR: usize = 3_600;
/// Fewer slow verdicts or rejections per minute are noise.
const COUNT_MIN: u64 = 3;

/// The measurements from one check.
#[derive(Clone, Default)]
pub(super) struct Sample {
    /// The last entry that any member applied; none unless a leader and a majority of the voters answer.
    applied: Option<LogIndex>,
    heard: u64,
    silent: u64,
    /// Cumulative since startup, like the next two fields.
    verdicts: u64,
    slow_verdicts: u64,
    /// Rejected messages and logins, by counter name.
    refused: BTreeMap<String, u64>,
}

impl Sample {
    pub fn of(status: &Status, measures: &Measures) -> Self {
        let votes = |member: &&MemberView| {
            matches!(member.standing, Some(MembershipStatus::Voter | MembershipStatus::Leaving))
        };
        let voters: Vec<_> = status.members.iter().filter(votes).collect();
        let answering: Vec<_> = voters.iter().filter(|member| member.reachable).collect();
        let could_commit = 2 * answering.len() > voters.len()
            && answering.iter().any(|member| Some(member.id) == status.leader);
        let (heard, silent) = heard_and_silent(status);
        let refused = status.counters.iter().filter(|(name, _)| {
            // A node that cannot commit reports a different health issue.
            name.starts_with("gate_refused_")
                || (name.starts_with("ingress_refused_") && !name.ends_with("UNAVAILABLE"))
        });
        Sample {
            applied: status.members.iter().filter_map(|member| member.applied).max().filter(|_| could_commit),
            heard,
            silent,
            verdicts: status.counters.get("ingress_verdicts").copied().unwrap_or(0),
            slow_verdicts: measures.slow_verdicts.get(),
            refused: refused.map(|(name, count)| (name.to_lowercase(), *count)).collect(),
        }
    }
}

#[derive(Default)]
pub(super) struct Trends {
    /// The samples of the last minute, the oldest first.
    minute: VecDeque<Sample>,
    /// The number of recently seen terminals at each check in the last hour.
    hour: VecDeque<u64>,
    still_looks: u64,
}

impl Trends {
    /// Adds a sample. Returns each health issue of this module, with its cause if it is active.
    pub fn after(&mut self, now: Sample) -> [(&'static HealthIssue, Option<String>); 4] {
        let stands =
            now.applied.is_some() && self.minute.back().is_some_and(|last| last.applied == now.applied);
        self.still_looks = if stands { self.still_looks + 1 } else { 0 };
        let found = [
            (&health_issues::LOG_STANDS_STILL, self.stands_still(&now)),
            (&health_issues::TERMINALS_REFUSED, self.refused(&now)),
            (&health_issues::HEARTBEATS_FELL, self.fell(&now)),
            (&health_issues::VERDICTS_SLOW, self.slow(&now)),
        ];
        keep(&mut self.hour, now.heard, HOUR);
        keep(&mut self.minute, now, MINUTE);
        found
    }

    fn stands_still(&self, now: &Sample) -> Option<String> {
        let applied = now.applied.filter(|_| self.still_looks >= STILL_LOOKS_MAX)?;
        Some(format!(
            "the leader and a quorum are responding, but nothing was committed after entry {applied}"
        ))
    }

    /// Rejections alone raise no issue, since anyone can cause them. They only explain why a fleet is silent.
    fn refused(&self, now: &Sample) -> Option<String> {
        let is_silent = |sample: &&Sample| are_all_silent(sample.heard, sample.silent);
        let since = self.minute.iter().rev().take_while(is_silent).last().filter(|_| is_silent(&now))?;
        let lately = |(name, count): (&String, &u64)| {
            (count.saturating_sub(since.refused.get(name).copied().unwrap_or(0)), name.clone())
        };
        let (count, name) = now.refused.iter().map(lately).max()?;
        // Terminals retry within minutes, and each node sees only its share of the attempts.
        (count >= COUNT_MIN.max(now.silent / 50)).then(|| {
            format!(
                "{} terminals are silent, and it rejected {count} attempts within a minute ({name})",
                now.silent
            )
        })
    }

    fn fell(&self, now: &Sample) -> Option<String> {
        let before = *self.hour.front().filter(|_| self.hour.len() == HOUR)?;
        (2 * now.heard < before && before - now.heard >= FLEET_MIN).then(|| {
            format!("{} terminals are sending heartbeats, down from {before} an hour ago", now.heard)
        })
    }

    fn slow(&self, now: &Sample) -> Option<String> {
        let before = self.minute.front()?;
        // The counters are not read at one instant, so a sample may have one slow verdict more than the next.
        let slow = now.slow_verdicts.saturating_sub(before.slow_verdicts);
        let all = now.verdicts.saturating_sub(before.verdicts);
        (slow >= COUNT_MIN && slow * 100 > all)
            .then(|| format!("{slow} of {all} verdicts in the last minute took longer than a second"))
    }
}

fn keep<T>(values: &mut VecDeque<T>, value: T, count: usize) {
    if values.len() == count {
        values.pop_front();
    }
    values.push_back(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `looks` checks, passing each check's number to `sample`, and returns the active codes.
    fn after(trends: &mut Trends, looks: u64, sample: impl Fn(u64) -> Sample) -> Vec<&'static str> {
        let last = (0..looks).map(|look| trends.after(sample(look))).last().unwrap();
        last.into_iter()
            .filter(|(_, what)| what.is_some())
            .map(|(health_issue, _)| health_issue.code)
            .collect()
    }

    #[test]
    fn a_stalled_log_is_reported_only_while_there_is_a_leader() {
        let (trends, at) = (&mut Trends::default(), |applied| Sample { applied, ..Sample::default() });
        assert!(after(trends, 30, |look| at(Some(look / 5))).is_empty());
        assert!(after(trends, 30, |_| at(None)).is_empty(), "there is no leader, which is another trouble");
        assert!(after(trends, 10, |_| at(Some(7))).is_empty());
        assert_eq!(after(trends, 1, |_| at(Some(7))), ["LOG_STANDS_STILL"]);
        assert!(after(trends, 1, |_| at(Some(8))).is_empty());
    }

    #[test]
    fn a_refusal_flood_is_no_health_issue_while_terminals_are_served_nor_blamed_for_later_silence() {
        let trends = &mut Trends::default();
        let at = |heard, count| {
            let refused = [("gate_refused_unproven".to_owned(), count)].into();
            Sample { heard, silent: 1_000 - heard, refused, ..Sample::default() }
        };
        assert!(after(trends, 100, |look| at(900, look * 1_000)).is_empty());
        assert!(after(trends, 10, |look| at(0, 100_000 + look)).is_empty(), "too few to be the fleet");
        assert_eq!(after(trends, 10, |look| at(0, 100_010 + 5 * look)), ["TERMINALS_REFUSED"]);
        assert!(after(trends, 1, |_| at(900, 200_000)).is_empty());
    }

    #[test]
    fn a_heartbeat_drop_is_reported_below_half_the_rate_but_not_for_a_quiet_hour() {
        let (trends, at) = (&mut Trends::default(), |heard| Sample { heard, ..Sample::default() });
        assert!(after(trends, 4_000, |_| at(600)).is_empty());
        assert!(after(trends, 1_000, |_| at(400)).is_empty());
        assert_eq!(after(trends, 1_000, |_| at(100)), ["HEARTBEATS_FELL"]);
    }

    #[test]
    fn slow_verdicts_are_reported_above_one_percent() {
        let with = |slow| {
            move |look| Sample { verdicts: 1_000 * look, slow_verdicts: slow * look, ..Sample::default() }
        };
        assert!(after(&mut Trends::default(), 100, with(10)).is_empty());
        assert_eq!(after(&mut Trends::default(), 100, with(11)), ["VERDICTS_SLOW"]);
    }
}

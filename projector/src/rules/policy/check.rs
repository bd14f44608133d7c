//! Validates policies, individually and as a set.

use super::{EscalationStep, INTERVAL_MS_MAX, Policy, takes};
use events::span::millis_in_words;
use events::vocabulary::shared::{FlagKind, OperationKind};

/// The result of validating a single policy. An error includes the number of the invalid step.
pub(crate) type CheckResult = Result<(), (usize, String)>;

pub(crate) fn alone(policy: &Policy) -> CheckResult {
    let everything =
        policy.flags.len() == FlagKind::ALL.len() && policy.lots.is_none() && policy.rules.is_none();
    if everything
        && let Some((at, rung)) =
            policy.ladder.iter().enumerate().find(|(_, rung)| rung.takes() || rung.confine)
    {
        let what = format!(
            "this policy matches everything, even a terminal that is merely silent, and would respond with {}: list the flags that \
             it should respond to",
            rung.name()
        );
        return Err((at, what));
    }
    for (at, rung) in policy.ladder.iter().enumerate() {
        let later = &policy.ladder[at + 1..];
        if rung.kind == OperationKind::Revoke && !later.is_empty() {
            return Err((at, "nothing comes after `revoke`: make it the last step".to_owned()));
        }
        if rung.confine && at > 0 {
            return Err((
                at,
                "`confine` stays in force during the other steps: make it the first step".to_owned(),
            ));
        }
        let again = later.iter().position(|other| other.name() == rung.name());
        if let Some(again) = again.filter(|_| !takes(rung.kind)) {
            let what = format!("`{}` appears twice in `steps`; remove one", rung.name());
            return Err((at + 1 + again, what));
        }
        if let Some(next) = later.first().filter(|next| eases(rung, next)) {
            let what = format!(
                "the steps must escalate, but `{}` for {} is followed by `{}` for {} on a repeat offense",
                rung.kind,
                millis_in_words(rung.most()),
                next.kind,
                millis_in_words(next.lasts_ms)
            );
            return Err((at + 1, what));
        }
    }
    Ok(())
}

/// Checks the limits that older policy texts may exceed.
pub(crate) fn limits(policy: &Policy) -> CheckResult {
    let longest = |rung: &EscalationStep| u64::from(INTERVAL_MS_MAX).min(rung.lasts_ms);
    let is_wrong = |rung: &EscalationStep| u64::from(rung.interval_ms) > longest(rung);
    match policy.ladder.iter().enumerate().find(|(_, rung)| is_wrong(rung)) {
        None => Ok(()),
        Some((at, rung)) => {
            let what = format!(
                "`interval` must be a time from 1 minute to {}, because a terminal receives no commands between \
                 heartbeats; got {}",
                millis_in_words(longest(rung)),
                millis_in_words(rung.interval_ms.into())
            );
            Err((at, what))
        }
    }
}

/// Whether the next step is of the same kind, but shorter.
fn eases(rung: &EscalationStep, next: &EscalationStep) -> bool {
    rung.takes() && rung.kind == next.kind && next.lasts_ms < rung.most()
}

impl EscalationStep {
    fn most(&self) -> u64 {
        if self.doubles { self.most_ms } else { self.lasts_ms }
    }
}

/// Finds a conflict between policies: a flag may match only one policy, not counting simulated ones. Each policy comes
/// with its position in the text, and so does the error.
pub(crate) fn together(policies: &[(usize, Policy)]) -> Option<(usize, String)> {
    let acting: Vec<_> = policies.iter().filter(|(_, policy)| !policy.simulate).collect();
    for (at, (first, one)) in acting.iter().enumerate() {
        for (second, other) in &acting[at + 1..] {
            let both = one.flags.iter().find(|flag| other.flags.contains(flag));
            if let Some(flag) = both.filter(|_| share_lots(one, other) && share_rules(one, other)) {
                let what = format!(
                    "[policy.{}] and [policy.{}] contradict each other: both respond to `{flag}`. Only one policy may respond to a flag; \
                     set simulate = true in one of them, or give each its own `lot` or `rule`",
                    one.name, other.name
                );
                return Some((*first.max(second), what));
            }
        }
    }
    None
}

fn share_lots(one: &Policy, other: &Policy) -> bool {
    match (&one.lots, &other.lots) {
        (Some(one), Some(other)) => one.iter().any(|lot| other.contains(lot)),
        (None, _) | (_, None) => true,
    }
}

/// A policy that names a rule takes precedence for its flags over a policy that names none.
fn share_rules(one: &Policy, other: &Policy) -> bool {
    match (&one.rules, &other.rules) {
        (Some(one), Some(other)) => one.iter().any(|name| other.contains(name)),
        (None, None) => true,
        (None, Some(_)) | (Some(_), None) => false,
    }
}

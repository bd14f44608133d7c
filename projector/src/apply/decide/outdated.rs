//! Prevents new automated steps for stale flags, regardless of what delayed the step: a cluster outage, the circuit
//! breaker, an exception, or a policy that was adopted later. The step stays pending, and runs if the flag gets new
//! evidence.

use super::escalation::is_only_told;
use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;

/// The maximum delay of a step against a device, in milliseconds.
const LATE_MILLIS_MAX: u64 = 24 * 3_600_000;
/// The maximum delay of a ban, which is only useful while messages are still arriving.
const BAN_LATE_MILLIS_MAX: u64 = 3 * 3_600_000;

impl WorkingState {
    /// Whether the flag was last seen too long ago for this step. The time that the policy itself waits does not count.
    pub(crate) fn is_outdated(&self, key: &EscalationKey, escalation: &Escalation) -> bool {
        if legacy::escalates_stale_flags(self) || escalation.approved {
            return false;
        }
        let steps = self.policy(&key.1).and_then(|policy| policy.ladder.get(..=usize::from(escalation.rung)));
        let (Some((step, before)), Some(flag)) =
            (steps.and_then(<[_]>::split_last), self.flags.get(escalation.flag))
        else {
            return false;
        };
        let late = match step.kind {
            OperationKind::Notify if !step.confine => return false,
            OperationKind::BanSource => BAN_LATE_MILLIS_MAX,
            _ => LATE_MILLIS_MAX,
        };
        let waits: u64 = before
            .iter()
            .filter(|rung| is_only_told(rung.kind) && !rung.confine)
            .map(|rung| rung.lasts_ms)
            .sum();
        self.stamp.millis_since(flag.last_seen().max(escalation.resumed_at)) >= late + waits
    }

    /// Whether an escalation's step has yet to be issued.
    pub(crate) fn is_wanted(&self, key: &EscalationKey, escalation: &Escalation) -> bool {
        escalation.phase == Phase::Wanted && !self.is_outdated(key, escalation)
    }
}

impl Step<'_> {
    /// Records new evidence for a flag at time `when`. Steps for which the flag was too old are requested again.
    pub(crate) fn see_again(&mut self, at: u32, when: Timestamp) {
        if legacy::escalates_stale_flags(self.state) {
            return;
        }
        let Some(flag) = self.state.flags.get(at).filter(|flag| flag.last_seen() < when) else { return };
        let was_outdated = |(key, escalation): &(&EscalationKey, &Escalation)| {
            escalation.flag == at
                && escalation.phase == Phase::Wanted
                && self.state.is_outdated(key, escalation)
        };
        let keys: Vec<_> = self
            .state
            .escalations_of(&flag.subject)
            .filter(was_outdated)
            .map(|(key, _)| key.clone())
            .collect();
        if let Some(flag) = self.state.flags.get_mut(at) {
            flag.seen_again = when;
        }
        keys.iter().for_each(|key| self.want(key));
    }

    /// An operator releases the steps against devices that the circuit breaker blocked, regardless of their age.
    pub(crate) fn resume_held(&mut self) {
        if legacy::escalates_stale_flags(self.state) {
            return;
        }
        let of_device = |(key, _): &(&EscalationKey, &Escalation)| matches!(key.0, FlagSubject::Device(_));
        let held =
            self.state.held().filter(of_device).map(|(key, escalation)| (key.clone(), escalation.clone()));
        for (key, escalation) in held.collect::<Vec<_>>() {
            self.state.set_escalation(key, Some(Escalation { resumed_at: self.now, ..escalation }));
        }
    }
}

//! The policy step `confine`. Authorizers accept a confined device's access tokens only in the networks from which their
//! session has proved the device key.
//!
//! A confinement lasts until its flag is closed, so it continues during the later steps. Those follow only if the rule
//! matches again, on new evidence. Otherwise, the end of the step closes the flag.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::escalation::{EscalationKey, Phase};
use crate::state::handle::DeviceHandle;
use events::vocabulary::authorizer::UsageKind;

impl WorkingState {
    pub(crate) fn is_confined(&self, handle: DeviceHandle) -> bool {
        !self.record(handle).incidents.confined_by.is_empty()
    }

    /// Whether the device is not confined yet, and an adopted policy begins with that step.
    pub(crate) fn may_be_confined(&self, handle: DeviceHandle) -> bool {
        let mut policies = self.index.reactions.policies.iter().flat_map(|policies| policies.iter());
        !self.is_confined(handle) && policies.any(|policy| policy.confines() && !policy.simulate)
    }

    /// The owner keeps playing, so no limit of a circuit breaker applies to this step. An operator's stop does.
    pub(crate) fn holds_confinement(&self, key: &EscalationKey) -> bool {
        self.breaker.is_tripped() && self.escalation_step_of(key).is_some_and(|step| step.confine)
    }
}

impl Step<'_> {
    pub(super) fn confine(&mut self, at: u32) {
        let Some(flag) = self.state.flags.get(at).filter(|flag| flag.cleared.is_none()) else { return };
        let (class, subject, last_seen) = (flag.class(), flag.subject.clone(), flag.last_seen());
        self.empty_rules(&class, &subject);
        let Some(handle) = self.state.handle_of_subject(&subject) else { return };
        let incidents = &mut *self.state.record_mut(handle).incidents;
        if !incidents.confined_by.contains(&at) {
            incidents.confined_by.push(at);
        }
        // Only holders of the device key can open sessions. Confinement does not stop them, and they may have taken
        // the owner's, so the next step must not wait.
        let lacks_sessions =
            incidents.usage.iter().any(|it| it.kind == UsageKind::TooManySessions && it.last >= last_seen);
        self.device_changed(handle);
        // The previous policies may have asked for the code.
        self.end_usage_challenge(handle, at);
        if lacks_sessions {
            self.escalate_confinement(at);
        }
    }

    pub(crate) fn end_confinement(&mut self, handle: DeviceHandle, flag: u32) {
        if self.state.is_confined(handle) {
            let record = self.state.record_mut(handle);
            record.incidents.confined_by.retain(|other| *other != flag);
            self.device_changed(handle);
        }
    }

    /// Ends a confinement that the newly adopted policies no longer call for.
    pub(super) fn review_confinement(&mut self, flag: u32) {
        let Some(subject) = self.state.subject_of(flag) else { return };
        let is_wanted = self.state.escalations_of(&subject).any(|(key, escalation)| {
            escalation.flag == flag
                && self.state.policy(&key.1).is_some_and(|policy| policy.confines() && !policy.simulate)
        });
        if let Some(handle) = self.state.handle_of_subject(&subject).filter(|_| !is_wanted) {
            self.end_confinement(handle, flag);
        }
    }

    /// Enters the next step, because confinement is not enough.
    pub(crate) fn escalate_confinement(&mut self, flag: u32) {
        let Some(subject) = self.state.subject_of(flag) else { return };
        let running = self.state.escalations_of(&subject).filter(|(key, escalation)| {
            (escalation.flag, escalation.phase) == (flag, Phase::Running)
                && self.state.escalation_step_of(key).is_some_and(|step| step.confine)
        });
        for (key, reached) in Vec::from_iter(running.map(|(key, it)| (key.clone(), it.reached))) {
            if let Some(policy) = self.state.policy(&key.1).filter(|policy| policy.ladder.len() > 1).cloned()
            {
                self.continue_from(&policy, key, flag, reached.unwrap_or_default());
            }
        }
    }
}

//! Steps that a policy requests but a circuit breaker blocks (*held* steps). Operators review them, and either release
//! them or close their flags. A flag has one escalation, so it has at most one held step.

use super::may_enter;
use crate::apply::changes::Change;
use crate::apply::detect::notes::Note;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::takes;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::vocabulary::subject::FlagSubject;
use events::vocabulary::{HeldStepAllowed, HeldStepDropped};

impl WorkingState {
    /// Whether a circuit breaker is the only guard that blocks this escalation's step.
    fn is_held(&self, key: &EscalationKey, escalation: &Escalation) -> bool {
        let Some(kind) = self.escalation_step_of(key).map(|rung| rung.kind).filter(|kind| takes(*kind))
        else {
            return false;
        };
        if escalation.phase != Phase::Wanted || escalation.approved || self.is_let_alone(&key.0) {
            return false;
        }
        let FlagSubject::Device(device) = &key.0 else { return self.breaker_holds_ban(key) };
        self.open_breaker(key).is_some()
            && self.handle_of(device).is_some_and(|handle| may_enter(self, handle, kind).is_ok())
    }

    /// The escalations whose steps a circuit breaker blocks. Skips the search in the common case that no breaker is
    /// open.
    pub(crate) fn held(&self) -> impl Iterator<Item = (&EscalationKey, &Escalation)> {
        let wanted = self.is_stopped().then_some(&self.index.reactions.wanted);
        let escalations =
            wanted.into_iter().flatten().filter_map(move |key| self.reactions.escalations.get_key_value(key));
        escalations.filter(move |(key, escalation)| self.is_held(key, escalation))
    }

    /// The escalation of this flag and policy whose step a circuit breaker blocks. `None` matches any policy.
    pub(crate) fn held_for(&self, flag: u32, policy: Option<&str>) -> Option<(&EscalationKey, &Escalation)> {
        let subject = &self.flags.get(flag)?.subject;
        self.escalations_of(subject).find(|(key, escalation)| {
            escalation.flag == flag
                && policy.is_none_or(|policy| key.1 == policy)
                && self.is_held(key, escalation)
        })
    }
}

impl Step<'_> {
    /// Notifies operators if a circuit breaker blocks the step.
    pub(crate) fn report_if_held(&mut self, key: &EscalationKey) {
        let escalation = self
            .state
            .reactions
            .escalations
            .get(key)
            .filter(|escalation| self.state.is_held(key, escalation));
        let flag = escalation.and_then(|escalation| self.state.flags.get(escalation.flag));
        if let Some((flag, rung)) = flag.zip(self.state.escalation_step_of(key)) {
            self.changed(Change::OperationHeld {
                subject: key.0.clone(),
                rule_name: flag.rule().to_owned(),
                step: rung.kind,
                policy: key.1.clone(),
                flag: flag.id,
            });
        }
    }

    /// An operator releases the blocked step for this flag, despite the open circuit breaker.
    pub(crate) fn held_step_allowed(&mut self, event: &HeldStepAllowed) -> Outcome {
        let Some(&at) = self.state.index.flags.get(&event.flag) else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        match self.allow_held(at, event.policy.as_deref()) {
            true => Outcome::Accepted,
            false => Outcome::Declined(Decline::NothingHeld),
        }
    }

    /// Returns true if a step of this policy was blocked. `None` matches any policy.
    pub(crate) fn allow_held(&mut self, flag: u32, policy: Option<&str>) -> bool {
        let held =
            self.state.held_for(flag, policy).map(|(key, escalation)| (key.clone(), escalation.clone()));
        let Some((key, escalation)) = held else { return false };
        self.state.set_escalation(key.clone(), Some(Escalation { approved: true, ..escalation }));
        self.want(&key);
        self.rule_was_reviewed(flag);
        if let Some(class) = self.state.flags.get(flag).map(|flag| flag.class()) {
            self.note(|| Note::HeldStepAllowed { class, subject: key.0 });
        }
        true
    }

    /// An operator closes this flag, so that its blocked step is never executed.
    pub(crate) fn held_step_dropped(&mut self, event: &HeldStepDropped) -> Outcome {
        let Some(&at) = self.state.index.flags.get(&event.flag) else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        if self.state.held_for(at, None).is_none() {
            return Outcome::Declined(Decline::NothingHeld);
        }
        self.close_finding(at, &event.by, &event.reason);
        Outcome::Accepted
    }
}

//! Clones of a device whose customer was never given a code, and so cannot prove ownership with one.

use super::holder::HolderPosition;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::EscalationStep;
use crate::state::device_history::HistoryEvent;
use crate::state::escalation::Phase;
use crate::vocabulary::subject::FlagSubject;
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::OwnerConfirmed;
use events::vocabulary::shared::{Factor, Factors, OperationKind};

impl WorkingState {
    pub(crate) fn lacks_code(&self, slot: Slot) -> bool {
        self.records.get(slot).and_then(|record| record.license).is_some_and(|at| !self.has_code(at))
    }

    /// Whether the owner could pass this step, or recover from it, only with a code that does not exist.
    pub(crate) fn needs_missing_code(&self, slot: Slot, flag: u32, step: &EscalationStep) -> bool {
        self.lacks_code(slot)
            && match step.kind {
                OperationKind::Challenge => step.factors.iter().any(|name| name == Factor::Code.as_str()),
                OperationKind::Restrict | OperationKind::SuspendLicense => {
                    step.approvals == 0 && self.open_clone(slot) == Some(flag) && !self.is_settled(slot)
                }
                _ => false,
            }
    }
}

impl Step<'_> {
    /// Takes the place of such a step. Authorizers keep enforcing the device's limits meanwhile.
    pub(crate) fn refer_to_support(&mut self, slot: Slot, flag: u32, policy: &str) {
        self.supersede_when_renewed(slot);
        if self.state.case_of_flag(flag).is_none() {
            self.add_case(flag, Some(policy.to_owned()), None, Timestamp::ZERO, None);
        }
    }

    pub(crate) fn owner_confirmed(&mut self, event: &OwnerConfirmed) -> Outcome {
        let Some(slot) = self.state.slot_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        if self.state.license_at(slot).is_none() {
            return Outcome::Declined(Decline::NotApplicable);
        }
        let claimants = self.state.claimants(slot);
        let position = match event.epoch {
            Some(epoch) => claimants.iter().find(|it| it.session.find(epoch).is_some()).map(|it| it.place),
            None => (claimants.len() == 1).then_some(HolderPosition::Device),
        };
        let Some(position) = position else { return Outcome::Declined(Decline::UnknownTerminal) };
        let answerable = self.state.answerable_usage_flags(slot);
        let was_referred = |flag: u32| {
            self.state
                .case_of_flag(flag)
                .is_some_and(|(_, case)| case.is_open() && case.step.is_none() && case.ask.is_none())
        };
        let mut usage_flags = self.state.open_flags_of(&FlagSubject::Device(event.device));
        usage_flags.retain(|at| {
            answerable.contains(at)
                || was_referred(*at) && self.state.flags.get(*at).is_some_and(|flag| flag.is_about_usage())
        });
        let referred_clone = self.state.open_clone(slot).filter(|flag| was_referred(*flag));

        self.add_history(slot, HistoryEvent::OwnerConfirmed);
        if let Some(record) = self.state.records.get_mut(slot) {
            record.incidents.contest.coded = 0;
        }
        if self.state.is_contested(slot) {
            self.settle_for_customer(slot, position, |_| {});
        }
        if let Some(flag) = referred_clone.filter(|flag| self.state.is_open(*flag)) {
            self.resume_escalations(&FlagSubject::Device(event.device), flag);
        }
        for flag in usage_flags {
            self.accept_late_answer(slot, flag, Factors::CODE);
        }
        self.supersede_now(slot);
        Outcome::Accepted
    }

    /// The owner is known now, so the step that was skipped affects only the copies.
    fn resume_escalations(&mut self, subject: &FlagSubject, flag: u32) {
        let escalations =
            self.state.escalations_of(subject).filter(|(_, it)| it.flag == flag && it.phase == Phase::Over);
        for key in Vec::from_iter(escalations.map(|(key, _)| key.clone())) {
            if let Some(policy) = self.state.policy(&key.1).cloned()
                && let Some(step) = policy.ladder.iter().position(EscalationStep::takes)
            {
                self.enter(&policy, key, flag, (step, 0));
            }
        }
    }
}

//! Clones of a device whose customer was never given a code, and so cannot prove ownership with one.

use super::holder::HolderPosition;
use super::legacy;
use crate::apply::decide::POLICY;
use crate::apply::decide::asking::ASK_MILLIS;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{EscalationStep, Policy};
use crate::state::device_history::HistoryEvent;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::state::handle::DeviceHandle;
use crate::state::holder::Basis;
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::OwnerConfirmed;
use events::vocabulary::shared::{Factors, OperationKind};

impl WorkingState {
    pub(crate) fn lacks_code(&self, handle: DeviceHandle) -> bool {
        self.record(handle).license.is_some_and(|at| !self.has_code(at))
    }

    /// Whether the owner could pass this step, or recover from it, only with a code that does not exist.
    pub(crate) fn needs_missing_code(&self, handle: DeviceHandle, flag: u32, step: &EscalationStep) -> bool {
        self.lacks_code(handle)
            && match step.kind {
                OperationKind::Challenge => step.asks_for_code(),
                OperationKind::Restrict | OperationKind::SuspendLicense => {
                    step.approvals == 0
                        && self.open_clone(handle) == Some(flag)
                        && !self.ownership(handle).spares_primary()
                }
                _ => false,
            }
    }

    /// Whether an escalation waits for an operator only because the customer has no code.
    pub(crate) fn is_referred(&self, key: &EscalationKey, escalation: &Escalation) -> bool {
        escalation.phase == Phase::Asking
            && self.escalation_step_of(key).is_some_and(|step| step.approvals == 0)
    }

    /// Whether the flag's case neither restricts anything nor requests approval.
    pub(super) fn has_case_without_action(&self, flag: u32) -> bool {
        self.case_of_flag(flag)
            .is_some_and(|(_, case)| case.is_open() && case.step.is_none() && case.ask.is_none())
    }
}

impl Step<'_> {
    /// Takes the place of such a step: a case requests approval for the next step that reduces service. Authorizers keep
    /// enforcing the device's limits meanwhile.
    pub(crate) fn refer_to_support(
        &mut self,
        handle: DeviceHandle,
        policy: &Policy,
        key: EscalationKey,
        skipped: Escalation,
    ) {
        if !self.state.has_equal_rival(handle) {
            self.supersede_when_renewed(handle);
        }
        // A skipped step does not count toward the next one.
        let escalation = Escalation { rung: 0, repeats: 0, ..skipped };
        let mut later = (0..).zip(&policy.ladder).skip(skipped.rung.into());
        let asked = later.find(|(_, step)| step.takes() && self.state.fits(&key.0, step));
        if !legacy::refers_without_approval(self.state)
            && let Some((step, _)) = asked
        {
            let reached = Some(skipped.reached.unwrap_or_default());
            return self.request_decision(policy, key, Escalation { rung: step, reached, ..escalation });
        }
        if self.state.case_of_flag(skipped.flag).is_none() {
            self.add_case(skipped.flag, Some(policy.name.clone()), None, Timestamp::ZERO, None);
        }
        self.state.set_escalation(key.clone(), Some(escalation));
        self.rest(policy, key);
    }

    /// Requests approval for the escalation's step, although the policy needs none.
    pub(super) fn request_decision(&mut self, policy: &Policy, key: EscalationKey, escalation: Escalation) {
        let Some(step) = policy.ladder.get(usize::from(escalation.rung)) else { return };
        let until = self.now.plus_millis(ASK_MILLIS);
        let step = EscalationStep { approvals: step.approvals.max(1), ..step.clone() };
        self.open_ask(escalation.flag, &policy.name, &step, until);
        let asking = Escalation { phase: Phase::Asking, until, asks: Some(escalation.rung), ..escalation };
        self.state.set_escalation(key, Some(asking));
    }

    /// Nobody has decided in time. If the copies are still in use, they raise a new flag.
    pub(crate) fn close_referral(&mut self, key: &EscalationKey, flag: u32) {
        self.state.set_escalation(key.clone(), None);
        self.end_case(flag);
        if self.state.is_open(flag) {
            self.clear_flag(flag, POLICY, "its approval request expired");
        }
    }

    /// The owner of a cloned identity is known now, so the requested step affects only the copies, and needs no approval.
    pub(super) fn resume_referral(&mut self, handle: DeviceHandle) {
        let Some(flag) = self.state.open_clone(handle) else { return };
        let Some(subject) = self.state.subject_of(flag) else { return };
        // An earlier restriction is extended while a later step awaits approval, but only against known copies.
        let extends = !legacy::makes_no_rulings(self.state)
            && self
                .state
                .restricting_escalation(handle)
                .is_some_and(|(_, it, step)| it.phase == Phase::Asking && step < it.rung);
        let referred = self
            .state
            .escalations_of(&subject)
            .find(|(key, it)| it.flag == flag && (extends || self.state.is_referred(key, it)));
        if let Some((key, step)) = referred.map(|(key, it)| (key.clone(), it.rung))
            && let Some(policy) = self.state.policy(&key.1).cloned()
        {
            self.end_ask(flag);
            self.enter(&policy, key, flag, (step.into(), 0));
        }
    }

    pub(crate) fn owner_confirmed(&mut self, event: &OwnerConfirmed) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        if self.state.license_at(handle).is_none() {
            return Outcome::Declined(Decline::NotApplicable);
        }
        let claimants = self.state.claimants(handle);
        let is_repeated = self.state.confirmed_owner(handle).is_some();
        let is_undisputed = claimants.len() == 1 || is_repeated;
        let position = match event.epoch {
            Some(epoch) => claimants
                .iter()
                .find(|it| it.session.find(epoch).is_some())
                .filter(|it| it.session.is_held_by(epoch) || legacy::confirms_any_known_epoch(self.state))
                .map(|it| it.place),
            None => is_undisputed.then_some(HolderPosition::Primary),
        };
        let Some(position) = position else { return Outcome::Declined(Decline::UnknownTerminal) };
        let answerable = self.state.answerable_usage_flags(handle);
        let was_referred = |flag: u32| self.state.has_case_without_action(flag);
        let mut usage_flags = self.state.open_flags_of(&FlagSubject::Device(event.device));
        usage_flags.retain(|at| {
            answerable.contains(at)
                || was_referred(*at) && self.state.flags.get(*at).is_some_and(|flag| flag.is_about_usage())
        });
        let referred_clone = self.state.open_clone(handle).filter(|flag| was_referred(*flag));

        self.add_history(handle, HistoryEvent::OwnerConfirmed);
        self.state.set_code_branch(handle, None);
        if self.state.is_disputed(handle) {
            self.settle_for_customer(handle, position, Basis::Support, |_| {});
        }
        if let Some(flag) = referred_clone.filter(|flag| self.state.is_open(*flag)) {
            self.resume_escalations(&FlagSubject::Device(event.device), flag);
        }
        for flag in usage_flags {
            self.accept_late_answer(handle, flag, Factors::CODE);
        }
        self.keep_owner(handle, is_undisputed && position == HolderPosition::Primary);
        // A running terminal must play until its next heartbeat fetches the new token.
        match self.state.confirmed_owner(handle).is_some() && !self.state.has_missed_heartbeat(handle) {
            true => self.supersede_when_renewed(handle),
            false => self.supersede_now(handle),
        }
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

//! Handles steps that outlive their escalation. Changing or removing a policy may drop its escalations, but a running
//! step ends as planned. Its flag is then closed, as the escalation would have done, so one flag never triggers the
//! same step twice.
//!
//! A restrictive step has a case that stays open while the step runs, regardless of which terminals with that identity
//! it affects. A throttle has no case.

use super::POLICY;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::case::Case;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use events::ids::FlagId;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;

impl WorkingState {
    /// Whether a step that automation took because of this flag is still running.
    pub(crate) fn is_answered(&self, at: u32) -> bool {
        let Some(flag) = self.flags.get(at) else { return false };
        let cause = Cause::Flag(flag.id);
        match &flag.subject {
            FlagSubject::Device(device) => {
                let throttle =
                    self.handle_of(device).and_then(|handle| self.record(handle).incidents.throttle);
                let throttle = throttle.and_then(|throttle| self.operations.get(throttle.by));
                self.running_case(at).is_some() || throttle.is_some_and(|order| order.cause == cause)
            }
            FlagSubject::Source(source) => self.bans.get(source).is_some_and(|ban| ban.cause == cause),
            _ => false,
        }
    }

    /// The case of a flag, while its step is still in force.
    fn running_case(&self, flag: u32) -> Option<&Case> {
        let case = self.cases.get(*self.index.reactions.cases.get(&flag)?)?;
        (case.is_open() && case.step.is_some()).then_some(case)
    }

    /// The flags for which this device, or another terminal with its identity, is restricted or revoked now.
    pub(crate) fn bound_for(&self, subject: &FlagSubject) -> Vec<u32> {
        let binds = |flag: &&u32| {
            let step = self.running_case(**flag).and_then(|case| case.step);
            matches!(step, Some(OperationKind::Restrict | OperationKind::Revoke))
        };
        self.index.flags_of.get(subject).into_iter().flatten().filter(binds).copied().collect()
    }
}

impl Step<'_> {
    /// Ends expired steps against a device that no longer belong to an escalation.
    pub(crate) fn end_outlived(&mut self, handle: DeviceHandle) {
        let subject = FlagSubject::Device(self.state.device_at(handle));
        let is_over = |until: Timestamp| until > Timestamp::ZERO && until <= self.now;
        let over = |flag: &u32| {
            let case = self.state.running_case(*flag).filter(|case| is_over(case.until))?;
            Some((*flag, case.step?))
        };
        let flags = self.state.index.flags_of.get(&subject).into_iter().flatten();
        let over: Vec<_> = flags.filter_map(over).collect();
        over.into_iter().for_each(|(flag, kind)| self.end_without_ladder(flag, kind));
    }

    /// Handles the end of a step. Closes its flag if that no longer has an escalation.
    pub(crate) fn close_answered(&mut self, flag: FlagId, kind: OperationKind) {
        if let Some(&at) = self.state.index.flags.get(&flag) {
            self.end_without_ladder(at, kind);
        }
    }

    /// Like [`Self::close_answered`], for the flag that caused a command.
    pub(crate) fn close_answered_by(&mut self, order: u32) {
        let order = self.state.operations.get(order).map(|order| (order.cause.clone(), order.directive.kind));
        if let Some((Cause::Flag(flag), kind)) = order {
            self.close_answered(flag, kind);
        }
    }

    fn end_without_ladder(&mut self, flag: u32, kind: OperationKind) {
        if self.state.is_on_ladder(flag) {
            return;
        }
        self.end_case(flag);
        if self.state.is_open(flag) {
            self.clear_flag(flag, POLICY, &format!("its {kind} ended"));
        }
    }
}

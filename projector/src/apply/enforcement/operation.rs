//! The lifecycle of commands (operations): a policy or an operator issues one with the same event, the device executes
//! it, and the projector marks it complete (settled).

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::clones::holder::Terminal;
use crate::apply::decide;
use crate::apply::effects::{Effect, Notice};
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::command::{Command, CommandResult};
use crate::state::device::{DIRECTIVES_KEPT, OpenDirective};
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::row::marks;
use crate::state::timers::Timer;
use crate::text::clip;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{DirectiveView, LicenseState};
use events::time::Timestamp;
use events::vocabulary::OperationOrdered;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{DirectiveId, FlagKind, Legitimacy, OperationKind};

/// For this long after a device executed a re-key directive, in milliseconds, a further re-key still counts as
/// requested. Power may fail before the new secret is on flash.
const REKEY_GRACE_MILLIS: u64 = 600_000;

impl Step<'_> {
    /// Allows one command per cause, kind and device. `ordinal` is its position in the batch, and part of its ID.
    pub(crate) fn operation_ordered(&mut self, ordinal: u16, event: OperationOrdered) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        let mut event = OperationOrdered { cause: clipped(event.cause), ..event };
        if self.was_ordered(&event) {
            return Outcome::Duplicate;
        }
        if event.expires > Timestamp::ZERO && event.expires <= self.now {
            return Outcome::Declined(Decline::Malformed);
        }
        if let Err(decline) = self.carry_out_check(handle, &event) {
            return Outcome::Declined(decline);
        }
        let by_policy = match event.cause {
            Cause::Flag(flag) => match decide::admit(self, handle, event.kind, flag) {
                Ok(admitted) => admitted.by_policy,
                Err(decline) => return Outcome::Declined(decline),
            },
            Cause::Operator { .. } => None,
        };
        if let Some((_, expires)) = &by_policy {
            event.expires = *expires;
        }
        let id = DirectiveId { generation: self.state.generation, index: self.index, ordinal };
        let directive = DirectiveView { id, kind: event.kind, expires: event.expires };
        let at = self.record_order(handle, directive, &event);
        self.carry_out(handle, at, id, &event);
        self.keep_case(&event, by_policy);
        self.direct(handle, at, directive)
    }

    /// A flag never causes the same command twice. An operator may repeat a command once the first is complete. A
    /// temporary and a permanent command count as different, except before policies were adopted.
    pub(crate) fn was_ordered(&self, event: &OperationOrdered) -> bool {
        match event.cause {
            Cause::Flag(flag) => {
                self.state.index.ordered_for.contains_key(&(flag, event.kind))
                    && self.state.wanting(&event.device, event.kind, flag).is_none()
            }
            Cause::Operator { .. } => {
                let tells_ends_apart = self.state.has_policies();
                let ends = |at: Timestamp| tells_ends_apart && at > Timestamp::ZERO;
                let same = |operation: &Command| {
                    operation.directive.kind == event.kind
                        && operation.cause == event.cause
                        && ends(operation.directive.expires) == ends(event.expires)
                };
                let orders = self.state.index.operations_of.get(&event.device).into_iter().flatten().rev();
                let unsettled = orders.filter(|at| self.state.index.unsettled.contains(at));
                unsettled.filter_map(|&at| self.state.operations.get(at)).any(same)
            }
        }
    }

    /// Whether the device's state allows the operation.
    fn carry_out_check(&self, handle: DeviceHandle, event: &OperationOrdered) -> Result<(), Decline> {
        let legitimacy = self.state.legitimacy_at(handle);
        let by_person = matches!(event.cause, Cause::Operator { .. });
        let allowed = match event.kind {
            OperationKind::Restrict => match legitimacy {
                Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect => true,
                Legitimacy::Restricted => by_person && self.will_be_unbound(handle),
                Legitimacy::Revoked | Legitimacy::Retired => false,
            },
            // These commands are permanent.
            OperationKind::Revoke | OperationKind::Reinstate if event.expires > Timestamp::ZERO => {
                return Err(Decline::Malformed);
            }
            OperationKind::Revoke => !matches!(legitimacy, Legitimacy::Revoked | Legitimacy::Retired),
            OperationKind::Reinstate if self.state.theft(handle).is_some() => {
                return Err(Decline::DeviceStolen);
            }
            OperationKind::Reinstate => {
                let bound =
                    matches!(legitimacy, Legitimacy::Suspect | Legitimacy::Restricted | Legitimacy::Revoked);
                bound
                    || self.state.is_resumed_by_reinstatement(handle)
                    || self.state.others_are_bound(handle)
                    || self.state.confirmed_owner(handle).is_some()
            }
            OperationKind::SuspendLicense => {
                let held_by = self.state.record(handle).incidents.license_held_by;
                self.license_is(handle, LicenseState::Active) || by_person && held_by.is_some()
            }
            OperationKind::Rekey | OperationKind::Notify => legitimacy != Legitimacy::Retired,
            // This was declined before policies were first adopted.
            OperationKind::Throttle if self.state.has_policies() => {
                !matches!(legitimacy, Legitimacy::Revoked | Legitimacy::Retired)
            }
            // An operator must name the factors, which needs a separate event.
            OperationKind::Challenge
                if self.state.has_policies() && matches!(event.cause, Cause::Flag(_)) =>
            {
                !matches!(legitimacy, Legitimacy::Revoked | Legitimacy::Retired)
            }
            OperationKind::Challenge
            | OperationKind::Throttle
            | OperationKind::BanSource
            | OperationKind::OfferUpdate => return Err(Decline::Unsupported),
        };
        allowed.then_some(()).ok_or(Decline::NotApplicable)
    }

    /// Whether a restriction ends automatically, so that an operator's command can replace it. Before policies were
    /// first adopted, such a command was declined.
    fn will_be_unbound(&self, handle: DeviceHandle) -> bool {
        let bound_by = self.state.record(handle).incidents.bound_by;
        let order = bound_by.and_then(|at| self.state.operations.get(at));
        self.state.has_policies() && order.is_some_and(|order| order.directive.expires > Timestamp::ZERO)
    }

    fn license_is(&self, handle: DeviceHandle, state: LicenseState) -> bool {
        self.state.license_at(handle).is_some_and(|license| license.v1_state() == state)
    }

    pub(crate) fn record_order(
        &mut self,
        handle: DeviceHandle,
        directive: DirectiveView,
        event: &OperationOrdered,
    ) -> u32 {
        let by_person = matches!(event.cause, Cause::Operator { .. });
        let operation = Command {
            directive,
            device: event.device,
            cause: event.cause.clone(),
            ordered_at: self.now,
            settled: None,
        };
        let at = self.state.operations.push(operation.clone());
        self.state.index.add_operation(at, &operation);
        self.add_history(handle, HistoryEvent::Ordered { kind: directive.kind, by_person });
        self.changed(Change::OperationOrdered { device: event.device, directive, by_person });
        at
    }

    /// Applies a command's effect in the cluster. The device follows when it executes the directive.
    fn carry_out(&mut self, handle: DeviceHandle, at: u32, order: DirectiveId, event: &OperationOrdered) {
        match event.kind {
            OperationKind::Restrict => self.bind(handle, at, Legitimacy::Restricted, event),
            OperationKind::Revoke => self.bind(handle, at, Legitimacy::Revoked, event),
            OperationKind::Reinstate => self.reinstate(handle, &event.cause),
            OperationKind::SuspendLicense => {
                if let Some(license) = self.state.record(handle).license {
                    self.set_license_state(license, LicenseState::Suspended);
                }
                self.hold_license(handle, at, &event.cause);
                if let Cause::Operator { name, .. } = &event.cause {
                    self.place_suspension(handle, name);
                }
            }
            OperationKind::Notify => self.notify(order, event),
            OperationKind::Throttle => self.throttle(handle, at, &event.cause),
            OperationKind::Challenge => {
                let factors = self.state.factors_asked(handle, &event.cause);
                self.challenge(handle, at, factors, event.expires);
            }
            OperationKind::Rekey | OperationKind::BanSource | OperationKind::OfferUpdate => {}
        }
    }

    fn notify(&mut self, order: DirectiveId, event: &OperationOrdered) {
        let device = event.device;
        let (by, reason) = match &event.cause {
            Cause::Operator { name, reason } => (name.clone(), reason.clone()),
            Cause::Flag(flag) => (decide::POLICY.to_owned(), flag.to_string()),
        };
        self.notice(Notice::Notified { device, ordered: self.index });
        self.changed(Change::Notified { device, order, by, reason });
    }

    fn bind(&mut self, handle: DeviceHandle, at: u32, to: Legitimacy, event: &OperationOrdered) {
        self.withdraw(handle, |kind| kind == OperationKind::Reinstate);
        if event.kind == OperationKind::Restrict {
            // It takes the place of an earlier restriction.
            self.withdraw(handle, |kind| kind == OperationKind::Restrict);
        }
        if self.state.is_disputed(handle) && self.state.is_decided_by_person(event) {
            self.enforce_by_person(handle);
        }
        if self.state.is_ruled_by_evidence(handle, event.kind, &event.cause) {
            self.renew_playing_terminals(handle);
            return self.refuse_terminals(handle);
        }
        if self.state.spares_owner(handle, event.kind, &event.cause) {
            self.spare(handle);
            // An identity with a proven owner is never revoked. The other terminals get no service while the command is
            // in force, and can recover with the license's code.
            return self.for_others(handle, |step, other| step.bind_one(other, at, Legitimacy::Restricted));
        }
        self.bind_one(Terminal::primary(handle), at, to);
        self.for_others(handle, |step, other| step.bind_one(other, at, to));
        if to == Legitimacy::Revoked {
            self.leave_rollout(handle);
        }
    }

    pub(crate) fn bind_one(&mut self, terminal: Terminal, at: u32, to: Legitimacy) {
        let handle = terminal.handle;
        self.state.record_mut(handle).incidents.bound_by = Some(at);
        self.set_legitimacy_of(terminal, to);
        if to == Legitimacy::Restricted && self.state.is_disputed(handle) {
            self.ask_for_code(terminal);
        }
    }

    /// Lifts the device's restriction. Its case and its flag end with the escalation, or in `end_outlived`.
    pub(crate) fn unbind(&mut self, handle: DeviceHandle) {
        let record = self.state.record_mut(handle);
        record.incidents.bound_by = None;
        let subject = FlagSubject::Device(record.factory.device);
        let standing = match self.state.open_flag(FlagKind::Clone, &subject) {
            Some(_) => Legitimacy::Suspect,
            None => self.normal_legitimacy(handle),
        };
        self.set_legitimacy(handle, standing);
        self.effects.extend(decide::wanted_for(self.state, &subject).map(Effect::Want));
        self.react_anew(&subject);
    }

    /// Handles an operator's reinstatement: closes the device's flags, and starts a cool-down.
    fn reinstate(&mut self, handle: DeviceHandle, cause: &Cause) {
        let is_withheld = |step: &Self| step.state.is_resumed_by_reinstatement(handle);
        // The token of a license that was transferred, paused or canceled must still be deleted.
        self.readmit(handle, cause, is_withheld(self) || legacy::withdraws_every_recall(self.state));
        let license = self.state.record(handle).license;
        if let Some(at) = license.filter(|_| is_withheld(self)) {
            self.lift_suspensions(at);
            self.set_license_state(at, LicenseState::Active);
        }
    }

    /// The part of a reinstatement that concerns the device.
    pub(crate) fn readmit(&mut self, handle: DeviceHandle, cause: &Cause, withdraws_recalls: bool) {
        self.withdraw(handle, |kind| match kind {
            OperationKind::Restrict | OperationKind::Revoke | OperationKind::Throttle => true,
            OperationKind::SuspendLicense => withdraws_recalls,
            _ => false,
        });
        self.end_throttle(handle);
        self.readmit_all_terminals(handle);
        self.forgive_others(handle);
        self.close_case(handle, cause);
        self.unbind(handle);
    }

    fn close_case(&mut self, handle: DeviceHandle, cause: &Cause) {
        let record = self.state.record(handle);
        let subject = FlagSubject::Device(record.factory.device);
        if let Cause::Operator { name, reason } = cause {
            let of_device = |((_, of), at): (&(_, FlagSubject), &u32)| (*of == subject).then_some(*at);
            let mut open: Vec<u32> = self.state.index.open_flags.iter().filter_map(of_device).collect();
            open.retain(|at| !self.state.outlasts_reinstatement(*at));
            self.forget_escalations(&subject, None);
            self.reverse_cases(&subject, name, reason);
            for at in open {
                self.clear_flag(at, name, reason);
            }
        }
        self.forget_forks(handle);
        let hands_off_until = self.now.plus_millis(self.state.settings.hands_off_ms);
        let record = self.state.record_mut(handle);
        record.incidents.suspect_until = Timestamp::ZERO;
        record.incidents.hands_off_until = hands_off_until;
        self.state.timers.set(hands_off_until, Timer::HandsOffEnds, handle.slot());
    }

    /// Cancels directives of these kinds, because a newer command contradicts them.
    pub(crate) fn withdraw(&mut self, handle: DeviceHandle, kinds: impl Fn(OperationKind) -> bool) {
        let record = self.state.record(handle);
        let void: Vec<_> =
            record.directives.iter().map(|d| d.view).filter(|d| kinds(d.kind)).map(|d| d.id).collect();
        for id in void {
            self.settle(handle, id, Settlement::Expired);
        }
    }

    /// Sends the device a directive, if the operation has one. Otherwise the command completes immediately.
    pub(crate) fn direct(&mut self, handle: DeviceHandle, at: u32, directive: DirectiveView) -> Outcome {
        if directive.kind == OperationKind::Notify {
            self.settle_operation(handle, at, Settlement::Obeyed);
            return Outcome::Ordered { directive: None };
        }
        if directive.kind == OperationKind::Challenge {
            // Verdicts carry the challenge, so it needs no directive.
            return Outcome::Ordered { directive: None };
        }
        let cause = self.state.operations.get(at).map(|operation| &operation.cause);
        if cause.is_some_and(|cause| self.state.spares_owner(handle, directive.kind, cause)) {
            self.state.timers.set(directive.expires, Timer::DirectiveExpires, handle.slot());
            self.settle_operation(handle, at, Settlement::Obeyed);
            return Outcome::Ordered { directive: None };
        }
        let record = self.state.record(handle);
        let device = record.factory.device;
        if let Some(oldest) = record.directives.first().filter(|_| record.directives.len() == DIRECTIVES_KEPT)
        {
            self.settle(handle, oldest.view.id, Settlement::Expired);
        }
        let (row, record) = self.state.device_mut(handle);
        let named = if record.directives.is_empty() { self.index } else { 0 };
        record.directives.push(OpenDirective { view: directive, named, unheeded: 0 });
        row.set(marks::DIRECTED, true);
        self.state.timers.set(directive.expires, Timer::DirectiveExpires, handle.slot());
        self.effects.push(Effect::Dispatch { device, directive });
        Outcome::Ordered { directive: Some(directive) }
    }

    /// Completes a command and removes its directive. Verdicts then carry the lowest remaining directive.
    pub(crate) fn settle(&mut self, handle: DeviceHandle, id: DirectiveId, settlement: Settlement) {
        let (row, record) = self.state.device_mut(handle);
        let rekey = |d: &OpenDirective| d.view.id == id && d.view.kind == OperationKind::Rekey;
        if settlement == Settlement::Obeyed && record.directives.iter().any(rekey) {
            record.incidents.rekey_demanded_until = self.now.plus_millis(REKEY_GRACE_MILLIS);
        }
        record.directives.retain(|directed| directed.view.id != id);
        if let Some(lowest) = record.directives.first_mut().filter(|lowest| lowest.named == 0) {
            lowest.named = self.index;
        }
        row.set(marks::DIRECTED, !record.directives.is_empty());
        if let Some(at) = self.state.index.operations.get(&(id.index, id.ordinal)).copied() {
            self.settle_operation(handle, at, settlement);
        }
    }

    pub(crate) fn settle_operation(&mut self, handle: DeviceHandle, at: u32, settlement: Settlement) {
        let Some(kind) = self.state.operations.get(at).map(|operation| operation.directive.kind) else {
            return;
        };
        if !self.state.index.settle(at, kind) {
            return;
        }
        let Some(operation) = self.state.operations.get_mut(at) else { return };
        operation.settled = Some(CommandResult { index: self.index, stamp: self.now, settlement });
        let (device, order) = (operation.device, operation.directive.id);
        self.add_history(handle, HistoryEvent::Settled { kind, settlement });
        self.changed(Change::OperationSettled { device, order, kind, settlement });
    }
}

/// Truncates an operator's text.
pub(crate) fn clipped(cause: Cause) -> Cause {
    match cause {
        Cause::Flag(flag) => Cause::Flag(flag),
        Cause::Operator { name, reason } => Cause::Operator { name: clip(&name), reason: clip(&reason) },
    }
}

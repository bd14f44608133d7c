//! Attaches, detaches, moves and swaps licenses. They keep their IDs, payments and holds.

use super::legacy;
use super::license_edit::LicenseEdit;
use crate::apply::changes::Change;
use crate::apply::clones::holder::Terminal;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{LicenseChangeKind, Signal, SignalKind};
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::license::{CodeStatus, NO_DEVICE};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseOperation, LicenseState};
use events::ids::CodeDigest;
use events::vocabulary::billing::{End, HoldName};
use events::vocabulary::{LicenseAssigned, LicenseCodeIssued, LicenseTokenRecalled};

/// A paid license may take a device this long before the device's license ends, so that service has no gap.
const HANDOVER_MILLIS: u64 = 300_000;

/// What a `LicenseAssigned` event will do.
#[derive(Clone, Copy)]
pub(crate) enum Assignment {
    Attach { to: DeviceHandle },
    Detach,
    Move { from: DeviceHandle, to: DeviceHandle },
    Swap { from: DeviceHandle, to: DeviceHandle, other: u32 },
}

impl WorkingState {
    /// An expired license keeps its device while it has a later period or a fraud hold.
    pub(super) fn may_attach(&self, handle: DeviceHandle) -> Result<(), Outcome> {
        self.may_take(handle)?;
        let ledger = self.record(handle).license.and_then(|at| self.stored_ledger(at));
        let is_reserved = ledger
            .map(|ledger| ledger.status(self.stamp))
            .is_some_and(|status| status.active_holds.iter().any(|hold| hold.id.name == HoldName::Fraud));
        if is_reserved { Err(Outcome::Declined(Decline::DeviceLicensed)) } else { Ok(()) }
    }

    fn may_take_over(&self, at: u32, handle: DeviceHandle) -> bool {
        let soon = Some(End::At(self.stamp.plus_millis(HANDOVER_MILLIS)));
        let status = |at| self.status_with(at, &self.ledger(at));
        let former = self.record(handle).license;
        !legacy::refuses_takeovers(self)
            && self.may_take(handle) == Err(Outcome::Declined(Decline::DeviceLicensed))
            && self.license_at(handle).is_some_and(|it| it.state == LicenseState::Active)
            && former.map(status).is_some_and(|it| it.service_ends() <= soon && it.paid_again_at.is_none())
            && status(at).may_play()
            && status(at).ends > soon
    }

    /// Whether the device's license has ended for now, but is paid for a later period.
    pub(crate) fn awaits_paid_period(&self, handle: DeviceHandle) -> bool {
        let ledger = self.record(handle).license.and_then(|at| self.stored_ledger(at));
        ledger.is_some_and(|ledger| ledger.status(self.stamp).paid_again_at.is_some())
    }

    /// The license without a device that this code attaches.
    pub(crate) fn license_attached_by(&self, code: &CodeDigest) -> Option<u32> {
        let CodeStatus::Used(at) = self.code(code)?.status else { return None };
        (self.account(at)?.code_attaches && !self.is_on_its_device(at)).then_some(at)
    }

    pub(crate) fn assignment(&self, at: u32, event: &LicenseAssigned) -> Result<Assignment, Outcome> {
        let from = self.attached_handle(at);
        if self.converted_to(at).is_some() {
            return Err(Outcome::Declined(Decline::LicenseConverted));
        }
        let Some(device) = event.device else {
            return match event.code.map(|code| self.code(&code).map(|known| known.status)) {
                None if from.is_none() => Err(Outcome::Duplicate),
                None | Some(None) => Ok(Assignment::Detach),
                Some(Some(status)) if status == CodeStatus::Used(at) => Err(Outcome::Duplicate),
                Some(Some(_)) => Err(Outcome::Declined(Decline::CodeConflict)),
            };
        };
        let to = self.handle_of(&device).ok_or(Outcome::Declined(Decline::UnknownDevice))?;
        let other = self.record(to).license.filter(|_| event.swap);
        match (from, other) {
            (Some(from), _) if from == to => Err(Outcome::Duplicate),
            (Some(from), Some(other)) => {
                let mut obstacles = [from, to].into_iter().filter_map(|handle| self.may_take(handle).err());
                let obstacle = obstacles.find(|it| *it != Outcome::Declined(Decline::DeviceLicensed));
                obstacle.map_or(Ok(Assignment::Swap { from, to, other }), Err)
            }
            (Some(from), None) => self.may_attach(to).map(|()| Assignment::Move { from, to }),
            (None, _) if self.may_take_over(at, to) => Ok(Assignment::Attach { to }),
            (None, _) => self.may_attach(to).map(|()| Assignment::Attach { to }),
        }
    }
}

impl Step<'_> {
    pub(crate) fn license_assigned(&mut self, ordinal: u16, event: &LicenseAssigned) -> Outcome {
        self.edit_any_license((&event.license, &event.by, &event.reason), |step, edit| {
            let assignment = step.state.assignment(edit.at, event)?;
            step.store_ledger(edit, step.state.ledger(edit.at), None);
            match assignment {
                Assignment::Attach { to } => {
                    step.displace_license(to);
                    step.attach_first(edit.at, Terminal::primary(to));
                }
                Assignment::Detach => {
                    step.detach(ordinal, edit);
                    event.code.map(|code| step.issue_code(edit, code)).transpose()?;
                }
                Assignment::Move { from, to } => {
                    step.release_license(from);
                    step.take_license(from, HistoryEvent::LicenseDetached { license: edit.id });
                    step.arrive(edit, from, to);
                    step.recall_from(ordinal, edit, from);
                }
                Assignment::Swap { from, to, other } => step.swap(ordinal, edit, from, to, other),
            }
            Ok(())
        })
    }

    pub(crate) fn license_code_issued(&mut self, event: &LicenseCodeIssued) -> Outcome {
        self.edit_any_license((&event.license, &event.by, &event.reason), |step, edit| {
            match step.state.converted_to(edit.at) {
                Some(_) => Err(Outcome::Declined(Decline::LicenseConverted)),
                None => step.issue_code(edit, event.code),
            }
        })
    }

    pub(super) fn issue_code(&mut self, edit: &LicenseEdit<'_>, code: CodeDigest) -> Result<(), Outcome> {
        // A former owner of the terminal may know a code that was in use before the license was detached.
        let is_stale = self.state.code(&code).is_some()
            && !self.state.is_on_its_device(edit.at)
            && self.state.license_attached_by(&code).is_none();
        if is_stale {
            return Err(Outcome::Declined(Decline::CodeConflict));
        }
        self.reissue(edit, code)?;
        let attaches = !self.state.is_on_its_device(edit.at);
        self.state.change_account(edit.at, |account| account.code_attaches = attaches);
        self.record_plain(edit, LicenseMove::Reissued { code })
    }

    /// Takes the device from a license that still runs. The terminal plays on its token until it has the next one.
    pub(super) fn displace_license(&mut self, handle: DeviceHandle) {
        let former = self.state.record(handle).license;
        let edit = former.and_then(|at| self.state.edit_by_timer(at, "another license took the device"));
        if let Some(edit) = edit.filter(|edit| !edit.license.has_ended()) {
            self.store_ledger(&edit, self.state.ledger(edit.at), None);
            self.signal_license(edit.at, LicenseChangeKind::Detached);
            self.state.licenses.get_mut(edit.at).into_iter().for_each(|it| it.slot = NO_DEVICE);
        }
    }

    /// Attaches a license that has no device.
    pub(crate) fn attach_first(&mut self, at: u32, terminal: Terminal) {
        let handle = terminal.handle;
        let license = self.state.id_of_license(at);
        debug_assert!(license.is_some(), "the license {at} does not exist");
        let Some(license) = license else { return };
        let device = self.state.device_at(handle);
        self.attach(at, terminal, HistoryEvent::LicenseAssigned { license });
        self.note_unstored_change(at);
        self.signal_license(at, LicenseChangeKind::Attached);
        if let Some(sold) = self.state.licenses.get(at).and_then(|license| self.state.batch_of(license)) {
            self.changed(Change::LicenseActivated {
                license,
                device,
                batch: sold.batch,
                reseller: sold.reseller.clone(),
                reference: None,
            });
        }
    }

    /// Records where an assigned license is first used, which helps to tell its terminal from a copy.
    pub(crate) fn note_first_source(&mut self, Terminal { handle, is_primary }: Terminal, source: u32) {
        let at = self.state.record(handle).license;
        let at = at.filter(|at| is_primary && self.state.account(*at).is_some_and(|it| it.changed != 0));
        if let Some(license) = at.and_then(|at| self.state.licenses.get_mut(at)) {
            license.source.get_or_insert(source);
        }
    }

    pub(super) fn detach(&mut self, ordinal: u16, edit: &LicenseEdit<'_>) {
        let Some(handle) = self.state.attached_handle(edit.at) else { return };
        let device = self.state.device_at(handle);
        self.release_license(handle);
        // Clients of API version 1 know no license without a device, so they see a transfer that goes nowhere.
        let what = LicenseMove::Transferred { from: device, to: device };
        self.record_move(edit, what, None, ChangeDetail::Ledger(LicenseOperation::Detached));
        self.take_license(handle, HistoryEvent::LicenseDetached { license: edit.id });
        if let Some(license) = self.state.licenses.get_mut(edit.at) {
            license.slot = NO_DEVICE;
            license.source = None;
        }
        self.state.change_account(edit.at, |account| account.code_attaches = false);
        self.set_license_timers(edit.at);
        self.recall_from(ordinal, edit, handle);
    }

    fn swap(
        &mut self,
        ordinal: u16,
        edit: &LicenseEdit<'_>,
        from: DeviceHandle,
        to: DeviceHandle,
        other: u32,
    ) {
        let Some(other) = self.state.edit(other, edit.by, edit.reason) else { return };
        self.store_ledger(&other, self.state.ledger(other.at), None);
        self.release_license(from);
        self.release_license(to);
        self.arrive(edit, from, to);
        self.arrive(&other, to, from);
        // A terminal that gets no new token must delete its old one.
        match [edit, &other].map(|edit| edit.license.state == LicenseState::Active) {
            [true, false] => self.recall_from(ordinal, edit, from),
            [false, true] => self.recall_from(ordinal, &other, to),
            _ => {}
        }
    }

    fn arrive(&mut self, edit: &LicenseEdit<'_>, former: DeviceHandle, handle: DeviceHandle) {
        let from = self.state.device_at(former);
        let to = self.state.device_at(handle);
        self.attach(edit.at, Terminal::primary(handle), HistoryEvent::LicenseCame { license: edit.id, from });
        self.record_move(edit, LicenseMove::Transferred { from, to }, None, ChangeDetail::None);
        self.signal(self.attributed(Signal::of_device(SignalKind::LicenseMoved, to)));
    }

    fn attach(&mut self, at: u32, terminal: Terminal, history: HistoryEvent) {
        let handle = terminal.handle;
        if let Some(replaced) = self.state.record(handle).license {
            self.license_changed(replaced);
        }
        self.withdraw_recall(handle);
        self.release_ended_license(handle);
        self.forget_lost_activation(handle);
        self.skip_leases_of(handle, at);
        self.give_license(terminal, at, history);
        self.state.change_account(at, |account| {
            account.code_attaches = false;
            account.attached = 0;
        });
        // The ledger's timer covers everything but a scheduled plan.
        if self.state.licenses.get(at).is_some_and(|license| license.subscription.next_plan.is_some()) {
            self.set_license_timers(at);
        }
    }

    fn recall_from(&mut self, ordinal: u16, edit: &LicenseEdit<'_>, handle: DeviceHandle) {
        let may_hold_token = edit.license.leases > 0 && !edit.license.has_ended();
        if may_hold_token {
            let device = self.state.device_at(handle);
            let recall = LicenseTokenRecalled {
                license: edit.id,
                device,
                by: edit.by.to_owned(),
                reason: edit.reason.to_owned(),
            };
            self.license_token_recalled(ordinal, &recall);
        }
    }
}

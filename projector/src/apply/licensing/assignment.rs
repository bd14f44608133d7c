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
use crate::state::license::{CodeStatus, NO_DEVICE};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseOperation, LicenseState};
use events::ids::{CodeDigest, Slot};
use events::vocabulary::billing::{End, HoldName};
use events::vocabulary::{LicenseAssigned, LicenseCodeIssued, LicenseTokenRecalled};

/// A paid license may take a device this long before the device's license ends, so that service has no gap.
const HANDOVER_MILLIS: u64 = 300_000;

/// What a `LicenseAssigned` event will do.
#[derive(Clone, Copy)]
pub(crate) enum Assignment {
    Attach { to: Slot },
    Detach,
    Move { from: Slot, to: Slot },
    Swap { from: Slot, to: Slot, other: u32 },
}

impl WorkingState {
    /// An expired license keeps its device while it has a later period or a fraud hold.
    pub(super) fn may_attach(&self, slot: Slot) -> Result<(), Outcome> {
        self.may_take(slot)?;
        let ledger = self.records.get(slot).and_then(|record| self.stored_ledger(record.license?));
        let is_reserved = ledger
            .map(|ledger| ledger.status(self.stamp))
            .is_some_and(|status| status.active_holds.iter().any(|hold| hold.id.name == HoldName::Fraud));
        if is_reserved { Err(Outcome::Declined(Decline::DeviceLicensed)) } else { Ok(()) }
    }

    fn may_take_over(&self, at: u32, slot: Slot) -> bool {
        let soon = Some(End::At(self.stamp.plus_millis(HANDOVER_MILLIS)));
        let status = |at| self.status_with(at, &self.ledger(at));
        let former = self.records.get(slot).and_then(|record| record.license);
        !legacy::refuses_takeovers(self)
            && self.may_take(slot) == Err(Outcome::Declined(Decline::DeviceLicensed))
            && self.license_at(slot).is_some_and(|it| it.state == LicenseState::Active)
            && former.map(status).is_some_and(|it| it.service_ends() <= soon && it.paid_again_at.is_none())
            && status(at).may_play()
            && status(at).ends > soon
    }

    /// Whether the device's license has ended for now, but is paid for a later period.
    pub(crate) fn awaits_paid_period(&self, slot: Slot) -> bool {
        let ledger = self.records.get(slot).and_then(|record| self.stored_ledger(record.license?));
        ledger.is_some_and(|ledger| ledger.status(self.stamp).paid_again_at.is_some())
    }

    /// The license without a device that this code attaches.
    pub(crate) fn license_attached_by(&self, code: &CodeDigest) -> Option<u32> {
        let CodeStatus::Used(at) = self.code(code)?.status else { return None };
        (self.account(at)?.code_attaches && !self.is_on_its_device(at)).then_some(at)
    }

    pub(crate) fn assignment(&self, at: u32, event: &LicenseAssigned) -> Result<Assignment, Outcome> {
        let from = self.attached_slot(at);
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
        let to = self.slot_of(&device).ok_or(Outcome::Declined(Decline::UnknownDevice))?;
        let other = self.records.get(to).and_then(|record| record.license).filter(|_| event.swap);
        match (from, other) {
            (Some(from), _) if from == to => Err(Outcome::Duplicate),
            (Some(from), Some(other)) => {
                let mut obstacles = [from, to].into_iter().filter_map(|slot| self.may_take(slot).err());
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
    pub(super) fn displace_license(&mut self, slot: Slot) {
        let former = self.state.records.get(slot).and_then(|record| record.license);
        let edit = former.and_then(|at| self.state.edit_by_timer(at, "another license took the device"));
        if let Some(edit) = edit.filter(|edit| !edit.license.has_ended()) {
            self.store_ledger(&edit, self.state.ledger(edit.at), None);
            self.signal_license(edit.at, LicenseChangeKind::Detached);
            self.state.licenses.get_mut(edit.at).into_iter().for_each(|it| it.slot = NO_DEVICE);
        }
    }

    /// Attaches a license that has no device.
    pub(crate) fn attach_first(&mut self, at: u32, terminal: Terminal) {
        let slot = terminal.slot;
        let Some((license, device)) = self.state.id_of_license(at).zip(self.state.device_at(slot)) else {
            return;
        };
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
    pub(crate) fn note_first_source(&mut self, Terminal { slot, is_primary }: Terminal, source: u32) {
        let at = self.state.records.get(slot).and_then(|record| record.license);
        let at = at.filter(|at| is_primary && self.state.account(*at).is_some_and(|it| it.changed != 0));
        if let Some(license) = at.and_then(|at| self.state.licenses.get_mut(at)) {
            license.source.get_or_insert(source);
        }
    }

    pub(super) fn detach(&mut self, ordinal: u16, edit: &LicenseEdit<'_>) {
        let Some(slot) = self.state.attached_slot(edit.at) else { return };
        let Some(device) = self.state.device_at(slot) else { return };
        self.release_license(slot);
        // Clients of API version 1 know no license without a device, so they see a transfer that goes nowhere.
        let what = LicenseMove::Transferred { from: device, to: device };
        self.record_move(edit, what, None, ChangeDetail::Ledger(LicenseOperation::Detached));
        self.take_license(slot, HistoryEvent::LicenseDetached { license: edit.id });
        if let Some(license) = self.state.licenses.get_mut(edit.at) {
            license.slot = NO_DEVICE;
            license.source = None;
        }
        self.state.change_account(edit.at, |account| account.code_attaches = false);
        self.set_license_timers(edit.at);
        self.recall_from(ordinal, edit, slot);
    }

    fn swap(&mut self, ordinal: u16, edit: &LicenseEdit<'_>, from: Slot, to: Slot, other: u32) {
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

    fn arrive(&mut self, edit: &LicenseEdit<'_>, former: Slot, slot: Slot) {
        let Some((from, to)) = self.state.device_at(former).zip(self.state.device_at(slot)) else { return };
        self.attach(edit.at, Terminal::primary(slot), HistoryEvent::LicenseCame { license: edit.id, from });
        self.record_move(edit, LicenseMove::Transferred { from, to }, None, ChangeDetail::None);
        self.signal(self.attributed(Signal::of_device(SignalKind::LicenseMoved, to)));
    }

    fn attach(&mut self, at: u32, terminal: Terminal, history: HistoryEvent) {
        let slot = terminal.slot;
        if let Some(replaced) = self.state.records.get(slot).and_then(|record| record.license) {
            self.license_changed(replaced);
        }
        self.withdraw_recall(slot);
        self.release_ended_license(slot);
        self.forget_lost_activation(slot);
        self.skip_leases_of(slot, at);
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

    fn recall_from(&mut self, ordinal: u16, edit: &LicenseEdit<'_>, slot: Slot) {
        let may_hold_token = edit.license.leases > 0 && !edit.license.has_ended();
        if let Some(device) = self.state.device_at(slot).filter(|_| may_hold_token) {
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

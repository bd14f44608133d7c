//! Stores a ledger, and applies its status to the license and its device.

use super::license_edit::LicenseEdit;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::device_history::HistoryEvent;
use crate::state::ledger::{Entry, Fact, HoldId, Ledger, LedgerStatus, Origin};
use crate::state::license::{License, NO_DEVICE};
use crate::state::subscription::ChangeDetail;
use crate::state::timers::Timer;
use crate::vocabulary::{LicenseMove, LicenseOperation, LicenseState};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};

impl WorkingState {
    pub(crate) fn add_entry(&self, ledger: &mut Ledger, origin: Origin, fact: Fact) {
        ledger.entries.push(Entry { index: self.applied, recorded: self.stamp, origin, fact });
    }

    pub(crate) fn has_active_hold(&self, at: u32, is_meant: impl Fn(&HoldId) -> bool) -> bool {
        let holds = self.stored_ledger(at).map(|ledger| ledger.holds()).unwrap_or_default();
        holds.iter().any(|hold| hold.is_active(self.stamp) && is_meant(&hold.id))
    }
}

impl Step<'_> {
    /// `operation` is `None` if the caller has reported its change already, or if only time has passed.
    pub(crate) fn store_ledger(
        &mut self,
        edit: &LicenseEdit<'_>,
        mut ledger: Ledger,
        operation: Option<LicenseOperation>,
    ) {
        let Some(&license) = self.state.licenses.get(edit.at) else { return };
        ledger.merge_old_entries(self.now);
        let status = ledger.status(self.now);
        let is_invoice = operation == Some(LicenseOperation::Paid)
            && matches!(ledger.facts().next_back(), Some(Fact::Period { .. }));
        self.state.change_account(edit.at, |account| account.ledger = ledger.pack());
        self.set_ledger_timer(edit.at, status.next_change);
        if status.is_paid && license.has_ended() {
            match self.state.attached_slot(edit.at) {
                Some(slot) => self.return_to_device(edit.at, slot),
                // Its former device has another license, and perhaps another owner.
                None => self.state.licenses.get_mut(edit.at).into_iter().for_each(|it| it.slot = NO_DEVICE),
            }
        }
        let hold_starts = license.state == LicenseState::Active && status.is_paid && !status.may_play();
        self.apply_end(
            edit,
            &license,
            &status,
            operation.or(hold_starts.then_some(LicenseOperation::HoldStarted)),
            is_invoice,
        );
        self.apply_state(edit.at, &license, &status);
        if hold_starts {
            self.recalls.push(edit.at);
        }
        self.license_changed(edit.at);
        self.device_changed(license.slot);
    }

    pub(crate) fn ledger_timer_due(&mut self, at: u32) {
        let resumes = self.state.licenses.get(at).is_some_and(|license| license.outlasts_its_pause());
        if let Some(slot) = self.state.attached_slot(at).filter(|_| resumes) {
            self.end_pause_when_due(slot);
        }
        self.start_plan_when_due(at);
        let Some(edit) = self.state.edit_by_timer(at, "as scheduled") else { return };
        if let Some(ledger) = self.state.stored_ledger(at) {
            self.store_ledger(&LicenseEdit { before: self.state.terms(at), ..edit }, ledger, None);
        }
    }

    /// An earlier timer sets the next one when it is due, so payments in advance add no timers.
    fn set_ledger_timer(&mut self, at: u32, due: Option<Timestamp>) {
        let pending = self.state.account(at).map(|account| account.timer).filter(|timer| *timer > self.now);
        if let Some(due) = due.filter(|due| pending.is_none_or(|pending| *due < pending)) {
            self.state.timers.set(due, Timer::LedgerChanges, at);
            self.state.change_account(at, |account| account.timer = due);
        }
    }

    fn apply_end(
        &mut self,
        edit: &LicenseEdit<'_>,
        license: &License,
        status: &LedgerStatus,
        operation: Option<LicenseOperation>,
        is_invoice: bool,
    ) {
        let expiry = |end: Option<End>| end.map_or(license.created_at, End::to_expiry);
        let expires = expiry(status.ends);
        let cancelled_from = status.cancelled_at.map(|_| expiry(status.paid_until));
        let was_cancelled_from = self.state.cancellation(edit.at).map(|_| self.state.paid_until(edit.at));
        let has_moved = expires != license.expires || cancelled_from != was_cancelled_from;
        if has_moved && let Some(license) = self.state.licenses.get_mut(edit.at) {
            license.expires = expires;
            license.subscription.is_repaid = false;
        }
        if let Some(slot) = self.state.attached_slot(edit.at).filter(|_| expires != license.expires) {
            self.refresh_token(edit.at);
            // Monthly invoices would push everything else out of the device's history.
            if !is_invoice || license.has_ended() {
                self.add_history(slot, HistoryEvent::LicenseRenewed { license: edit.id, expires });
            }
        }
        let Some(operation) = operation.or(has_moved.then_some(LicenseOperation::Recalculated)) else {
            return;
        };
        let what = LicenseMove::Renewed { expires };
        let detail = ChangeDetail::Ledger(operation);
        // Stored changes are never merged, so invoices stay out of them.
        if is_invoice && cancelled_from.is_none() {
            self.report_move(edit, what, None, detail);
            self.note_unstored_change(edit.at);
        } else {
            self.record_move(edit, what, cancelled_from, detail);
        }
    }

    pub(super) fn note_unstored_change(&mut self, at: u32) {
        self.state.change_account(at, |account| account.changed = self.index);
        self.license_changed(at);
    }

    fn apply_state(&mut self, at: u32, license: &License, status: &LedgerStatus) {
        let v1_hold = status.active_holds.iter().find(|hold| hold.id.is_v1());
        if !status.is_paid {
            if !license.has_ended() {
                self.end_license(at);
            }
        } else if v1_hold.is_some() || self.state.is_suspended_by_policy(at) {
            let pause = v1_hold.filter(|hold| hold.id.name == HoldName::Pause);
            let paused_until = pause.map_or(Timestamp::ZERO, |pause| pause.until.to_expiry());
            self.change_subscription(at, |subscription| subscription.paused_until = paused_until);
            self.set_license_state(at, LicenseState::Suspended);
        } else if license.state == LicenseState::Suspended {
            self.activate_license(at);
        } else {
            self.set_license_state(at, LicenseState::Active);
        }
    }
}

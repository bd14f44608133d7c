//! Stores a ledger, and applies its status to the license and its device.

use super::legacy;
use super::license_edit::LicenseEdit;
use super::timeline::SharedPlan;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::ledger::{Entry, Fact, HoldId, Ledger, LedgerStatus, Origin};
use crate::state::license::{License, NO_DEVICE};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseOperation, LicenseState};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};
use projector_ledger::{Credit, NEVER};

impl WorkingState {
    pub(crate) fn add_entry(&self, ledger: &mut Ledger, origin: Origin, fact: Fact) {
        let interruption = if fact.sets_cancellation() { ledger.interruption(self.stamp) } else { None };
        let facts = interruption.into_iter().chain([fact]);
        ledger.entries.extend(facts.map(|fact| Entry::new(self.applied, self.stamp, origin, fact)));
    }

    /// A short ledger is merged only if that changes no plan.
    pub(super) fn merge_old_entries(&self, at: u32, ledger: &mut Ledger) {
        if legacy::infers_plans(self) {
            return legacy::merge_old_entries(self, ledger);
        }
        let Some((horizon, license)) = ledger.merge_horizon(self.stamp).zip(self.licenses.get(at)) else {
            return;
        };
        let Some(choices) = self.choices(license) else { return };
        let account = |ledger: &Ledger| self.with_payments(choices.clone(), license, ledger);
        let credit = account(&ledger.merge_basis(horizon)).credit_at(horizon.as_millis());
        // An order can be voided while its code has time left.
        let has_first_code = ledger.entries[0].code().is_some_and(|id| Some(id) == self.id_of_license(at));
        if !credit.is_empty() && (has_first_code || ledger.has_pauses()) && !ledger.is_long() {
            return;
        }
        let name = |credit: &Credit<SharedPlan>| Some(credit.plans.as_ref()?.iter().next()?.name.clone());
        let by_plan = credit.chunk_by(|one, other| name(one) == name(other));
        let sum =
            |all: &[Credit<_>]| (all.iter().map(|it| it.millis).fold(0, u64::saturating_add), name(&all[0]));
        let mut merged = ledger.clone();
        merged.merge_old_entries(horizon, by_plan.map(sum).collect());
        let future = |ledger: &Ledger| account(ledger).timeline().outline(self.stamp.as_millis()..NEVER);
        if ledger.is_long()
            || merged.entries.len() < ledger.entries.len() && future(&merged) == future(ledger)
        {
            *ledger = merged;
        }
    }

    /// Whether a reinstatement of the device ends the suspension of its license. It ends only what a command has imposed.
    pub(crate) fn is_resumed_by_reinstatement(&self, handle: DeviceHandle) -> bool {
        let manual = HoldId::without_owner(HoldName::Suspension);
        let is_manual = |at| {
            !legacy::reinstates_manual_suspensions(self)
                && self.ledger(at).open_holds(self.stamp).any(|hold| hold.id == manual)
        };
        self.license_at(handle).is_some_and(License::is_withheld)
            && !self.record(handle).license.is_some_and(is_manual)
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
        ledger: Ledger,
        operation: Option<LicenseOperation>,
    ) {
        let is_invoice = operation == Some(LicenseOperation::Paid)
            && matches!(ledger.facts().next_back(), Some(Fact::Period { terms, .. }) if !terms.is_goodwill);
        self.store_ledger_with(edit.at, ledger, |step, license, status| {
            let hold_starts =
                license.state == LicenseState::Active && status.is_running && !status.may_play();
            let operation = operation.or(hold_starts.then_some(LicenseOperation::HoldStarted));
            step.apply_end(edit, license, status, operation, is_invoice);
            step.apply_state(edit.at, license, status);
            if hold_starts {
                step.recalls.push(edit.at);
            }
        });
    }

    /// `apply` gets the license as it was and its new status. It sets the end and the state, and reports the change.
    pub(super) fn store_ledger_with(
        &mut self,
        at: u32,
        mut ledger: Ledger,
        apply: impl FnOnce(&mut Self, &License, &LedgerStatus),
    ) {
        let Some(&license) = self.state.licenses.existing(at) else { return };
        self.state.merge_old_entries(at, &mut ledger);
        let status = self.state.status_with(at, &ledger);
        let plan_due = self.state.plan_due(at, &ledger);
        let next_change =
            status.next_change.into_iter().chain(self.state.next_plan_at(&license, &ledger)).min();
        self.state.change_account(at, |account| account.ledger = ledger.pack());
        self.set_ledger_timer(at, next_change);
        if status.is_running && license.has_ended() {
            match self.state.attached_handle(at) {
                Some(handle) => self.return_to_device(at, handle),
                // Its former device has another license, and perhaps another owner.
                None => self.state.licenses.get_mut(at).into_iter().for_each(|it| it.slot = NO_DEVICE),
            }
        }
        let grace_until = status.grace_until.unwrap_or_default();
        if grace_until != license.grace_until {
            self.state.licenses.get_mut(at).into_iter().for_each(|it| it.grace_until = grace_until);
            self.refresh_token(at);
        }
        apply(self, &license, &status);
        if let Some(due) = plan_due {
            self.follow_periods(at, due);
        }
        self.license_changed(at);
        self.device_of_license_changed(&license);
    }

    pub(crate) fn ledger_timer_due(&mut self, at: u32) {
        let resumes = self.state.licenses.get(at).is_some_and(|license| license.outlasts_its_pause());
        if let Some(handle) = self.state.attached_handle(at).filter(|_| resumes) {
            self.end_pause_when_due(handle);
        }
        self.start_plan_when_due(at);
        self.end_add_ons_when_due(at);
        let Some(edit) = self.state.edit_by_timer(at, "as scheduled") else { return };
        if let Some(ledger) = self.state.stored_ledger(at) {
            self.store_ledger(&LicenseEdit { before: self.state.terms(at), ..edit }, ledger, None);
        }
    }

    /// An earlier timer sets the next one when it is due, so payments in advance add no timers.
    fn set_ledger_timer(&mut self, at: u32, due: Option<Timestamp>) {
        let pending = self.state.account(at).map(|account| account.timer).filter(|timer| *timer > self.now);
        if let Some(due) = due.filter(|due| pending.is_none_or(|pending| *due < pending)) {
            self.state.timers.set_for_ledger(due, at);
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
        // The paid date of credit that a cancellation has stopped moves with the clock, which is no change to report.
        let is_stopped = || self.state.ledger(edit.at).credit_stops_at().is_some_and(|stop| stop <= self.now);
        let has_moved = expires != license.expires
            || cancelled_from != was_cancelled_from
                && (operation.is_some() || was_cancelled_from.is_none() || !is_stopped());
        if has_moved && let Some(license) = self.state.licenses.get_mut(edit.at) {
            license.expires = expires;
            license.subscription.is_repaid = false;
        }
        if let Some(handle) = self.state.attached_handle(edit.at).filter(|_| expires != license.expires) {
            self.refresh_token(edit.at);
            // Monthly invoices would push everything else out of the device's history.
            if !is_invoice || license.has_ended() {
                self.add_history(handle, HistoryEvent::LicenseRenewed { license: edit.id, expires });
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

    pub(super) fn apply_state(&mut self, at: u32, license: &License, status: &LedgerStatus) {
        let v1_hold = status.active_holds.iter().find(|hold| hold.id.is_v1());
        if !status.is_running {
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

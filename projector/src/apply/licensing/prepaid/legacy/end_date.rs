//! The arithmetic on a single end date, with which log entries before feature level 14 are replayed. Its results must never
//! change. At later levels, it only undoes changes that have no ledger entries of their own.

use super::Retired;
use crate::apply::clones::holder::Terminal;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::licensing::prepaid::pause::shifted;
use crate::apply::licensing::prepaid::request::Request;
use crate::apply::licensing::prepaid::undo::Reversal;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::device_history::HistoryEvent;
use crate::state::license::CodeStatus;
use crate::state::subscription::{ChangeDetail, Terms};
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::{CodeDigest, LicenseId};
use events::time::Timestamp;

impl WorkingState {
    /// A suspension by a policy or by an operator's command outlasts the paid time.
    fn state_when_reopened(&self, at: u32) -> LicenseState {
        let is_suspended = self.has_level(features::BILLING) && self.is_suspended_by_policy(at)
            || self.has_active_hold(at, |hold| hold.is_v1() && hold.owner.is_some());
        if is_suspended { LicenseState::Suspended } else { LicenseState::Active }
    }
}

impl Step<'_> {
    pub(super) fn run_on_end_date(&mut self, edit: &LicenseEdit<'_>, request: Request) {
        let license = edit.license;
        match request {
            Request::TopUp(code) => self.top_up(edit, code),
            Request::RefundTopUp(code) => self.refund_top_up(edit, code),
            Request::Repay(code) => {
                let detail = code.map_or(ChangeDetail::Refund, ChangeDetail::ConvertedTo);
                match license.has_ended() {
                    true => {
                        self.move_end(edit, (license.expires, Some(self.state.paid_until(edit.at))), detail)
                    }
                    false => self.cancel(edit, self.now, detail),
                }
                self.change_subscription(edit.at, |subscription| subscription.is_repaid = true);
            }
        }
    }

    pub(super) fn run_retired_on_end_date(&mut self, edit: &LicenseEdit<'_>, request: Retired) {
        let license = edit.license;
        match request {
            Retired::Renew(expires) => {
                self.extend(edit, expires);
                self.record_move(edit, LicenseMove::Renewed { expires }, None, ChangeDetail::None);
            }
            Retired::Cancel(ends) => self.cancel(edit, ends, ChangeDetail::None),
            Retired::Pause(until) => {
                self.suspend_until(edit, until);
                self.shift_end(edit, license.subscription.paused_until.max(self.now), until);
            }
            Retired::Suspend => {
                if license.is_paused() {
                    self.cut_pause(edit);
                } else if license.is_withheld() {
                    self.let_go_of(&license);
                } else {
                    self.set_license_state(edit.at, LicenseState::Suspended);
                }
                self.signal_suspension(&edit.id);
                self.record_move(edit, LicenseMove::Suspended, None, ChangeDetail::None);
            }
            Retired::Resume => {
                self.activate_license(edit.at);
                if license.is_paused() {
                    self.record_move(edit, LicenseMove::Resumed, None, ChangeDetail::PauseEnd);
                    self.cut_pause(edit);
                } else {
                    self.leave_owner_alone(&edit.id);
                    self.record_move(edit, LicenseMove::Resumed, None, ChangeDetail::None);
                }
            }
        }
    }

    /// Sets a later end, which the caller records. A license that has ended is active again.
    fn extend(&mut self, edit: &LicenseEdit<'_>, expires: Timestamp) {
        let LicenseEdit { at, id, license, .. } = *edit;

        if let Some(handle) = self.state.handle_of_license(&license) {
            self.return_to_device(at, handle);
        }
        if let Some(license) = self.state.licenses.get_mut(at) {
            (license.expires, license.subscription.is_repaid) = (expires, false);
        }
        self.set_license_timers(at);
        self.add_license_history(&license, HistoryEvent::LicenseRenewed { license: id, expires });
        if license.has_ended() {
            self.set_license_state(at, self.state.state_when_reopened(at));
        }
        if let Some(terminal) = edit.terminal(self.state) {
            self.admit(terminal);
        }
    }

    /// Makes a license that has ended active again. The caller sets its end.
    fn reopen(&mut self, at: u32) {
        let handle = self.state.handle_of_license_at(at);
        if let Some(handle) = handle {
            self.return_to_device(at, handle);
        }
        self.set_license_state(at, self.state.state_when_reopened(at));
        if let Some(handle) = handle {
            self.admit(Terminal::primary(handle));
        }
    }

    /// Moves the end time in either direction. The license ends if that time has passed, but an ended license is not
    /// reopened.
    fn move_end(
        &mut self,
        edit: &LicenseEdit<'_>,
        (expires, cancelled_from): (Timestamp, Option<Timestamp>),
        detail: ChangeDetail,
    ) {
        let Some(license) = self.state.licenses.existing_mut(edit.at) else { return };
        license.expires = expires;
        let license = *license;
        self.refresh_token(edit.at);
        self.add_license_history(
            &license,
            match cancelled_from {
                Some(_) => HistoryEvent::LicenseCancelled { license: edit.id, ends: expires },
                None => HistoryEvent::LicenseRenewed { license: edit.id, expires },
            },
        );
        self.record_move(edit, LicenseMove::Renewed { expires }, cancelled_from, detail);
        if expires == Timestamp::ZERO || expires > self.now {
            self.set_license_timers(edit.at);
        } else if !license.has_ended() {
            self.end_license(edit.at);
        }
    }

    /// Suspends the license and recalls its token. With `until` it is a pause; the caller moves the end.
    fn suspend_until(&mut self, edit: &LicenseEdit<'_>, until: Timestamp) {
        self.let_go_of(&edit.license);
        self.change_subscription(edit.at, |subscription| subscription.paused_until = until);
        self.set_license_state(edit.at, LicenseState::Suspended);
        self.device_of_license_changed(&edit.license);
        self.set_license_timers(edit.at);
        self.report_suspension(edit, until);
    }

    /// Ends a pause before its time. The license stays suspended.
    fn cut_pause(&mut self, edit: &LicenseEdit<'_>) {
        self.change_subscription(edit.at, |subscription| subscription.paused_until = Timestamp::ZERO);
        self.device_of_license_changed(&edit.license);
        self.shift_end(edit, edit.license.subscription.paused_until, self.now);
    }

    /// Adjusts the license's end time because its pause ends at `to` instead of `from`. A cancellation date is
    /// unchanged, unless the paid time ends before it.
    fn shift_end(&mut self, edit: &LicenseEdit<'_>, from: Timestamp, to: Timestamp) {
        let expires = edit.license.expires;
        let Some(cancellation) = self.state.cancellation(edit.at).cloned() else {
            if expires != Timestamp::ZERO {
                self.move_end(edit, (shifted(expires, from, to), None), ChangeDetail::PauseShift);
            }
            return;
        };
        if let Some(paid) = cancellation.cancelled_from.filter(|paid| *paid != Timestamp::ZERO) {
            let paid = shifted(paid, from, to);
            let edit = LicenseEdit { by: &cancellation.by, reason: &cancellation.reason, ..*edit };
            self.move_end(&edit, (expires.min(paid), Some(paid)), ChangeDetail::PauseShift);
        }
    }

    fn cancel(&mut self, edit: &LicenseEdit<'_>, ends: Timestamp, detail: ChangeDetail) {
        let LicenseEdit { at, id, license, .. } = *edit;
        let cancelled_from = self.state.cancellation(at).and_then(|earlier| earlier.cancelled_from);
        self.end_at(at, id, ends);
        let mut paid = cancelled_from.unwrap_or(license.expires);
        // The unused rest of a pause extended the expiry, but was never paid for.
        if license.subscription.paused_until > ends {
            paid = shifted(paid, license.subscription.paused_until, ends);
            self.change_subscription(at, |subscription| subscription.paused_until = ends);
        }
        self.record_move(edit, LicenseMove::Renewed { expires: ends }, Some(paid), detail);
        match ends > self.now {
            true => self.set_license_timers(at),
            false => self.end_license(at),
        }
    }

    fn end_at(&mut self, at: u32, id: LicenseId, ends: Timestamp) {
        let Some(license) = self.state.licenses.existing_mut(at) else { return };
        license.expires = ends;
        let Some(handle) = self.state.handle_of_license_at(at) else { return };
        self.make_lease_due(handle);
        self.add_history(handle, HistoryEvent::LicenseCancelled { license: id, ends });
    }

    fn top_up(&mut self, edit: &LicenseEdit<'_>, digest: CodeDigest) {
        let Some(code) = self.state.code_at(&digest) else { return };
        let expires = match self.state.term_millis(code) {
            0 => Timestamp::ZERO,
            term => self.state.paid_until(edit.at).max(edit.license.expires).max(self.now).plus_millis(term),
        };
        self.extend(edit, expires);
        self.set_code_status(code, CodeStatus::ToppedUp(edit.at));
        self.record_move(edit, LicenseMove::Renewed { expires }, None, ChangeDetail::TopUp(digest));
    }

    /// Removes the time that a refunded code added. The rest of the license's term was paid for separately.
    fn refund_top_up(&mut self, edit: &LicenseEdit<'_>, digest: CodeDigest) {
        let Some(code) = self.state.code_at(&digest) else { return };
        let shorten = |end| self.state.end_without_top_up(edit.at, &edit.license, digest, end);
        let ends =
            match self.state.cancellation(edit.at).and_then(|change| change.cancelled_from).map(shorten) {
                Some(Timestamp::ZERO) => (edit.license.expires, Some(Timestamp::ZERO)),
                Some(paid) => (edit.license.expires.min(paid), Some(paid)),
                None => (shorten(edit.license.expires), None),
            };
        self.void_for_good(code, edit.reason);
        self.move_end(edit, ends, ChangeDetail::TopUpRefund(digest));
    }

    pub(super) fn restore_terms(&mut self, edit: &LicenseEdit<'_>, reversal: &Reversal) {
        let &Reversal { from, to, ref codes } = reversal;
        let (old, new) = (from.subscription, to.subscription);
        if from.state == LicenseState::Expired && to.state != from.state {
            self.reopen(edit.at);
        }
        self.change_subscription(edit.at, |subscription| *subscription = new);
        self.restore_plan(edit, reversal);
        let end = |terms: Terms| (terms.expires, terms.cancelled_from, terms.subscription.is_repaid);
        if end(from) != end(to) || !codes.is_empty() {
            self.move_end(edit, (to.expires, to.cancelled_from), ChangeDetail::None);
        }
        match (from.state, to.state) {
            (_, LicenseState::Suspended)
                if (from.state, old.paused_until) != (to.state, new.paused_until) =>
            {
                self.suspend_until(edit, new.paused_until);
            }
            (LicenseState::Suspended, LicenseState::Active) => {
                self.activate_license(edit.at);
                self.record_move(edit, LicenseMove::Resumed, None, ChangeDetail::None);
            }
            _ => {}
        }
        self.restore_codes(edit, codes);
    }
}

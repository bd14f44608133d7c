//! Gives a license to a device or takes it away, ends its suspension, and replaces its code.

use super::legacy;
use super::license_edit::LicenseEdit;
use crate::apply::clones::holder::Terminal;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::sessions::judgement::may_redeem;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Signal, SignalKind};
use crate::state::handle::DeviceHandle;

use crate::state::device_history::HistoryEvent;
use crate::state::license::{Code, CodeStatus, License, NO_DEVICE};
use crate::state::row::marks;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::{CodeDigest, LicenseId};
use events::time::Timestamp;
use events::vocabulary::LicenseReissued;
use events::vocabulary::shared::{Legitimacy, OperationKind};

/// `Ok` if the change was applied; otherwise the outcome, which is a rejection or a duplicate.
type MoveResult = Result<(), Outcome>;

impl WorkingState {
    /// Declines a device that is revoked or retired, or that already has another license.
    pub(crate) fn may_take(&self, handle: DeviceHandle) -> MoveResult {
        if self.theft(handle).is_some() {
            return Err(Outcome::Declined(Decline::DeviceStolen));
        }
        if !may_redeem(self.legitimacy_at(handle)) {
            return Err(Outcome::Declined(Decline::NotApplicable));
        }
        if self.license_at(handle).is_some_and(|other| !other.has_ended()) || self.awaits_paid_period(handle)
        {
            return Err(Outcome::Declined(Decline::DeviceLicensed));
        }
        Ok(())
    }
}

impl Step<'_> {
    pub(crate) fn license_reissued(&mut self, event: &LicenseReissued) -> Outcome {
        self.edit_license((&event.license, &event.by, &event.reason), |step, edit| {
            if edit.license.has_ended() && step.state.code(&event.code).is_none() {
                return Err(Outcome::Declined(Decline::LicenseEnded));
            }
            if edit.license.slot == NO_DEVICE {
                return step.issue_code(edit, event.code);
            }
            step.reissue(edit, event.code)?;
            step.record_plain(edit, LicenseMove::Reissued { code: event.code })
        })
    }

    /// An agent ignores the announcement of a lease that has the same counter as its current token, even if that token
    /// belongs to another license.
    pub(super) fn skip_leases_of(&mut self, handle: DeviceHandle, at: u32) {
        let former = self
            .state
            .license_at(handle)
            .filter(|_| !legacy::lacks_lease_floors(self.state))
            .map_or(0, |license| license.leases);
        if let Some(license) = self.state.licenses.get_mut(at) {
            license.leases = license.leases.max(former);
        }
    }

    pub(super) fn take_license(&mut self, handle: DeviceHandle, history: HistoryEvent) {
        let (row, record) = self.state.device_mut(handle);
        record.license = None;
        row.set(marks::LICENSED, false);
        self.add_history(handle, history);
        if self.state.legitimacy_at(handle) == Legitimacy::Legitimate {
            self.set_legitimacy(handle, Legitimacy::Provisioned);
        }
        self.leave_rollout(handle);
    }

    pub(super) fn give_license(&mut self, terminal: Terminal, at: u32, history: HistoryEvent) {
        let handle = terminal.handle;
        let has_code = self.state.has_code(at);
        let Some(license) = self.state.licenses.existing_mut(at) else { return };
        license.slot = handle.slot();
        let active = license.state == LicenseState::Active;
        let (row, record) = self.state.device_mut(handle);
        record.license = Some(at);
        row.set(marks::LICENSED, active);
        // The next verdict brings the first lease.
        self.state.renew_tokens_from(handle, Timestamp::ZERO);
        if !has_code {
            // Otherwise the terminal would need a code to open a session.
            self.state.set_code_branch(handle, None);
        }
        self.begin_license(handle);
        self.add_history(handle, history);
        self.admit(terminal);
    }

    /// A provisioned device with a license becomes legitimate.
    pub(super) fn admit(&mut self, terminal: Terminal) {
        if self.state.legitimacy_at(terminal.handle) == Legitimacy::Provisioned {
            self.set_legitimacy_of(terminal, Legitimacy::Legitimate);
        }
    }

    pub(super) fn return_to_device(&mut self, at: u32, handle: DeviceHandle) {
        self.withdraw_recall(handle);
        if !self.state.is_on_its_device(at) {
            self.release_ended_license(handle);
        }
        self.skip_leases_of(handle, at);
        self.state.record_mut(handle).license = Some(at);
        // The device's current token expires at the end of the former term, so it needs a new one.
        self.refresh_token(at);
    }

    /// Ends a suspension or a pause.
    pub(crate) fn activate_license(&mut self, at: u32) {
        if let Some(handle) = self.state.handle_of_license_at(at)
            && !self.state.has_active_hold(at, |hold| !hold.is_v1())
        {
            self.withdraw(handle, |kind| kind == OperationKind::SuspendLicense);
        }
        self.set_license_state(at, LicenseState::Active);
    }

    /// Handles the end of a license's suspension, whoever ended it: its case ends, and the next verdict delivers a new
    /// token.
    pub(crate) fn end_suspension(&mut self, handle: DeviceHandle) {
        self.let_license_go(handle);
        if !legacy::keeps_token_after_suspension(self.state) {
            self.state.renew_tokens_from(handle, Timestamp::ZERO);
        }
    }

    /// Releases automation's suspension of the device's license. Returns true if there was one.
    pub(crate) fn let_license_go(&mut self, handle: DeviceHandle) -> bool {
        let Some(order) = self.state.record(handle).incidents.license_held_by else { return false };
        self.state.record_mut(handle).incidents.license_held_by = None;
        self.device_changed(handle);
        self.end_case_of_order(order);
        true
    }

    /// Like [`Step::let_license_go`], for the device that a license names, if any.
    pub(crate) fn let_go_of(&mut self, license: &License) {
        if let Some(handle) = self.state.handle_of_license(license) {
            self.let_license_go(handle);
        }
    }

    /// Adds a line to the history of the device that a license names, if any.
    pub(super) fn add_license_history(&mut self, license: &License, what: HistoryEvent) {
        if let Some(handle) = self.state.handle_of_license(license) {
            self.add_history(handle, what);
        }
    }

    pub(super) fn signal_suspension(&mut self, license: &LicenseId) {
        let device = self.state.license_by_id(license).and_then(|at| self.state.device_of_license(at));
        // A back-test gets this signal from the log instead.
        if let Some(device) = device.filter(|_| self.state.trial.is_none()) {
            self.signal(self.attributed(Signal::of_device(SignalKind::LicenseSuspended, device)));
        }
    }

    /// The new code counts as used by this license at once, so that nobody else can redeem it.
    pub(super) fn reissue(
        &mut self,
        &LicenseEdit { at, id, license, .. }: &LicenseEdit<'_>,
        digest: CodeDigest,
    ) -> MoveResult {
        if let Some(known) = self.state.code(&digest) {
            let same = known.status == CodeStatus::Used(at);
            return Err(if same { Outcome::Duplicate } else { Outcome::Declined(Decline::CodeConflict) });
        }
        let before = self.state.code_in_use(at).unwrap_or(license.code);
        let Some(code) = self.state.codes.existing_mut(before) else {
            return Err(Outcome::Declined(Decline::UnknownCode));
        };
        code.status = CodeStatus::Replaced(at);
        let batch = code.batch;
        let new = self.state.codes.push(Code { digest, batch, status: CodeStatus::Used(at) });
        self.state.index.add_code(&self.state.stored, new);
        *self.state.index.reissued.entry(batch).or_default() += 1;
        if let Some(batch) = self.state.code_batches.get_mut(batch) {
            batch.issued += 1;
            batch.used += 1;
        }
        self.add_license_history(&license, HistoryEvent::LicenseReissued { license: id });
        Ok(())
    }

    pub(super) fn record_plain(&mut self, edit: &LicenseEdit<'_>, what: LicenseMove) -> MoveResult {
        self.record_move(edit, what, None, ChangeDetail::None);
        Ok(())
    }
}

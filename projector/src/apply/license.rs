//! Changes of a license by people: transfer, renewal, suspension and its end, reissue. Each is idempotent by its
//! content, and recorded with who did it and why.

use super::changes::Change;
use super::judgement::may_redeem;
use super::outcome::{Decline, Outcome};
use super::step::Step;
use crate::rules::signal::{Signal, SignalKind};
use crate::state::device::Record;
use crate::state::license::{Code, CodeStatus, LicenseChange};
use crate::state::row::marks;
use crate::state::story::HistoryEvent;
use crate::state::timers::Timer;
use crate::text::clip;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::{CodeDigest, LicenseId, Slot};
use events::time::Timestamp;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{
    LicenseReissued, LicenseRenewed, LicenseResumed, LicenseSuspended, LicenseTransferred,
};

/// Applied, or else the outcome: refused or a duplicate.
type MoveResult = Result<(), Outcome>;

impl Step<'_> {
    /// The former device keeps its identity and history, but has no license any more.
    pub(crate) fn license_transferred(&mut self, event: &LicenseTransferred) -> Outcome {
        let what = LicenseMove::Transferred { from: event.from, to: event.to };
        let moved = self.transfer(event);
        self.close_move(moved, event.license, what, &event.by, &event.reason)
    }

    pub(crate) fn license_renewed(&mut self, event: &LicenseRenewed) -> Outcome {
        let what = LicenseMove::Renewed { expires: event.expires };
        let moved = self.renew(event);
        self.close_move(moved, event.license, what, &event.by, &event.reason)
    }

    pub(crate) fn license_suspended(&mut self, event: &LicenseSuspended) -> Outcome {
        let moved = self.switch_license(&event.license, LicenseState::Suspended);
        if moved.is_ok() {
            self.signal_suspension(&event.license);
        }
        self.close_move(moved, event.license, LicenseMove::Suspended, &event.by, &event.reason)
    }

    pub(crate) fn license_resumed(&mut self, event: &LicenseResumed) -> Outcome {
        let moved = self.switch_license(&event.license, LicenseState::Active);
        if moved.is_ok() {
            self.leave_owner_alone(&event.license);
        }
        self.close_move(moved, event.license, LicenseMove::Resumed, &event.by, &event.reason)
    }

    pub(crate) fn license_reissued(&mut self, event: &LicenseReissued) -> Outcome {
        let moved = self.reissue(&event.license, event.code);
        let what = LicenseMove::Reissued { code: event.code };
        self.close_move(moved, event.license, what, &event.by, &event.reason)
    }

    fn transfer(&mut self, event: &LicenseTransferred) -> MoveResult {
        let at = self.license_at(&event.license)?;
        let from = self.slot_of_device(&event.from)?;
        let to = self.slot_of_device(&event.to)?;
        let license = *self.state.licenses.get(at).ok_or(Outcome::Declined(Decline::UnknownLicense))?;
        if license.slot == to && self.state.index.owned_before(&event.license, &event.from) {
            return Err(Outcome::Duplicate);
        }
        if license.slot != from || from == to {
            return Err(Outcome::Declined(Decline::LicenseElsewhere));
        }
        if license.has_ended() {
            return Err(Outcome::Declined(Decline::LicenseEnded));
        }
        self.may_take(to)?;
        self.withdraw_recall(to);
        if self.let_license_go(from) {
            // Automation suspended it because of the former device.
            self.set_license_state(at, LicenseState::Active);
        }
        self.take_license(from, event.license, event.to);
        self.give_license(to, at, event.license, event.from);
        self.state.timers.set(license.expires, Timer::LicenseExpires, to);
        self.signal(Signal::of_device(SignalKind::LicenseMoved, event.to));
        Ok(())
    }

    /// A revoked or retired device, or one with another license, gets none.
    fn may_take(&self, slot: Slot) -> MoveResult {
        let legitimacy = self.state.legitimacy_at(slot);
        if !legitimacy.is_some_and(may_redeem) {
            return Err(Outcome::Declined(Decline::NotApplicable));
        }
        let other = self.state.records.get(slot).and_then(|record| record.license);
        let other = other.and_then(|at| self.state.licenses.get(at));
        if other.is_some_and(|other| !other.has_ended()) {
            return Err(Outcome::Declined(Decline::DeviceLicensed));
        }
        Ok(())
    }

    fn take_license(&mut self, slot: Slot, license: LicenseId, to: events::ids::DeviceId) {
        if let Some((row, record)) = self.state.device_mut(slot) {
            record.license = None;
            row.set(marks::LICENSED, false);
        }
        self.add_history(slot, HistoryEvent::LicenseGone { license, to });
        if self.state.legitimacy_at(slot) == Some(Legitimacy::Legitimate) {
            self.set_legitimacy(slot, Legitimacy::Provisioned);
        }
        self.leave_rollout(slot);
    }

    fn give_license(&mut self, slot: Slot, at: u32, id: LicenseId, from: events::ids::DeviceId) {
        let Some(license) = self.state.licenses.get_mut(at) else { return };
        license.slot = slot;
        let active = license.state == LicenseState::Active;
        if let Some((row, record)) = self.state.device_mut(slot) {
            record.license = Some(at);
            row.set(marks::LICENSED, active);
            // The next verdict brings the first lease.
            row.lease_due = Timestamp::ZERO;
        }
        self.add_history(slot, HistoryEvent::LicenseCame { license: id, from });
        self.admit(slot);
    }

    /// A provisioned device with a license becomes legitimate.
    fn admit(&mut self, slot: Slot) {
        if self.state.legitimacy_at(slot) == Some(Legitimacy::Provisioned) {
            self.set_legitimacy(slot, Legitimacy::Legitimate);
        }
    }

    fn renew(&mut self, event: &LicenseRenewed) -> MoveResult {
        let at = self.license_at(&event.license)?;
        let license = *self.state.licenses.get(at).ok_or(Outcome::Declined(Decline::UnknownLicense))?;
        if license.expires == event.expires && !license.has_ended() && self.state.cancellation(at).is_none() {
            return Err(Outcome::Duplicate);
        }
        let endless = Timestamp::ZERO;
        if event.expires != endless && event.expires <= self.now {
            return Err(Outcome::Declined(Decline::Malformed));
        }
        if event.expires != endless && (license.expires == endless || event.expires < license.expires) {
            return Err(Outcome::Declined(Decline::EndsLater));
        }
        let slot = license.slot;
        let owns = self.state.records.get(slot).and_then(|record| record.license) == Some(at);
        if !owns {
            self.may_take(slot)?;
        }
        self.withdraw_recall(slot);
        if let Some(license) = self.state.licenses.get_mut(at) {
            license.expires = event.expires;
        }
        if let Some((row, record)) = self.state.device_mut(slot) {
            record.license = Some(at);
            // The device's token ends with the former term, so the next verdict brings another.
            row.lease_due = Timestamp::ZERO;
        }
        self.state.timers.set(event.expires, Timer::LicenseExpires, slot);
        self.add_history(
            slot,
            HistoryEvent::LicenseRenewed { license: event.license, expires: event.expires },
        );
        if license.has_ended() {
            self.set_license_state(at, LicenseState::Active);
        }
        self.admit(slot);
        Ok(())
    }

    /// Suspends a license, or ends its suspension, however it was suspended.
    fn switch_license(&mut self, id: &LicenseId, to: LicenseState) -> MoveResult {
        let at = self.license_at(id)?;
        let license = *self.state.licenses.get(at).ok_or(Outcome::Declined(Decline::UnknownLicense))?;
        if license.has_ended() {
            return Err(Outcome::Declined(Decline::LicenseEnded));
        }
        if license.state == to {
            // A person wants to keep suspended what automation suspended for a while.
            let is_taken_over = to == LicenseState::Suspended && self.let_license_go(license.slot);
            return is_taken_over.then_some(()).ok_or(Outcome::Duplicate);
        }
        if to == LicenseState::Active {
            self.withdraw(license.slot, |kind| kind == OperationKind::SuspendLicense);
        }
        self.set_license_state(at, to);
        Ok(())
    }

    /// Whoever ended the suspension of a license, its case is over, and the next verdict brings a new token.
    pub(crate) fn end_suspension(&mut self, slot: Slot) {
        self.let_license_go(slot);
        // Before the first adoption the fold judges as earlier levels did.
        if self.state.has_policies()
            && let Some(row) = self.state.rows.get_mut(slot)
        {
            row.lease_due = Timestamp::ZERO;
        }
    }

    /// Automation holds the device's license no more. True if it did until now.
    pub(crate) fn let_license_go(&mut self, slot: Slot) -> bool {
        let held_by = |record: &Record| record.incidents.license_held_by;
        let Some(order) = self.state.records.get(slot).and_then(held_by) else { return false };
        if let Some(record) = self.state.records.get_mut(slot) {
            record.incidents.license_held_by = None;
        }
        self.device_changed(slot);
        self.end_case_of_order(order);
        true
    }

    fn signal_suspension(&mut self, license: &LicenseId) {
        let license = self.state.license_by_id(license).and_then(|at| self.state.licenses.get(at));
        let record = license.and_then(|license| self.state.records.get(license.slot));
        // A back-test gets the signal of the log.
        if let Some(device) =
            record.map(|record| record.factory.device).filter(|_| self.state.trial.is_none())
        {
            self.signal(Signal::of_device(SignalKind::LicenseSuspended, device));
        }
    }

    /// The new code counts as used by this license at once, so that nobody else can redeem it.
    fn reissue(&mut self, id: &LicenseId, digest: CodeDigest) -> MoveResult {
        let at = self.license_at(id)?;
        let license = *self.state.licenses.get(at).ok_or(Outcome::Declined(Decline::UnknownLicense))?;
        if let Some(known) = self.state.code(&digest) {
            let same = known.status == CodeStatus::Used(at);
            return Err(if same { Outcome::Duplicate } else { Outcome::Declined(Decline::CodeConflict) });
        }
        if license.has_ended() {
            return Err(Outcome::Declined(Decline::LicenseEnded));
        }
        let before = self.state.code_in_use(at).unwrap_or(license.code);
        let Some(code) = self.state.codes.get_mut(before) else {
            return Err(Outcome::Declined(Decline::UnknownCode));
        };
        code.status = CodeStatus::Replaced(at);
        let batch = code.batch;
        let new = self.state.codes.push(Code { digest, batch, status: CodeStatus::Used(at) });
        self.state.index.add_code(&self.state.stored.codes, new);
        if let Some(batch) = self.state.code_batches.get_mut(batch) {
            batch.issued += 1;
            batch.used += 1;
        }
        self.add_history(license.slot, HistoryEvent::LicenseReissued { license: *id });
        Ok(())
    }

    /// Records what was done, by whom and why.
    fn close_move(
        &mut self,
        moved: MoveResult,
        license: LicenseId,
        what: LicenseMove,
        by: &str,
        reason: &str,
    ) -> Outcome {
        if let Err(outcome) = moved {
            return outcome;
        }
        self.record_move(license, what, None, by, reason);
        Outcome::Accepted
    }

    pub(crate) fn record_move(
        &mut self,
        license: LicenseId,
        what: LicenseMove,
        cancelled_from: Option<Timestamp>,
        by: &str,
        reason: &str,
    ) {
        let (index, stamp, by, reason) = (self.index, self.now, clip(by), clip(reason));
        let change = LicenseChange { index, stamp, license, what, by, reason, cancelled_from };
        let at = self.state.moves.push(change.clone());
        self.state.index.add_move(at, &change);
        self.changed(Change::LicenseMoved((&change).into()));
    }

    fn license_at(&self, id: &LicenseId) -> Result<u32, Outcome> {
        self.state.license_by_id(id).ok_or(Outcome::Declined(Decline::UnknownLicense))
    }

    fn slot_of_device(&self, device: &events::ids::DeviceId) -> Result<Slot, Outcome> {
        let slot = self.state.slot_of(device);
        slot.ok_or(Outcome::Declined(Decline::UnknownDevice))
    }
}

//! Cancellations, which end a license before its term is over.
//!
//! A token is valid offline until its lease ends. The next verdict therefore delivers a token that expires with the
//! license. If an older token may outlive the license, the device is told to delete it when the license ends.

use super::legacy;
use super::request::Request;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::ledger::HoldId;
use crate::state::license::{CodeStatus, LicenseChange, license_id};
use crate::state::subscription::{ChangeDetail, ends_before};
use crate::state::timers::Timer;
use crate::vocabulary::{CodeKind, DirectiveView, LicenseState};
use events::ids::{CodeBatchId, LicenseId};
use events::limits::{BATCH_EVENTS_MAX, CODES_PER_EVENT_MAX};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use events::vocabulary::{CodesIssued, LicenseConvertedToCode, OperationOrdered, SaleVoided};
use std::ops::Range;

/// The ordinals of an entry's recalls follow those of its events. Further recalls wait for the next entry.
const RECALL_ORDINALS: Range<u16> = BATCH_EVENTS_MAX as u16..2 * BATCH_EVENTS_MAX as u16;

impl WorkingState {
    /// The cancellation of a license, unless it was renewed since.
    pub(crate) fn cancellation(&self, at: u32) -> Option<&LicenseChange> {
        self.last_new_end(at).filter(|change| change.cancelled_from.is_some())
    }

    /// The end that the customer has paid for, which a cancellation does not change. Zero means no end time.
    pub(crate) fn paid_until(&self, at: u32) -> Timestamp {
        let Some(license) = self.licenses.existing(at) else { return Timestamp::ZERO };
        let former = self.cancellation(at).and_then(|cancellation| cancellation.cancelled_from);
        former.filter(|_| !self.is_repaid(at)).unwrap_or(license.expires)
    }

    /// Whether the customer was refunded for the time after the cancellation, and so has no claim to it.
    pub(crate) fn is_repaid(&self, at: u32) -> bool {
        self.licenses.get(at).is_some_and(|license| license.subscription.is_repaid)
            || self.cancellation(at).is_some_and(legacy::may_be_refund)
    }

    /// The latest time at which a token issued before the cancellation may be valid. An undo or a refund shortens a
    /// license in the same way.
    pub(crate) fn token_before_cancellation_ends(&self, at: u32) -> Option<Timestamp> {
        let (change, batch) = (self.last_new_end(at)?, self.batch_of(self.licenses.get(at)?)?);
        let shortened_from = || {
            let (before, end) = (change.before?, change.new_end()?);
            Some(before.expires).filter(|former| ends_before(end, *former))
        };
        let lease_ends = change.stamp.plus_millis(u64::from(batch.plan.lease_seconds) * 1_000);
        let term_ends =
            Some(change.cancelled_from.or_else(shortened_from)?).filter(|end| *end != Timestamp::ZERO);
        let grace_millis = u64::from(self.grace_seconds(&self.plan_of(self.licenses.get(at)?)?.name)) * 1_000;
        Some(term_ends.map_or(lease_ends, |end| end.plus_millis(grace_millis).min(lease_ends)))
    }

    /// The code that has the license's paid time, unless the license was renewed since.
    pub(crate) fn converted_to(&self, at: u32) -> Option<LicenseId> {
        self.licenses.get(at).filter(|license| license.subscription.is_repaid)?;
        let repays = |change: &&LicenseChange| {
            matches!(change.detail, ChangeDetail::ConvertedTo(_) | ChangeDetail::Refund)
        };
        self.changes_of(at).rfind(repays)?.detail.code().map(|code| license_id(&code))
    }

    fn last_new_end(&self, at: u32) -> Option<&LicenseChange> {
        self.changes_of(at).rfind(|change| change.new_end().is_some())
    }
}

impl Step<'_> {
    /// The projector checks the current state of each code, so a code that was redeemed a moment ago is included.
    pub(crate) fn sale_voided(&mut self, event: &SaleVoided) -> Outcome {
        if event.codes.len() > CODES_PER_EVENT_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        let codes: Option<Vec<_>> = event.codes.iter().map(|code| self.state.code_at(code)).collect();
        let Some(codes) = codes else { return Outcome::Declined(Decline::UnknownCode) };
        let mut outcome = Outcome::Duplicate;
        for (code, digest) in codes.into_iter().zip(&event.codes) {
            let edit = |at| self.state.edit(at, &event.by, &event.reason);
            let is_done = match self.state.codes.get(code).map(|code| code.status) {
                Some(CodeStatus::Used(at) | CodeStatus::Replaced(at)) => edit(at).is_some_and(|edit| {
                    let canceled = legacy::refund_as_cancellation(self, &edit);
                    canceled.unwrap_or_else(|| self.run_request(&edit, Request::Repay(None))).is_ok()
                }),
                Some(CodeStatus::ToppedUp(at)) => edit(at)
                    .is_some_and(|edit| self.run_request(&edit, Request::RefundTopUp(*digest)).is_ok()),
                Some(CodeStatus::Unused | CodeStatus::Void) | None => {
                    self.void(code, None, &event.reason) == Outcome::Accepted
                }
            };
            if is_done {
                outcome = Outcome::Accepted;
            }
        }
        outcome
    }

    pub(crate) fn license_converted(&mut self, event: &LicenseConvertedToCode) -> Outcome {
        self.edit_v1_license((&event.license, &event.by, &event.reason), |step, edit| {
            let (state, license, detail) =
                (&*step.state, edit.license, ChangeDetail::ConvertedTo(event.code));
            if state.code(&event.code).is_some() {
                let is_repeated =
                    license.has_ended() && state.changes_of(edit.at).any(|change| change.detail == detail);
                return Err(if is_repeated {
                    Outcome::Duplicate
                } else {
                    Outcome::Declined(Decline::CodeConflict)
                });
            }
            // Declined for a suspended license, because the new code would bypass the suspension.
            let blocks = |hold: &HoldId| hold.owner.is_some() && hold.name != HoldName::Pause;
            if license.is_withheld()
                || state.ledger(edit.at).open_holds(step.now).any(|hold| blocks(&hold.id))
            {
                return Err(Outcome::Declined(Decline::LicenseSuspended));
            }
            // A code has one plan.
            if !legacy::converts_mixed_plans(state) && state.changes_within_paid_time(edit.at, &license) {
                return Err(Outcome::Declined(Decline::NotApplicable));
            }
            let ledger = state.stored_ledger(edit.at).filter(|ledger| ledger.last_stated().is_some());
            let unused = ledger.map(|ledger| ledger.status(step.now).unused_millis);
            let term_seconds = match state.paid_until(edit.at) {
                Timestamp::ZERO => 0,
                paid => match unused
                    .unwrap_or(paid.millis_since(license.subscription.paused_until.max(step.now)))
                {
                    0 => return Err(Outcome::Declined(Decline::NoPaidTime)),
                    left => left.div_ceil(1_000),
                },
            };
            let (plan, batch) = state
                .plan_of(&license)
                .zip(state.batch_of(&license))
                .ok_or(Outcome::Declined(Decline::UnknownCode))?;
            let reference = state.references.get(license.code).unwrap_or_default().to_owned();
            let remainder = CodesIssued {
                batch: CodeBatchId::from_bytes(std::array::from_fn(|at| event.code.as_bytes()[at])),
                plan: Plan { term_seconds, ..plan.clone() },
                reseller: batch.reseller.clone(),
                codes: vec![event.code],
            };
            if let declined @ Outcome::Declined(_) = step.codes_issued(remainder, CodeKind::Remainder) {
                return Err(declined);
            }
            if let Some(code) = step.state.code_at(&event.code) {
                step.refer(code, &reference);
            }
            step.run_request(edit, Request::Repay(Some(event.code)))
        })
    }

    /// The term of a license is over.
    pub(crate) fn end_license(&mut self, at: u32) {
        self.set_license_state(at, LicenseState::Expired);
        if self.state.token_before_cancellation_ends(at).is_some_and(|ends| ends > self.now) {
            self.recalls.push(at);
        }
    }

    /// Withdraws the token recall, because the device gets a new token to replace that of its canceled license, and
    /// must not delete the new one.
    pub(crate) fn withdraw_recall(&mut self, handle: DeviceHandle) {
        let license = self.state.record(handle).license;
        let has_ended = self.state.license_at(handle).is_some_and(|license| license.has_ended());
        if has_ended && license.is_some_and(|at| self.state.token_before_cancellation_ends(at).is_some()) {
            self.withdraw(handle, |kind| kind == OperationKind::SuspendLicense);
        }
    }

    /// Runs after the entry's events, because a device accepts directives only in ascending order of ID.
    pub(crate) fn recall_tokens(&mut self) {
        let mut ordinals = RECALL_ORDINALS;
        for at in std::mem::take(&mut self.recalls) {
            let Some((handle, order)) = self.recall_of(at) else { continue };
            let Some(ordinal) = ordinals.next() else {
                self.state.timers.set(self.now, Timer::LicenseExpires, handle.slot());
                continue;
            };
            let id = DirectiveId { generation: self.state.generation, index: self.index, ordinal };
            let directive = DirectiveView { id, kind: order.kind, expires: order.expires };
            let operation = self.record_order(handle, directive, &order);
            self.direct(handle, operation, directive);
        }
    }

    /// Returns `None` if the license has since been renewed or replaced, or its token was already recalled.
    fn recall_of(&self, at: u32) -> Option<(DeviceHandle, OperationOrdered)> {
        let license = self.state.licenses.get(at)?;
        let handle = self.state.attached_handle(at)?;
        let record = self.state.record(handle);
        let (expires, LicenseChange { by, reason, .. }) = match license.state {
            LicenseState::Active => return None,
            LicenseState::Suspended => {
                let lease_millis = u64::from(self.state.batch_of(license)?.plan.lease_seconds) * 1_000;
                let suspension =
                    self.state.changes_of(at).next_back().filter(|last| last.index == self.index);
                (
                    self.now.plus_millis(lease_millis),
                    suspension.filter(|_| !legacy::suspends_without_recall(self.state))?,
                )
            }
            LicenseState::Expired => {
                (self.state.token_before_cancellation_ends(at)?, self.state.last_new_end(at)?)
            }
        };
        let kind = OperationKind::SuspendLicense;
        let cause = Cause::Operator { name: by.clone(), reason: reason.clone() };
        let is_open =
            record.directives.iter().any(|open| (open.view.kind, open.view.expires) == (kind, expires));
        let order = OperationOrdered { kind, device: record.factory.device, cause, expires };
        (!is_open).then_some((handle, order))
    }
}

//! Cancellations: a license ends before its term is over.
//!
//! A token is valid offline until its lease ends. So the next verdict brings one that ends with the license, and if an older
//! token may outlive the license, the device is told at that end to delete it.

use super::outcome::{Decline, Outcome};
use super::step::Step;
use super::working_state::WorkingState;
use crate::state::license::{CodeStatus, LicenseChange};
use crate::state::story::HistoryEvent;
use crate::state::timers::Timer;
use crate::vocabulary::{DirectiveView, LicenseMove, LicenseState};
use events::ids::{LicenseId, Slot};
use events::limits::{BATCH_EVENTS_MAX, CODES_PER_EVENT_MAX};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use events::vocabulary::{LicenseCancelled, OperationOrdered, SaleVoided};
use std::ops::Range;

/// The ordinals of an entry's recalls follow those of its events. Further recalls wait for the next entry.
const RECALL_ORDINALS: Range<u16> = BATCH_EVENTS_MAX as u16..2 * BATCH_EVENTS_MAX as u16;

impl WorkingState {
    /// The cancellation of a license, unless it was renewed since.
    pub(crate) fn cancellation(&self, at: u32) -> Option<&LicenseChange> {
        let moves = self.index.moves_of.get(&self.id_of_license(at)?)?;
        let mut moves = moves.iter().rev().filter_map(|&at| self.moves.get(at));
        let last_end = moves.find(|done| matches!(done.what, LicenseMove::Renewed { .. }))?;
        last_end.cancelled_from.map(|_| last_end)
    }

    /// Until when a token from before the cancellation may be valid.
    pub(crate) fn token_before_cancellation_ends(&self, at: u32) -> Option<Timestamp> {
        let (cancellation, batch) = (self.cancellation(at)?, self.batch_of(self.licenses.get(at)?)?);
        let lease_ends = cancellation.stamp.plus_millis(u64::from(batch.plan.lease_seconds) * 1_000);
        let term_ends = cancellation.cancelled_from.filter(|end| *end != Timestamp::ZERO);
        Some(term_ends.map_or(lease_ends, |end| end.min(lease_ends)))
    }
}

impl Step<'_> {
    pub(crate) fn license_cancelled(&mut self, event: &LicenseCancelled) -> Outcome {
        match self.state.license_by_id(&event.license) {
            Some(at) => self.cancel(at, event.ends.max(self.now), &event.by, &event.reason),
            None => Outcome::Declined(Decline::UnknownLicense),
        }
    }

    /// The fold looks at each code, so one that was redeemed a moment ago does not escape.
    pub(crate) fn sale_voided(&mut self, event: &SaleVoided) -> Outcome {
        if event.codes.len() > CODES_PER_EVENT_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        let codes: Option<Vec<_>> = event.codes.iter().map(|code| self.state.code_at(code)).collect();
        let Some(codes) = codes else { return Outcome::Declined(Decline::UnknownCode) };
        let mut outcome = Outcome::Duplicate;
        for code in codes {
            let done = match self.state.codes.get(code).map(|code| code.status) {
                Some(CodeStatus::Used(at) | CodeStatus::Replaced(at)) => {
                    self.cancel(at, self.now, &event.by, &event.reason)
                }
                Some(CodeStatus::Unused | CodeStatus::Void) | None => self.void(code),
            };
            if done == Outcome::Accepted {
                outcome = done;
            }
        }
        outcome
    }

    fn cancel(&mut self, at: u32, ends: Timestamp, by: &str, reason: &str) -> Outcome {
        let (Some(&license), Some(id)) = (self.state.licenses.get(at), self.state.id_of_license(at)) else {
            return Outcome::Declined(Decline::UnknownLicense);
        };
        let cancelled_from = self.state.cancellation(at).and_then(|earlier| earlier.cancelled_from);
        if license.has_ended() || cancelled_from.is_some() && license.expires == ends {
            return Outcome::Duplicate;
        }
        if license.expires != Timestamp::ZERO && license.expires < ends {
            return Outcome::Declined(Decline::EndsEarlier);
        }
        self.end_at(at, id, ends);
        let cancelled_from = cancelled_from.or(Some(license.expires));
        self.record_move(id, LicenseMove::Renewed { expires: ends }, cancelled_from, by, reason);
        match ends > self.now {
            true => self.state.timers.set(ends, Timer::LicenseExpires, license.slot),
            false => self.end_license(at),
        }
        Outcome::Accepted
    }

    fn end_at(&mut self, at: u32, id: LicenseId, ends: Timestamp) {
        let Some(license) = self.state.licenses.get_mut(at) else { return };
        license.expires = ends;
        let slot = license.slot;
        if let Some(row) = self.state.rows.get_mut(slot) {
            row.lease_due = Timestamp::ZERO;
        }
        self.add_history(slot, HistoryEvent::LicenseCancelled { license: id, ends });
    }

    /// The term of a license is over.
    pub(crate) fn end_license(&mut self, at: u32) {
        self.set_license_state(at, LicenseState::Expired);
        if self.state.token_before_cancellation_ends(at).is_some_and(|ends| ends > self.now) {
            self.recalls.push(at);
        }
    }

    /// The device gets a new token in place of that of its cancelled license, and must not delete the new one.
    pub(crate) fn withdraw_recall(&mut self, slot: Slot) {
        let license = self.state.records.get(slot).and_then(|record| record.license);
        let has_ended = self.state.license_at(slot).is_some_and(|license| license.has_ended());
        if has_ended && license.is_some_and(|at| self.state.cancellation(at).is_some()) {
            self.withdraw(slot, |kind| kind == OperationKind::SuspendLicense);
        }
    }

    /// Comes after the entry's events, since a device obeys only directives with ascending ids.
    pub(crate) fn recall_cancelled(&mut self) {
        let mut ordinals = RECALL_ORDINALS;
        for at in std::mem::take(&mut self.recalls) {
            let Some((slot, order)) = self.recall_of(at) else { continue };
            let Some(ordinal) = ordinals.next() else {
                self.state.timers.set(self.now, Timer::LicenseExpires, slot);
                continue;
            };
            let id = DirectiveId { generation: self.state.generation, index: self.index, ordinal };
            let directive = DirectiveView { id, kind: order.kind, expires: order.expires };
            let place = self.record_order(slot, directive, &order);
            self.direct(slot, place, directive);
        }
    }

    /// None if the license was renewed or replaced meanwhile, or its token is recalled already.
    fn recall_of(&self, at: u32) -> Option<(Slot, OperationOrdered)> {
        let license = self.state.licenses.get(at).filter(|license| license.has_ended())?;
        let record = self.state.records.get(license.slot).filter(|record| record.license == Some(at))?;
        let (kind, expires) = (OperationKind::SuspendLicense, self.state.token_before_cancellation_ends(at)?);
        let LicenseChange { by, reason, .. } = self.state.cancellation(at)?;
        let cause = Cause::Operator { name: by.clone(), reason: reason.clone() };
        let is_open =
            record.directives.iter().any(|open| (open.view.kind, open.view.expires) == (kind, expires));
        let order = OperationOrdered { kind, device: record.factory.device, cause, expires };
        (!is_open).then_some((license.slot, order))
    }
}

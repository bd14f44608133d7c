//! Turns every change of a license into a signal. The signals are completed at the end of the entry, so that a sale's
//! payment already has its device and its plan.

use super::legacy;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::licensing::trial::TRIAL_PLAN;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{Detail, LicenseChangeKind as Kind, Signal, SignalKind, minutes_between};
use crate::state::bulk_change::FEW;
use crate::state::ledger::Fact;
use crate::state::license::LicenseChange;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseOperation};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::CustomerKeySet;
use events::vocabulary::billing::HoldName;
use std::collections::BTreeSet;

/// A license without an end counts as this many days of service.
const LIFETIME_DAYS: u64 = 36_500;

impl Step<'_> {
    pub(crate) fn customer_key_set(&mut self, event: &CustomerKeySet) -> Outcome {
        if legacy::refuses_customer_key(self.state) {
            return Outcome::Declined(Decline::Unsupported);
        }
        if self.state.additions.customer_key.is_some() {
            return Outcome::Duplicate;
        }
        self.state.additions.customer_key = Some(event.key);
        Outcome::Accepted
    }

    /// For a change that is not reported as a [`LicenseChange`].
    pub(crate) fn signal_license(&mut self, at: u32, change: Kind) {
        if self.wants_license_signals() {
            self.queue_license_signal(
                at,
                Signal::new(SignalKind::LicenseChanged).with(Detail::License(change)),
            );
        }
    }

    pub(crate) fn signal_license_change(&mut self, edit: &LicenseEdit<'_>, change: &LicenseChange) {
        let Some(mut kind) = kind_of(change).filter(|_| self.wants_license_signals()) else { return };
        let mut signal = Signal::new(SignalKind::LicenseChanged);
        signal.hold = match (change.what, &change.detail) {
            (_, ChangeDetail::Pause { .. } | ChangeDetail::PauseEnd) => Some(HoldName::Pause),
            (LicenseMove::Suspended | LicenseMove::Resumed, _) => Some(HoldName::Suspension),
            _ => None,
        };
        let ledger = self.state.stored_ledger(edit.at).unwrap_or_default();
        match (kind, ledger.entries.last().filter(|entry| entry.index == self.index).map(|entry| &entry.fact))
        {
            (Kind::Paid, Some(Fact::Credit { .. })) => kind = Kind::Credited,
            (Kind::Paid, Some(Fact::Period { terms, .. })) if terms.is_goodwill => kind = Kind::Goodwill,
            (Kind::HoldPlaced | Kind::HoldLifted, Some(Fact::Hold { id, .. } | Fact::Lift { id })) => {
                signal.hold.get_or_insert(id.name);
            }
            (Kind::Refunded, _) if change.detail == ChangeDetail::Refund => {
                signal.minutes = Some(minutes_between(edit.license.created_at, self.now));
            }
            (Kind::Refunded, Some(Fact::Refund { reference })) => {
                let payment =
                    ledger.entries.iter().find(|entry| entry.fact.payment_reference() == Some(reference));
                signal.minutes = payment.map(|payment| minutes_between(payment.recorded, self.now));
            }
            _ => {}
        }
        let left = |end: Timestamp| {
            if end == Timestamp::ZERO { LIFETIME_DAYS * DAY_MILLIS } else { end.millis_since(self.now) }
        };
        let shift = change.new_end().map(|end| left(end).abs_diff(left(edit.license.expires)));
        signal.days = shift
            .map(|millis| (millis.saturating_add(DAY_MILLIS / 2) / DAY_MILLIS).min(LIFETIME_DAYS) as u32);
        self.queue_license_signal(edit.at, signal.with(Detail::License(kind)));
    }

    /// Turns the payment among the signals after the first `earlier` into an import.
    pub(crate) fn signal_payment_as_import(&mut self, earlier: usize) {
        if legacy::signals_imports_as_payments(self.state) {
            return;
        }
        for (_, signal) in self.license_signals.iter_mut().skip(earlier) {
            if signal.detail == Some(Detail::License(Kind::Paid)) {
                signal.detail = Some(Detail::License(Kind::Imported));
            }
        }
    }

    /// An import that is too small for the list of bulk changes counts as one payment, its longest. Otherwise staff could
    /// give licenses away unseen, a few lines at a time.
    fn count_small_import(&mut self) {
        let imported = self.license_signals.iter_mut();
        let imported =
            Vec::from_iter(imported.filter(|(_, it)| it.detail == Some(Detail::License(Kind::Imported))));
        let is_small = BTreeSet::from_iter(imported.iter().map(|(at, _)| *at)).len() <= FEW as usize;
        if let Some((_, longest)) = imported.into_iter().max_by_key(|(_, it)| it.days).filter(|_| is_small) {
            longest.detail = Some(Detail::License(Kind::Paid));
        }
    }

    pub(crate) fn complete_license_signals(&mut self) {
        self.count_small_import();
        for (at, mut signal) in std::mem::take(&mut self.license_signals) {
            signal.device = signal
                .device
                .or_else(|| self.state.attached_handle(at).map(|handle| self.state.device_at(handle)));
            self.state.fill_from_sale(at, &mut signal);
            self.state.fill_from_license(at, &mut signal);
            if self.state.has_only_trials(at) {
                signal.plan = Some(TRIAL_PLAN.to_owned());
            }
            self.signal(signal);
        }
    }

    /// A back-test gets these signals from its notes.
    fn wants_license_signals(&self) -> bool {
        self.state.trial.is_none() && self.state.listens_to(SignalKind::LicenseChanged)
    }

    fn queue_license_signal(&mut self, at: u32, signal: Signal) {
        // One undo may report several changes.
        let is_same_undo = |(other, last): &(u32, Signal)| *other == at && last.detail == signal.detail;
        if signal.detail == Some(Detail::License(Kind::Undone))
            && self.license_signals.iter().rev().take(2).any(is_same_undo)
        {
            return;
        }
        let device = self.state.attached_handle(at).map(|handle| self.state.device_at(handle));
        self.license_signals.push((at, self.attributed(Signal { device, ..signal })));
    }
}

/// `None` for a change that only follows from one that has been signalled.
fn kind_of(change: &LicenseChange) -> Option<Kind> {
    Some(match (&change.detail, change.what) {
        _ if change.undoes.is_some() => Kind::Undone,
        (ChangeDetail::Ledger(operation), _) => match operation {
            LicenseOperation::Paid => Kind::Paid,
            LicenseOperation::ToppedUp => Kind::ToppedUp,
            LicenseOperation::PaymentRefunded => Kind::Refunded,
            LicenseOperation::HoldPlaced => Kind::HoldPlaced,
            LicenseOperation::HoldLifted => Kind::HoldLifted,
            LicenseOperation::Cancelled => Kind::Cancelled,
            LicenseOperation::CancellationWithdrawn => Kind::CancellationWithdrawn,
            LicenseOperation::Detached => Kind::Detached,
            _ => return None,
        },
        (ChangeDetail::PauseShift, _) => return None,
        (ChangeDetail::Plan { .. }, _) => Kind::PlanChanged,
        (ChangeDetail::TopUp(_), _) => Kind::ToppedUp,
        (ChangeDetail::TopUpRefund(_) | ChangeDetail::Refund, _) => Kind::Refunded,
        (ChangeDetail::ConvertedTo(_), _) => Kind::ConvertedToCode,
        (ChangeDetail::Pause { .. }, _) | (ChangeDetail::None, LicenseMove::Suspended) => Kind::HoldPlaced,
        (ChangeDetail::PauseEnd, _) | (ChangeDetail::None, LicenseMove::Resumed) => Kind::HoldLifted,
        (ChangeDetail::None, LicenseMove::Transferred { .. }) => Kind::Moved,
        (ChangeDetail::None, LicenseMove::Reissued { .. }) => Kind::CodeIssued,
        (ChangeDetail::None, LicenseMove::Renewed { .. }) if change.cancelled_from.is_some() => {
            Kind::Cancelled
        }
        (ChangeDetail::None, LicenseMove::Renewed { .. }) => Kind::Renewed,
    })
}

//! Merges old entries into one balance, so that a ledger stays small. The status does not change.

use super::{Entry, Fact, Ledger, Origin, Period};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::End;
use projector_ledger::BRIDGED_MILLIS;
use std::collections::BTreeSet;

/// Entries are kept for more than 13 months after they were recorded, and after their time has ended.
const KEPT_MILLIS: u64 = 400 * DAY_MILLIS;
/// About ten years of monthly invoices.
const UNMERGED_ENTRIES_MAX: usize = 128;

/// What a merge keeps because plans and grace periods depend on it.
pub(super) struct Retained {
    /// The start of the periods whose plan later time continues.
    pub plan_starts: Option<Timestamp>,
    /// The position from which ended pauses stay.
    pub first_pause: Option<usize>,
    pub has_saved_time: bool,
    /// If empty, the credit gets one entry without a plan.
    pub credit: Vec<(u64, Option<String>)>,
}

impl Ledger {
    /// The time up to which a merge replaces entries. `None` if there are too few of them.
    pub(crate) fn merge_horizon(&self, now: Timestamp) -> Option<Timestamp> {
        let horizon = Timestamp::from_millis(now.as_millis().saturating_sub(KEPT_MILLIS));
        self.entries.iter().take_while(|entry| entry.recorded <= horizon).nth(1).map(|_| horizon)
    }

    /// Whether it is merged even if that loses details of its plans.
    pub(crate) fn is_long(&self) -> bool {
        self.entries.len() >= UNMERGED_ENTRIES_MAX
    }

    /// A recent `EndSet` or `Repaid` can still be undone, so the balance must not depend on it.
    pub(crate) fn merge_basis(&self, horizon: Timestamp) -> Ledger {
        let counts = |entry: &&Entry| entry.recorded <= horizon || !entry.fact.replaces_payments();
        self.with_entries(self.entries.iter().filter(counts).cloned())
    }

    /// `credit` is what waits at the horizon, oldest first, with the name of its plan.
    pub(crate) fn merge_old_entries(&mut self, horizon: Timestamp, credit: Vec<(u64, Option<String>)>) {
        let is_paid = |it: &Period<'_>| !it.is_refunded && !it.terms.is_goodwill && it.starts <= horizon;
        let named = self.periods().filter(|it| is_paid(it) && self.entries[it.position].plan().is_some());
        let plan_starts = named.map(|it| it.starts).max();
        self.merge(horizon, Retained { plan_starts, first_pause: None, has_saved_time: true, credit });
    }

    pub(super) fn merge(&mut self, horizon: Timestamp, retained: Retained) {
        let Retained { plan_starts, first_pause, has_saved_time, mut credit } = retained;
        let old = self.entries.iter().take_while(|entry| entry.recorded <= horizon).count();
        let basis = self.merge_basis(horizon);
        let coverage = basis.coverage(horizon.as_millis());

        let open_holds: BTreeSet<_> = self.open_holds(horizon).map(|hold| hold.position).collect();
        let last_cancellation =
            self.entries.iter().take(old).rposition(|entry| entry.fact.sets_cancellation());
        let is_needed = |position: usize, entry: &Entry| match entry.fact {
            Fact::Period { starts, until, .. } => !has_ended(until, horizon) || Some(starts) == plan_starts,
            Fact::HoldShortened { until, .. }
            | Fact::Renewal { paid_until: until }
            | Fact::Interruption { until, .. } => until > horizon,
            Fact::Kept { until, .. } => until > End::At(horizon),
            Fact::EndSet { .. } | Fact::Repaid { .. } => position == basis.first_effective(),
            Fact::Hold { .. } => open_holds.contains(&position),
            Fact::Cancellation { ends } => ends.is_some() && Some(position) == last_cancellation,
            Fact::CancellationAtPeriodEnd => Some(position) == last_cancellation,
            Fact::Refund { .. } => true,
            Fact::Credit { .. }
            | Fact::Balance { .. }
            | Fact::SavedTime { .. }
            | Fact::Lift { .. }
            | Fact::RenewalShortened { .. } => false,
        };
        let mut kept = Vec::new();
        for (position, entry) in self.entries.drain(..old).enumerate() {
            if is_needed(position, &entry) {
                kept.push(entry);
            } else if (entry.fact.is_about_pause() || matches!(entry.fact, Fact::Renewal { .. }))
                && first_pause.is_some_and(|first| first <= position)
            {
                // Like every merged entry, it can no longer be undone.
                kept.push(Entry { origin: Origin::Derived, ..entry });
            }
        }
        let payments = kept.iter().chain(&self.entries).filter_map(|entry| entry.fact.payment_reference());
        let payments: BTreeSet<_> = payments.map(str::to_owned).collect();
        kept.retain(|entry| {
            entry.fact.refund_reference().is_none_or(|reference| payments.contains(reference))
        });

        let paid_until = coverage.stretches.last().map(|stretch| Timestamp::from_millis(stretch.end));
        let derived = |fact| Entry::new(0, horizon, Origin::Derived, fact);
        if credit.is_empty() {
            credit.push((coverage.credit_millis, None));
        }
        for (credit_millis, assumed_plan) in credit {
            kept.push(Entry { assumed_plan, ..derived(Fact::Balance { credit_millis, paid_until }) });
        }
        if has_saved_time && coverage.credit_millis > 0 {
            let millis = basis.recurring().coverage(horizon.as_millis()).credit_millis;
            kept.extend((millis > 0).then(|| derived(Fact::SavedTime { millis })));
        }
        self.entries.splice(..0, kept);
    }
}

pub(super) fn has_ended(until: End, horizon: Timestamp) -> bool {
    until.time().is_some_and(|end| end.plus_millis(BRIDGED_MILLIS) < horizon)
}

#[cfg(test)]
mod tests;

//! Merges old entries into one balance, so that a ledger stays small. The status does not change.

use super::status::BRIDGED_MILLIS;
use super::{Entry, Fact, Ledger, Origin};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{End, HoldName};
use std::collections::BTreeSet;

/// Entries are kept for more than 13 months after they were recorded, and after their time has ended.
const KEPT_MILLIS: u64 = 400 * DAY_MILLIS;
/// About ten years of monthly invoices.
const UNMERGED_ENTRIES_MAX: usize = 128;

impl Ledger {
    /// Whether a merge should wait, because it keeps only the plan at its horizon. An earlier plan can still apply to paused
    /// time, also if only a later payment names a plan, or return when a period inside a longer one ends.
    pub(crate) fn needs_old_entries(&self) -> bool {
        let has_nested_plan = || {
            let named = Vec::from_iter(self.periods().filter(|it| it.terms.plan.is_some()));
            let mut unnamed = self.periods().filter(|it| it.terms.plan.is_none());
            unnamed.any(|outer| {
                named.iter().any(|it| End::At(outer.starts) < it.until && it.until < outer.until)
            })
        };
        self.entries.len() < UNMERGED_ENTRIES_MAX && (self.has_pauses() || has_nested_plan())
    }

    pub(crate) fn merge_old_entries(&mut self, now: Timestamp) {
        self.merge(now, true);
    }

    /// Grace periods and plans depend on the time that past pauses have saved.
    pub(super) fn merge(&mut self, now: Timestamp, keeps_saved_time: bool) {
        let horizon = Timestamp::from_millis(now.as_millis().saturating_sub(KEPT_MILLIS));
        let old = self.entries.iter().take_while(|entry| entry.recorded <= horizon).count();
        if old < 2 {
            return;
        }
        // A recent `EndSet` or `Repaid` can still be undone, so the balance must not depend on it.
        let mut basis = self.clone();
        basis.entries.retain(|entry| entry.recorded <= horizon || !entry.fact.replaces_payments());
        let coverage = basis.coverage(horizon.as_millis());

        let open_holds: BTreeSet<_> = self.open_holds(horizon).map(|hold| hold.position).collect();
        let last_cancellation =
            self.entries.iter().take(old).rposition(|entry| entry.fact.sets_cancellation());
        // Credit and renewals keep the plan of an old period for as long as they last.
        let plan_starts = self.latest_period(horizon, 0, |_| 1).map(|period| period.starts);
        let is_needed = |position: usize, entry: &Entry| match entry.fact {
            Fact::Period { starts, until, .. } => !has_ended(until, horizon) || Some(starts) == plan_starts,
            Fact::HoldShortened { until, .. } | Fact::Renewal { paid_until: until } => until > horizon,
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
        let first_pause = self.first_awaited_pause(horizon).filter(|_| keeps_saved_time);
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
        let derived = |fact| Entry { index: 0, recorded: horizon, origin: Origin::Derived, fact };
        kept.push(derived(Fact::Balance { credit_millis: coverage.credit_millis, paid_until }));
        if keeps_saved_time && coverage.credit_millis > 0 {
            let millis = basis.recurring().coverage(horizon.as_millis()).credit_millis;
            kept.extend((millis > 0).then(|| derived(Fact::SavedTime { millis })));
        }
        self.entries.splice(..0, kept);
    }

    /// The position of the first pause in a period that is not merged yet. A smaller plan waits for the time that it saved.
    fn first_awaited_pause(&self, horizon: Timestamp) -> Option<usize> {
        let unfinished = self.periods().filter(|it| it.until != End::Never && !has_ended(it.until, horizon));
        let from = unfinished.map(|it| End::At(it.starts)).min()?;
        let mut pauses = self.holds().into_iter().filter(|hold| hold.id.name == HoldName::Pause);
        pauses.find(|pause| pause.until > from).map(|pause| pause.position)
    }
}

fn has_ended(until: End, horizon: Timestamp) -> bool {
    until.time().is_some_and(|end| end.plus_millis(BRIDGED_MILLIS) < horizon)
}

#[cfg(test)]
mod tests;

//! Merges old entries into one balance, so that a ledger stays small. The status does not change.

use super::status::BRIDGED_MILLIS;
use super::{Entry, Fact, Ledger, Origin};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::End;
use std::collections::BTreeSet;

/// Entries are kept for more than 13 months after they were recorded, and after their time has ended.
const KEPT_MILLIS: u64 = 400 * DAY_MILLIS;

impl Ledger {
    pub(crate) fn merge_old_entries(&mut self, now: Timestamp) {
        let horizon = Timestamp::from_millis(now.as_millis().saturating_sub(KEPT_MILLIS));
        let old = self.entries.iter().take_while(|entry| entry.recorded <= horizon).count();
        if old < 2 {
            return;
        }
        // A recent `EndSet` can still be undone, so the balance must not depend on it.
        let mut basis = self.clone();
        basis.entries.retain(|entry| entry.recorded <= horizon || !matches!(entry.fact, Fact::EndSet { .. }));
        let coverage = basis.coverage(horizon.as_millis());

        let open_holds: BTreeSet<_> = self.open_holds(horizon).map(|hold| hold.position).collect();
        let last_cancellation =
            self.entries.iter().take(old).rposition(|entry| entry.fact.sets_cancellation());
        let has_ended =
            |until: End| until.time().is_some_and(|end| end.plus_millis(BRIDGED_MILLIS) < horizon);
        // Credit and renewals keep the plan of an old period for as long as they last.
        let plan_starts = self.deciding_period(horizon, 0, |_| 1).map(|period| period.starts);
        let is_needed = |(position, entry): &(usize, Entry)| match entry.fact {
            Fact::Period { starts, until, .. } => !has_ended(until) || Some(starts) == plan_starts,
            Fact::HoldShortened { until, .. } => until > horizon,
            Fact::EndSet { .. } => *position == basis.first_effective(),
            Fact::Hold { .. } => open_holds.contains(position),
            Fact::Cancellation { ends } => ends.is_some() && Some(*position) == last_cancellation,
            Fact::CancellationAtPeriodEnd => Some(*position) == last_cancellation,
            Fact::Refund { .. } => true,
            Fact::Credit { .. } | Fact::Balance { .. } | Fact::Lift { .. } => false,
        };
        let mut kept: Vec<_> =
            self.entries.drain(..old).enumerate().filter(is_needed).map(|(_, it)| it).collect();
        let payments = kept.iter().chain(&self.entries).filter_map(|entry| entry.fact.payment_reference());
        let payments: BTreeSet<_> = payments.map(str::to_owned).collect();
        kept.retain(|entry| {
            entry.fact.refund_reference().is_none_or(|reference| payments.contains(reference))
        });

        let paid_until = coverage.stretches.last().map(|stretch| Timestamp::from_millis(stretch.end));
        let fact = Fact::Balance { credit_millis: coverage.credit_millis, paid_until };
        kept.push(Entry { index: 0, recorded: horizon, origin: Origin::Derived, fact });
        self.entries.splice(..0, kept);
    }
}

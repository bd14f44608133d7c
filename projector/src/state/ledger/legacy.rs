//! How earlier feature levels merged entries and delayed a smaller plan. The results must never change.

use super::Ledger;
use super::periods::Period;
use events::time::Timestamp;

impl Ledger {
    /// Before feature level 14, neither grace periods nor plans depended on past pauses.
    pub(crate) fn legacy_merge_old_entries(&mut self, now: Timestamp) {
        self.merge(now, false);
    }

    /// Before feature level 15, a smaller plan waited only for the time that pauses had saved of the period before it.
    /// Returns the period whose plan applies.
    pub(crate) fn legacy_deciding_period(
        &self,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Option<Period<'_>> {
        let latest = self.latest_period(now, sold, &rank)?;
        if now >= self.after_saved_time(latest.starts) {
            return Some(latest);
        }
        let earlier = self.latest_period(
            Timestamp::from_millis(latest.starts.as_millis().saturating_sub(1)),
            sold,
            &rank,
        );
        let size =
            |period: Option<Period<'_>>| period.and_then(|it| it.terms.plan.as_deref()).map_or(sold, &rank);
        if size(earlier) > size(Some(latest)) { earlier } else { Some(latest) }
    }
}

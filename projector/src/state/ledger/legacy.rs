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

    /// When the time that was paused in the period before `starts` is used up, if it is used from `starts` on.
    pub(super) fn after_saved_time(&self, starts: Timestamp) -> Timestamp {
        let pauses = self.pauses();
        let before = pauses.first().and_then(|_| {
            let paid = self.periods().filter(|it| !it.is_refunded && !it.terms.is_goodwill);
            paid.map(|it| it.starts).filter(|it| *it < starts).max()
        });
        let mut end = starts.as_millis();
        for pause in pauses {
            let from = pause.start.max(before.unwrap_or(starts).as_millis());
            if from < end {
                end = end.saturating_add(pause.end.saturating_sub(from));
            }
        }
        Timestamp::from_millis(end)
    }
}

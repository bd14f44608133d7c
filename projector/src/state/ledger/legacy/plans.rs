//! Before feature level 16, the plan was inferred from the periods, and plans were ranked by their size.

use crate::state::ledger::{Ledger, Period, is_import};
use events::time::Timestamp;
use events::vocabulary::billing::End;

impl Period<'_> {
    fn affects_plan(&self) -> bool {
        !self.is_refunded && (!self.terms.is_goodwill || self.terms.is_trial())
    }
}

impl Ledger {
    /// Of the periods that cover the present and name a plan, the one that started last. Time
    /// without such a period continues the plan before it. `rank` orders the plans of periods that start together.
    /// `None` means the plan of the sale, whose rank is `sold`. A first import names that plan, and ties with all earlier periods,
    /// because the age of its export is unknown.
    pub(crate) fn latest_period(
        &self,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Option<Period<'_>> {
        self.latest_period_before(self.entries.len(), now, sold, rank)
    }

    /// Considers only the periods that were recorded before this position.
    fn latest_period_before(
        &self,
        position: usize,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Option<Period<'_>> {
        self.periods().find(|it| it.terms.plan.is_some())?;
        let mut begun =
            Vec::from_iter(self.periods().filter(|it| it.position < position && it.affects_plan()));
        let mut before = now.plus_millis(1);
        loop {
            begun.retain(|it| it.starts < before);
            let covered_until = begun.iter().map(|it| it.until).max()?.min(End::At(before));
            let covering = begun.iter().filter(|it| it.until >= covered_until);
            let named = covering.clone().filter_map(|it| Some((it, it.terms.plan.as_deref()?)));
            let latest = named.max_by_key(|(it, plan)| (it.starts, rank(plan), *plan));
            let import = covering.clone().find(|it| self.is_first_import(it));
            match (latest, import) {
                (Some((period, plan)), Some(import))
                    if period.starts < import.starts && rank(plan) < sold =>
                {
                    return None;
                }
                (None, Some(_)) if covering.clone().count() == 1 => return None,
                (Some((period, _)), _) => return Some(*period),
                (None, _) => {}
            }
            before = covering.map(|it| it.starts).max()?;
        }
    }

    /// If several periods cover the present and none names a plan, the plan that each continues, as in [`Ledger::latest_period`].
    /// Goodwill continues the plan that it had before those periods were recorded.
    pub(crate) fn continued_periods(
        &self,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Vec<Option<Period<'_>>> {
        let covering =
            self.periods().filter(|it| !it.is_refunded && it.starts <= now && End::At(now) < it.until);
        let (covering, goodwill): (Vec<_>, Vec<_>) = covering.partition(Period::affects_plan);
        let first = covering.first().map(|it| it.position);
        let after_goodwill = first.filter(|first| goodwill.iter().any(|it| it.position < *first));
        if covering.len() < 2 && after_goodwill.is_none() || covering.iter().any(|it| it.terms.plan.is_some())
        {
            return Vec::new();
        }
        let continued = |it: &Period<'_>| {
            let before = Timestamp::from_millis(it.starts.as_millis().saturating_sub(1));
            self.latest_period(before, sold, &rank).filter(|_| !self.is_first_import(it))
        };
        let of_goodwill = after_goodwill.and_then(|end| self.latest_period_before(end, now, sold, &rank));
        covering.iter().map(continued).chain(of_goodwill.map(Some)).collect()
    }

    fn is_first_import(&self, period: &Period<'_>) -> bool {
        period.position == 0 && self.entries[0].fact.payment_reference().is_some_and(is_import)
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

    /// The next time at which another period may decide the plan.
    pub(crate) fn next_plan_change(&self, now: Timestamp) -> Option<Timestamp> {
        self.periods().find(|it| it.terms.plan.is_some())?;
        let begun = self
            .periods()
            .filter(|it| it.terms.plan.is_some() && !it.is_refunded && it.starts <= now)
            .map(|it| it.starts)
            .max();
        self.periods()
            .flat_map(|it| [Some(it.starts), it.until.time()])
            .flatten()
            .chain(begun.map(|starts| self.after_saved_time(starts)))
            .filter(|it| *it > now)
            .min()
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

//! How entries were merged before feature level 16.

use crate::state::ledger::Ledger;
use crate::state::ledger::merge::{Retained, has_ended};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};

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
        !self.is_long() && (self.has_pauses() || has_nested_plan())
    }

    /// From feature level 14, grace periods and plans depended on the time that past pauses had saved.
    pub(crate) fn legacy_merge(&mut self, now: Timestamp, has_saved_time: bool) {
        let Some(horizon) = self.merge_horizon(now) else { return };
        let plan_starts = self.latest_period(horizon, 0, |_| 1).map(|period| period.starts);
        let first_pause = self.first_awaited_pause(horizon).filter(|_| has_saved_time);
        self.merge(horizon, Retained { plan_starts, first_pause, has_saved_time, credit: Vec::new() });
    }

    /// The position of the first pause in a period that is not merged yet. A smaller plan waits for the time that it saved.
    fn first_awaited_pause(&self, horizon: Timestamp) -> Option<usize> {
        let unfinished = self.periods().filter(|it| it.until != End::Never && !has_ended(it.until, horizon));
        let from = unfinished.map(|it| End::At(it.starts)).min()?;
        let mut pauses = self.holds().into_iter().filter(|hold| hold.id.name == HoldName::Pause);
        pauses.find(|pause| pause.until > from).map(|pause| pause.position)
    }
}

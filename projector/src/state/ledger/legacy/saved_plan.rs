//! At feature level 15, a period with a smaller plan waited until paused time had been made up for.

use super::walk::Span;
use crate::state::ledger::{Fact, Ledger, Period};
use events::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// The period that names a plan, or `None` for the plan that was sold or chosen, and the number of its entitlements.
pub(crate) type RankedPlan<'a> = (Option<Period<'a>>, usize);

#[derive(Clone, Copy)]
pub(crate) struct SavedPlan<'a> {
    pub period: Option<Period<'a>>,
    pub millis: u64,
}

impl Ledger {
    /// The largest plan that has paused time left, if it is larger than the one that `named` gives for `now`.
    pub(crate) fn saved_plan<'a>(
        &self,
        now: Timestamp,
        named: impl Fn(Timestamp) -> RankedPlan<'a>,
    ) -> Option<SavedPlan<'a>> {
        if !self.has_pauses() || self.periods().all(|it| it.terms.plan.is_none()) {
            return None;
        }
        let mut by_rank = BTreeMap::new();
        for entry in &self.entries {
            if let Fact::SavedTime { millis } = entry.fact {
                let (period, rank) = named(entry.recorded);
                by_rank.insert(rank, SavedPlan { period, millis });
            }
        }
        let edges = self.periods().flat_map(|it| [Some(it.starts), it.until.time()]).flatten();
        let edges = BTreeSet::from_iter(edges.map(Timestamp::as_millis));
        // A renewal includes paused time in its date, but does not change the plan of that time.
        let mut unrenewed = self.clone();
        let mut follows_pause = false;
        unrenewed.entries.retain(|entry| {
            follows_pause |= entry.fact.is_about_pause();
            !(follows_pause && matches!(entry.fact, Fact::Renewal { .. }))
        });
        unrenewed.walk(now.as_millis(), &mut |Span { time, is_paused, credit_millis }| {
            if time.is_empty() || by_rank.is_empty() && !is_paused {
                return;
            }
            let mut from = time.start;
            for &to in edges.range(time.clone()).chain([&time.end]) {
                let (period, rank) = named(Timestamp::from_millis(from));
                let mut length = to - std::mem::replace(&mut from, to);
                if is_paused {
                    by_rank.entry(rank).or_insert(SavedPlan { period, millis: 0 }).millis += length;
                    continue;
                }
                for (_, saved) in by_rank.range_mut(rank + 1..).rev() {
                    let used = length.min(saved.millis);
                    saved.millis -= used;
                    length -= used;
                }
            }
            by_rank.values_mut().for_each(|saved| saved.millis = saved.millis.min(credit_millis));
            by_rank.retain(|_, saved| saved.millis > 0);
        });
        by_rank.range(named(now).1 + 1..).next_back().map(|(_, saved)| *saved)
    }
}

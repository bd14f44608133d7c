//! What was bought and asked, and what each day was like. Times are the numbers of days.

use super::writes::{Days, Plan};
use std::collections::BTreeSet;
use std::ops::Range;

pub struct Books {
    pub sold: Plan,
    pub grace: Days,
    pub grants: Vec<Grant>,
    /// Every plan change that was ever accepted.
    pub changes: Vec<Change>,
    pub terms: Terms,
    /// Days that an undo has recalculated.
    pub recalculated: Days,
    /// By their number.
    pub days: Vec<Day>,
}

pub struct Grant {
    pub reference: String,
    pub plan: Option<Plan>,
    pub recorded: u64,
    /// Empty for credit.
    pub period: Range<u64>,
    pub credit: Days,
    /// A trial or goodwill.
    pub is_gift: bool,
    /// The day of its refund or undo.
    pub removed: Option<u64>,
}

#[derive(Clone, Copy)]
pub struct Change {
    pub plan: Plan,
    pub requested: u64,
    pub starts: u64,
    /// A pause may have postponed it.
    pub may_move: bool,
}

/// What an undo restores, from its day on.
#[derive(Clone, Default)]
pub struct Terms {
    /// Each with whether it has a reference.
    pub pauses: Vec<(Range<u64>, bool)>,
    pub is_held: bool,
    pub cancels_at: Option<u64>,
    /// A pause may have postponed the cancellation.
    pub cancellation_may_move: bool,
    /// The last plan change, unless a later request names a plan or recalculates.
    pub promise: Option<Change>,
}

#[derive(Clone, Debug, Default)]
pub struct Day {
    /// The plans whose entitlement the license had. `None` if it did not play.
    pub served: Option<BTreeSet<Plan>>,
    pub is_held: bool,
    pub is_canceled: bool,
}

impl Grant {
    pub fn is_paid_period_on(&self, day: u64) -> bool {
        !self.is_gift && self.period.contains(&day)
    }

    /// The days of its credit that can have been used.
    pub fn usable_credit(&self) -> Days {
        self.removed.map_or(self.credit, |day| self.credit.min(day - self.recorded))
    }
}

impl Books {
    pub fn today(&self) -> u64 {
        self.days.len() as u64
    }

    /// Those that were neither refunded nor undone.
    pub fn live_grants(&self) -> impl Iterator<Item = &Grant> + Clone {
        self.grants.iter().filter(|grant| grant.removed.is_none())
    }

    /// On how many days the license had this plan's entitlement, or played at all.
    pub fn delivered(&self, plan: Option<Plan>) -> Days {
        let served = self.days.iter().flat_map(|day| &day.served);
        served.filter(|plans| plan.is_none_or(|plan| plans.contains(&plan))).count() as Days
    }
}

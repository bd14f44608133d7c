//! The input of a timeline.

use crate::timeline::Timeline;
use crate::walk::{Credit, Walk};
use std::ops::Range;

/// What was bought and given for one license, without all that was refunded or undone.
#[derive(Clone, Debug)]
pub struct Account<P> {
    /// The plan that the license was sold with.
    pub plan: P,
    /// The timeline starts here. Earlier periods only pass their plan on, and earlier credit is what was left.
    pub opens: u64,
    /// Credit that arrives at the same time runs in this order.
    pub grants: Vec<Grant<P>>,
    /// In the order in which they start.
    pub changes: Vec<PlanChange<P>>,
    /// Paid time is saved during these.
    pub pauses: Vec<Range<u64>>,
    /// Credit does not run during these.
    pub cancellations: Vec<Range<u64>>,
    /// The credit that is left at each of these times is dropped, because a period includes it.
    pub write_offs: Vec<u64>,
}

#[derive(Clone, Debug)]
pub struct Grant<P> {
    pub plan: Option<P>,
    pub kind: GrantKind,
    pub time: GrantTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantKind {
    Paid,
    Trial,
    Goodwill,
    /// A period that adds its plan to whatever the license has, and gives no time.
    AddOn,
}

#[derive(Clone, Debug)]
pub enum GrantTime {
    Period(Range<u64>),
    Credit { from: u64, millis: u64 },
}

#[derive(Clone, Debug)]
pub struct PlanChange<P> {
    /// Credit that names a plan and arrives later keeps that plan.
    pub requested: u64,
    pub starts: u64,
    pub plan: P,
}

impl<P: Clone + Ord> Account<P> {
    #[must_use]
    pub fn new(plan: P) -> Self {
        Account {
            plan,
            opens: 0,
            grants: Vec::new(),
            changes: Vec::new(),
            pauses: Vec::new(),
            cancellations: Vec::new(),
            write_offs: Vec::new(),
        }
    }

    #[must_use]
    pub fn timeline(&self) -> Timeline<P> {
        Timeline::new(Walk::through(self, crate::NEVER).segments)
    }

    /// The credit that is waiting at a time, oldest first.
    #[must_use]
    pub fn credit_at(&self, time: u64) -> Vec<Credit<P>> {
        Walk::through(self, time).credit.into()
    }
}

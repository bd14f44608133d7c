//! How earlier feature levels read a ledger. The results must never change.

mod merge;
mod plans;
mod saved_plan;
mod walk;

pub(crate) use saved_plan::RankedPlan;

use super::Ledger;
use crate::features;
use crate::state::State;
use crate::state::level::VERSION;

/// The feature level by whose rules a ledger is read. It is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LedgerLevel(u16);

impl Default for LedgerLevel {
    fn default() -> Self {
        LedgerLevel(VERSION)
    }
}

impl LedgerLevel {
    pub(crate) const BEFORE_TIMELINE: Self = LedgerLevel(features::TIMELINE - 1);

    pub(crate) fn of_state(state: &State) -> Self {
        LedgerLevel(state.level_in_force())
    }

    fn has_level(self, level: u16) -> bool {
        level <= self.0
    }
}

impl Ledger {
    /// Before feature level 16, paid time had no plans of its own.
    pub(crate) fn lacks_timeline(&self) -> bool {
        !self.level.has_level(features::TIMELINE)
    }
}

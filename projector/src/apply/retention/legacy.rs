//! What earlier feature levels did not remove. The results must never change.

pub(super) use crate::apply::legacy::keeps_history_forever;
use crate::apply::working_state::WorkingState;
use crate::features;

/// Before feature level 14, rules knew neither customers nor network facts.
pub(super) fn erases_nothing_from_rules(state: &WorkingState) -> bool {
    !state.has_level(features::BUSINESS_RULES)
}

//! Invariants that only earlier feature levels have.

use crate::apply::working_state::WorkingState;
use crate::features;

/// Before feature level 15, a unit number identified a device.
pub(super) fn has_forbidden_unit_reuse(state: &WorkingState) -> bool {
    !state.has_level(features::REUSED_UNIT_NUMBERS) && state.index.units.len() != state.records.len()
}

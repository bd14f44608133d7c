//! License tokens at earlier feature levels.

use crate::apply::working_state::WorkingState;
use crate::features;

/// Before feature level 11, a recall went to the device that it named, even if the license had just moved.
pub(crate) fn recalls_from_named_device(state: &WorkingState) -> bool {
    !state.has_level(features::SUSPENSION_RECALL)
}

/// Before feature level 12, lease counters did not tell the owner's token from that of a copy.
pub(crate) fn lacks_lease_floors(state: &WorkingState) -> bool {
    !state.has_level(features::LEASE_FLOORS)
}

/// Before feature level 12, the end of a suspension brought a new token only once policies were adopted.
pub(crate) fn keeps_token_after_suspension(state: &WorkingState) -> bool {
    !state.has_level(features::SUBSCRIPTIONS) && !state.has_policies()
}

/// Before feature level 14, a token was superseded even if its terminal might have proved as much as the other.
pub(crate) fn ignores_equal_rivals(state: &WorkingState) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 15, the lease floor did not wait for a heartbeat after the owner's restart.
pub(crate) fn raises_floors_at_once(state: &WorkingState) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, copies kept their open sessions after the code had identified the owner.
pub(crate) fn lets_copies_continue_after_code(state: &WorkingState) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a recall did not store the ledger of the suspended license.
pub(crate) fn recalls_without_ledger(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

//! What read models say while an earlier feature level is in force.

pub(super) use crate::apply::licensing::legacy::infers_plans;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::bulk_change::Harm;

/// Before feature level 11, devices and licenses had no time of their last change.
pub(super) fn omits_change_times(state: &WorkingState) -> bool {
    !state.has_level(features::CHANGE_TIMES)
}

/// Before feature level 11, automation banned a NATS user with licensed terminals without approval.
pub(super) fn bans_licensed_sources(state: &WorkingState) -> bool {
    !state.has_level(features::LICENSED_SOURCES)
}

/// Before feature level 12, terminals got no service notices.
pub(super) fn omits_service_notices(state: &WorkingState) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 12, a void code could not be restored.
pub(super) fn irreversible_part(state: &WorkingState, harm: Harm) -> Option<&'static str> {
    (harm == Harm::CodeVoided && !state.has_level(features::SUBSCRIPTIONS))
        .then_some("voiding cannot be undone: a void code stays void")
}

/// Before feature level 13, an undo bound a terminal again even if it had since connected without its key.
pub(super) fn rebinds_without_proof(state: &WorkingState) -> bool {
    !state.has_level(features::KEY_REPAIR)
}

/// Before feature level 13, the routes that license warnings recommend did not exist.
pub(super) fn gives_no_license_warnings(state: &WorkingState) -> bool {
    !state.has_level(features::BILLING)
}

/// Before feature level 13, the addresses from which a device plays were not learned.
pub(super) fn knows_no_service_addresses(state: &WorkingState) -> bool {
    !state.has_level(features::SERVICE_ADDRESSES)
}

/// Before feature level 15, an address from which the terminal also reached NATS was not logged, and before level 13, none
/// was.
pub(super) fn skips_service_address(state: &WorkingState, is_login_address: bool) -> bool {
    knows_no_service_addresses(state) || is_login_address && ignores_terminal_locations(state)
}

/// Before feature level 15, authorizers' sessions did not locate the terminals of a device.
pub(super) fn ignores_terminal_locations(state: &WorkingState) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, terminals could be restricted although nothing showed which was the owner's.
pub(super) fn restricts_tied_terminals(state: &WorkingState) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

//! How earlier feature levels handled sessions. Today, every function here returns `false` or `None`.

use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::State;
use crate::state::handle::DeviceHandle;
use events::limits::REACTIVATIONS_MAX;

/// Before feature level 11, a license did not record the NATS user of its activation.
pub(super) fn stores_no_license_source(state: &State) -> bool {
    !state.has_level(features::LICENSED_SOURCES)
}

/// Before feature level 12, the current epoch could be resumed while the one that the code had opened was pending.
pub(super) fn lets_copy_resume_before_owner(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 12, forks were not counted.
pub(super) fn counts_no_forks(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 12, a terminal that an activation identified as the owner got no shorter first interval.
pub(super) fn keeps_interval_of_grant(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 12, a terminal that re-keyed after a restore got no shorter first interval.
pub(super) fn keeps_interval_after_restore(state: &State) -> bool {
    !state.has_level(features::RESTORE_RECOVERY)
}

/// Before feature level 12, a grant with a new license token did not withdraw the recall of the previous one.
pub(super) fn keeps_recall_after_grant(state: &State) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 12, redeeming a code did not make a license token due.
pub(super) fn new_license_requests_no_token(state: &State) -> bool {
    !state.has_level(features::LEASE_FLOORS)
}

/// Before feature level 14, no superseded epoch counted as short-lived.
pub(super) fn short_epoch_millis(state: &State) -> Option<u64> {
    (!state.has_level(features::LASTING_OWNERS)).then_some(0)
}

/// Before feature level 14, the code neither added a token to the owner's grant nor cleared a lost activation.
pub(super) fn leaves_owner_without_token(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, a resume made the activation of its session count as recent again.
pub(super) fn resume_extends_cooldown(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, the first re-key after a restore started a cooldown, like any other.
pub(super) fn starts_cooldown_after_restore(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, consecutive re-keys were not counted.
pub(super) fn counts_no_bursts(state: &State) -> bool {
    !state.has_level(features::TERMINAL_FAULTS)
}

/// Before feature level 15, only a device without signs of a copy could re-key in a burst, and before level 14 none.
pub(super) fn rekey_burst_limit(state: &WorkingState, handle: DeviceHandle) -> Option<usize> {
    if state.has_level(features::HOME_NETWORKS) {
        return None;
    }
    let may_burst = !counts_no_bursts(state) && state.shows_no_copy(handle);
    Some(if may_burst { REACTIVATIONS_MAX } else { 0 })
}

/// Before feature level 15, the network of a re-key was not recorded.
pub(super) fn rekey_network(state: &State) -> Option<u16> {
    (!state.has_level(features::HOME_NETWORKS)).then_some(0)
}

/// Before feature level 15, a terminal's first session during a challenge counted as a requested re-key.
pub(super) fn first_session_answers_challenge(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, another agent start in a dispute was a rival, even if it continued the owner's session.
pub(super) fn tracks_every_start_as_rival(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a command to re-key counted as obeyed even if the cluster had refused the re-key.
pub(super) fn trusts_reported_rekeys(state: &State) -> bool {
    !state.has_level(features::GRANTED_REKEYS)
}

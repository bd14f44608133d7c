//! How earlier feature levels read and wrote the state.

use super::State;
use crate::features;

/// Before feature level 15, an epoch that was never confirmed counted as the latest, even if the current one was newer.
pub(super) fn prefers_pending_epoch(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 11, the state did not record which NATS users carry licensed terminals.
#[inline]
pub(super) fn tracks_no_licensed_sources(state: &State) -> bool {
    !state.has_level(features::LICENSED_SOURCES)
}

/// Before feature level 14, only a device without a license needed a code after a restore.
pub(super) fn ignores_code_decisions_after_restore(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

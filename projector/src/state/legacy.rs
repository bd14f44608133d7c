//! How earlier feature levels read the state.

use super::State;
use crate::features;

/// Before feature level 15, an epoch that was never confirmed counted as the latest, even if the current one was newer.
pub(super) fn prefers_pending_epoch(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

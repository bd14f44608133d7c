//! Finds the devices and codes of a request that the cluster does not know, so that they are refused without a log entry.

use super::ApiState;
use events::ids::{CodeDigest, DeviceId};
use openraft::async_runtime::watch::WatchReceiver;
use projector::Projector;
use projector::view::CodeState;

/// The places of the unknown ones.
pub(super) async fn devices(state: &ApiState, devices: &[DeviceId]) -> Vec<usize> {
    places(state, devices, |fold, device| fold.slot_of(device).is_none()).await
}

/// The places of the unknown ones.
pub(super) async fn codes(state: &ApiState, codes: &[CodeDigest]) -> Vec<usize> {
    places(state, codes, |fold, code| matches!(fold.code(code), CodeState::Unknown)).await
}

/// None if this node may be behind the others: then the log decides.
async fn places<T>(state: &ApiState, items: &[T], is_unknown: fn(&Projector, &T) -> bool) -> Vec<usize> {
    let find = |fold: &Projector| -> Vec<usize> {
        (0..items.len()).filter(|at| is_unknown(fold, &items[*at])).collect()
    };
    if state.read(find).is_empty() || !*state.deps.serving.borrow() {
        return Vec::new();
    }
    // Another node may have answered an import a moment ago.
    let metrics = state.deps.raft.metrics().borrow_watched().clone();
    let newest = metrics.last_log_index.max(metrics.cluster_committed.map(|id| id.index)).unwrap_or_default();
    state.caught_up(newest).await;
    state.read(|fold| if fold.applied() >= newest { find(fold) } else { Vec::new() })
}

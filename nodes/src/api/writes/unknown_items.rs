//! Finds unknown devices and codes in a request, so that they can be rejected without a log entry.

use crate::api::ApiState;
use events::ids::{CodeDigest, DeviceId};
use openraft::async_runtime::watch::WatchReceiver;
use projector::Projector;
use projector::view::CodeState;

/// Returns the indices of the unknown devices.
pub(in crate::api) async fn devices(state: &ApiState, devices: &[DeviceId]) -> Vec<usize> {
    places(state, devices, |projector, device| projector.slot_of(device).is_none()).await
}

/// Returns the indices of the unknown codes.
pub(in crate::api) async fn codes(state: &ApiState, codes: &[CodeDigest]) -> Vec<usize> {
    places(state, codes, |projector, code| {
        matches!(projector.code(code), CodeState::Unknown) || !state.sees_code(projector, code)
    })
    .await
}

/// Returns no indices if this node may be lagging. The projector then decides.
async fn places<T>(state: &ApiState, items: &[T], is_unknown: impl Fn(&Projector, &T) -> bool) -> Vec<usize> {
    let find = |projector: &Projector| -> Vec<usize> {
        (0..items.len()).filter(|at| is_unknown(projector, &items[*at])).collect()
    };
    if state.read(find).is_empty() || !*state.deps.serving.borrow() {
        return Vec::new();
    }
    // Another node may have just acknowledged an import.
    let metrics = state.deps.raft.metrics().borrow_watched().clone();
    let newest = metrics.last_log_index.max(metrics.cluster_committed.map(|id| id.index)).unwrap_or_default();
    state.caught_up(newest).await;
    state.read(|projector| if projector.applied() >= newest { find(projector) } else { Vec::new() })
}

//! Tracks traced batches while they are being committed. The projector applies entries in another task, and looks up
//! the parent of its span here. Without traces, this costs one atomic read per entry.

use events::batch::{BatchId, access, split_stamp};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tracing::Span;

/// The maximum number of tracked batches. Further ones get no `apply` span.
const FOLLOWED_MAX: usize = 64;

/// A handle; clones share the tracked batches.
#[derive(Clone, Default)]
pub struct TracedBatches(Arc<Inner>);

#[derive(Default)]
struct Inner {
    count: AtomicUsize,
    followed: Mutex<Vec<(BatchId, Span)>>,
}

/// Tracks a batch until dropped.
#[must_use = "dropping it stops tracing the batch"]
pub struct TraceGuard {
    traced: TracedBatches,
    id: BatchId,
}

impl TracedBatches {
    /// Makes this batch's `apply` span a child of `commit`.
    pub fn follow(&self, id: BatchId, commit: Span) -> TraceGuard {
        let mut followed = self.0.followed.lock();
        if followed.len() < FOLLOWED_MAX {
            followed.push((id, commit));
            self.0.count.store(followed.len(), Ordering::Release);
        }
        TraceGuard { traced: self.clone(), id }
    }

    /// Returns the span for applying one entry, or a disabled span if its batch is not tracked.
    #[must_use]
    pub fn apply(&self, index: u64, payload: &[u8]) -> Span {
        if self.0.count.load(Ordering::Acquire) == 0 {
            return Span::none();
        }
        let id =
            split_stamp(payload).ok().and_then(|(_, bytes)| access(bytes).ok()).map(|batch| batch.batch_id());
        let followed = self.0.followed.lock();
        let commit = followed.iter().find(|(known, _)| Some(*known) == id).map(|(_, commit)| commit);
        commit.map_or_else(Span::none, |commit| tracing::info_span!(parent: commit, "apply", index))
    }
}

impl Drop for TraceGuard {
    fn drop(&mut self) {
        let mut followed = self.traced.0.followed.lock();
        if let Some(at) = followed.iter().position(|(known, _)| *known == self.id) {
            followed.swap_remove(at);
        }
        self.traced.0.count.store(followed.len(), Ordering::Release);
    }
}

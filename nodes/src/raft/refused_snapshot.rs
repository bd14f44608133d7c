//! Handles disk errors while writing snapshots. openraft stops when a builder fails, so a full disk is not reported to
//! it.
//!
//! - Out of space: the snapshot is skipped, counted, and retried later. The log is not affected, and nothing is purged
//!   meanwhile. The backoff grows, since a snapshot is requested every two seconds and the log needs the remaining
//!   space.
//! - Any other disk error: the disk's contents are unknown. The log is stopped first and then the process, as after any
//!   disk failure. Otherwise Raft would stop with an error that does not name the cause.

use crate::telemetry::measures::Measures;
use nodes_storage::error::StorageError;
use nodes_storage::log::DurableLog;
use parking_lot::Mutex;
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The pause after the first skipped snapshot; it doubles each time.
const REST_MIN: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_mins(5);

/// Clones share it.
#[derive(Clone)]
pub struct RefusedSnapshots {
    log: Arc<DurableLog>,
    measures: Arc<Measures>,
    rest: Arc<Mutex<Rest>>,
}

#[derive(Default)]
struct Rest {
    until: Option<Instant>,
    skipped_in_a_row: u32,
}

impl RefusedSnapshots {
    #[must_use]
    pub fn new(log: Arc<DurableLog>, measures: Arc<Measures>) -> Self {
        RefusedSnapshots { log, measures, rest: Arc::default() }
    }

    /// Whether the backoff after the last skipped snapshot is still running.
    pub(super) fn is_resting(&self) -> bool {
        self.rest.lock().until.is_some_and(|until| Instant::now() < until)
    }

    /// Records that a snapshot was created.
    pub(super) fn made(&self) {
        *self.rest.lock() = Rest::default();
    }

    /// Records that a snapshot was skipped.
    pub(super) fn skip(&self, why: &Error) {
        let mut rest = self.rest.lock();
        let again_after = rest_after(rest.skipped_in_a_row);
        rest.until = Some(Instant::now() + again_after);
        rest.skipped_in_a_row += 1;
        self.measures.snapshots_skipped.inc();
        tracing::warn!(%why, ?again_after, "cannot create a snapshot; the log will not be compacted until one is created");
    }

    /// Stops the log after a disk failure during snapshot I/O, so that the process exits with that cause.
    pub(super) fn end_log(&self, error: Error) -> Error {
        if is_of_the_disk(&error) {
            self.log.fail(&format!("snapshot I/O failed: {error}"));
        }
        error
    }
}

/// Whether the disk is full, as opposed to failing.
pub(super) fn is_full(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

fn is_of_the_disk(error: &Error) -> bool {
    let storage = error.get_ref().and_then(|inner| inner.downcast_ref::<StorageError>());
    matches!(
        storage,
        Some(StorageError::Io { .. } | StorageError::Write { .. } | StorageError::NoRoom { .. })
    )
}

fn rest_after(skipped: u32) -> Duration {
    REST_MIN.saturating_mul(1 << skipped.min(16)).min(REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_after_a_refusal_grows_to_five_minutes() {
        let rests: Vec<_> = (0..12).map(|skipped| rest_after(skipped).as_secs()).collect();
        assert_eq!(rests, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300]);
        assert_eq!(rest_after(u32::MAX), REST_MAX);
    }
}

//! Decides when to take a snapshot: after a number of entries, but not before the log has grown by a fraction of the
//! last snapshot's size.
//!
//! A snapshot's cost depends on the size of the state, however little has changed: with a million devices it is 750 MB,
//! and a busy cluster writes 5,000 entries within seconds. This rule limits the bytes written for snapshots to a few
//! times those of the log, and the replay at startup to a fraction of the snapshot's size. If a snapshot is found
//! damaged, another is taken immediately.

use super::MusterRaft;
use events::ids::LogIndex;
use nodes_common::ticks;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// If a requested snapshot was not made, since another was in progress, it is requested again after this time.
const AGAIN_AFTER: Duration = Duration::from_secs(2);
/// The log must grow by the last snapshot's size divided by this.
const PART: u64 = 4;

/// The growth of the log since the last snapshot, and that snapshot's size, in bytes. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LogGrowth(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    applied: AtomicU64,
    /// The part of `applied` that the last snapshot covers.
    held: AtomicU64,
    size: AtomicU64,
    /// A stored snapshot is damaged, and none was made since.
    is_one_lost: AtomicBool,
}

impl LogGrowth {
    /// Records that an entry of this size was applied.
    pub(super) fn apply(&self, bytes: usize) {
        self.0.applied.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The amount of log growth that a snapshot would cover if it started now.
    pub(super) fn mark(&self) -> u64 {
        self.0.applied.load(Ordering::Relaxed)
    }

    /// Records a stored snapshot of `size` bytes that was started at `mark`.
    pub(super) fn kept(&self, mark: u64, size: u64) {
        self.0.held.fetch_max(mark, Ordering::Relaxed);
        self.0.size.store(size, Ordering::Relaxed);
        self.0.is_one_lost.store(false, Ordering::Relaxed);
    }

    /// Records that a stored snapshot is damaged.
    pub fn lost_one(&self) {
        self.0.is_one_lost.store(true, Ordering::Relaxed);
    }

    fn is_one_lost(&self) -> bool {
        self.0.is_one_lost.load(Ordering::Relaxed)
    }

    fn is_enough(&self) -> bool {
        self.mark() - self.0.held.load(Ordering::Relaxed) >= self.0.size.load(Ordering::Relaxed) / PART
    }
}

/// Requests snapshots from Raft.
pub struct SnapshotTask {
    pub raft: MusterRaft,
    pub grown: LogGrowth,
    /// The least number of entries between two snapshots.
    pub entries: u64,
}

impl SnapshotTask {
    /// Checks at an interval, until Raft ends.
    pub async fn run(self) {
        let metrics = self.raft.data_metrics();
        let mut asked: Option<(Option<LogIndex>, Instant)> = None;
        let mut look = ticks::every(LOOK_EVERY);
        loop {
            look.tick().await;
            let (applied, last) = {
                let now = metrics.borrow_watched();
                (now.last_applied.map_or(0, |at| at.index), now.snapshot.map(|at| at.index))
            };
            let is_asked = asked.is_some_and(|(then, at)| then == last && at.elapsed() < AGAIN_AFTER);
            let new = applied.saturating_sub(last.unwrap_or(0));
            let is_due = new >= self.entries && self.grown.is_enough();
            if is_asked || !(is_due || new > 0 && self.grown.is_one_lost()) {
                continue;
            }
            if self.raft.trigger().snapshot().await.is_err() {
                return;
            }
            asked = Some((last, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_has_to_grow_by_a_quarter_of_the_last_snapshot() {
        let grown = LogGrowth::default();
        assert!(grown.is_enough(), "before the first there is nothing to wait for");
        grown.apply(100);
        let mark = grown.mark();
        grown.apply(10);
        grown.kept(mark, 4_000);
        grown.apply(989);
        assert!(!grown.is_enough(), "what came while it was made counts, and is not enough");
        grown.apply(1);
        assert!(grown.is_enough());
    }

    #[test]
    fn a_received_snapshot_counts_with_its_own_size() {
        let grown = LogGrowth::default();
        grown.apply(500);
        grown.kept(grown.mark(), 400);
        assert!(!grown.is_enough());
        grown.apply(100);
        assert!(grown.is_enough());
    }
}

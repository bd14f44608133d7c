//! Decides when to take a snapshot. Its cost depends on the size of the state, however little has changed: with a million
//! devices it is 800 MB, and a busy cluster writes 5,000 entries within seconds. A snapshot is due:
//!
//! - after a number of entries, if the log has grown by a fraction of the last snapshot's size. This limits the bytes
//!   written for snapshots to a few times those of the log;
//! - when replaying the entries since the last one would take too long, as after a bulk change with few, small entries;
//! - immediately, if a snapshot is found damaged.

use super::MusterRaft;
use events::ids::LogIndex;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use platform::ticks;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// If a requested snapshot was not made, since another was in progress, it is requested again after this time.
const AGAIN_AFTER: Duration = Duration::from_secs(2);
/// The log must grow by the last snapshot's size divided by this.
const PART: u64 = 4;
/// A restart may replay for this long.
const REPLAY_TIME: Duration = Duration::from_secs(8);
/// About the rate at which snapshots are read. Replay may take as long as that, or large states would be saved constantly.
const SNAPSHOT_BYTES_PER_SECOND: u64 = 200_000_000;

/// The growth of the log since the last snapshot, and that snapshot's size. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LogGrowth(Arc<Mutex<Counts>>);

/// The size of all entries that this process has applied, and how long that took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Progress {
    bytes: u64,
    time: Duration,
}

#[derive(Debug, Default)]
struct Counts {
    applied: Progress,
    /// The part of `applied` that the last snapshot covers.
    held: Progress,
    snapshot_bytes: u64,
    /// A stored snapshot is damaged, and none was made since.
    is_one_lost: bool,
}

impl LogGrowth {
    /// Records that an entry of this size was applied in this time.
    pub(super) fn apply(&self, bytes: usize, time: Duration) {
        let applied = &mut self.0.lock().applied;
        applied.bytes += bytes as u64;
        applied.time += time;
    }

    /// What a snapshot would cover if it started now.
    pub(super) fn mark(&self) -> Progress {
        self.0.lock().applied
    }

    /// Records a stored snapshot that was started at `mark`.
    pub(super) fn kept(&self, mark: Progress, snapshot_bytes: u64) {
        let mut counts = self.0.lock();
        *counts = Counts { held: counts.held.max(mark), snapshot_bytes, is_one_lost: false, ..*counts };
    }

    /// Records that a stored snapshot is damaged.
    pub fn lost_one(&self) {
        self.0.lock().is_one_lost = true;
    }

    /// Whether a snapshot is due, with `entries` after the last one.
    fn is_due(&self, entries: u64, entries_min: u64) -> bool {
        let Counts { applied, held, snapshot_bytes, is_one_lost } = *self.0.lock();
        let has_grown = entries >= entries_min && applied.bytes - held.bytes >= snapshot_bytes / PART;
        let replay_max = REPLAY_TIME.max(Duration::from_secs(snapshot_bytes / SNAPSHOT_BYTES_PER_SECOND));
        has_grown || entries > 0 && (is_one_lost || applied.time - held.time >= replay_max)
    }
}

/// Requests snapshots from Raft.
pub struct SnapshotTask {
    pub raft: MusterRaft,
    pub grown: LogGrowth,
    /// The number of entries between two snapshots, unless they are slow to apply.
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
            if is_asked || !self.grown.is_due(new, self.entries) {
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
        assert!(grown.is_due(1, 1), "before the first there is nothing to wait for");
        grown.apply(100, Duration::ZERO);
        let mark = grown.mark();
        grown.apply(10, Duration::ZERO);
        grown.kept(mark, 4_000);
        grown.apply(989, Duration::ZERO);
        assert!(!grown.is_due(1, 1), "what came while it was made counts, and is not enough");
        grown.apply(1, Duration::ZERO);
        assert!(grown.is_due(1, 1));
    }

    #[test]
    fn a_received_snapshot_counts_with_its_own_size() {
        let grown = LogGrowth::default();
        grown.apply(500, Duration::ZERO);
        grown.kept(grown.mark(), 400);
        assert!(!grown.is_due(1, 1));
        grown.apply(100, Duration::ZERO);
        assert!(grown.is_due(1, 1));
    }

    #[test]
    fn entries_that_are_slow_to_replay_make_a_snapshot_due_however_few_and_small() {
        for (snapshot_bytes, seconds) in [(1_000, 8), (1_000_000_000, 8), (6_000_000_000, 30)] {
            let grown = LogGrowth::default();
            grown.kept(grown.mark(), snapshot_bytes);
            grown.apply(1, Duration::from_secs(seconds - 1));
            assert!(!grown.is_due(1, 5_000));
            grown.apply(1, Duration::from_secs(1));
            assert!(grown.is_due(2, 5_000));
            grown.kept(grown.mark(), snapshot_bytes);
            assert!(!grown.is_due(1, 5_000));
        }
    }
}

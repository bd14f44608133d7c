//! Maintains a node's replay snapshots. New ones are copies of Raft's snapshots, so they need no second projector.
//! Older ones are checked daily, and rebuilt by replaying the log if they are missing.

use crate::applied_tree::split_frontier;
use crate::history::{HistoryError, HistoryReader, SnapshotUpkeep};
use crate::raft::snapshot::{SnapshotStore, other_level};
use crate::shared_projector::SharedProjector;
use events::ids::LogIndex;
use events::log::leaf::entry_leaf_hash;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::replay_snapshots::{Binding, PointName, Position, ReplaySnapshots, Spacing};
use projector::SNAPSHOT_LEVEL_BYTES;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The polling interval for Raft's newest snapshot, and the backoff after a failure.
const COPY_EVERY: Duration = Duration::from_secs(10);
const AFTER_FAILURE: Duration = Duration::from_mins(10);
/// Maintenance of older replay snapshots is delayed until the node is in service, and then runs daily.
const UPKEEP_FIRST_AFTER: Duration = Duration::from_mins(1);
const UPKEEP_EVERY: Duration = Duration::from_hours(24);
/// The frontier at the end of a snapshot is shorter than this, in bytes.
const FRONTIER_BYTES_MAX: usize = 4096;

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone)]
pub(super) struct ReplaySnapshotKeeper {
    pub points: ReplaySnapshots,
    pub history: Arc<NodeHistory>,
    pub snapshots: Arc<SnapshotStore>,
    pub projector: SharedProjector,
    /// Above this number of devices, the log is not replayed a second time.
    pub devices_max: usize,
    /// While this is above 0, fetched entries are unverified, so no state is built from them.
    pub unproven: watch::Receiver<u64>,
}

impl ReplaySnapshotKeeper {
    pub(super) async fn run(self) {
        tokio::join!(
            self.repeat(COPY_EVERY, COPY_EVERY, ReplaySnapshotKeeper::copy_snapshot),
            self.repeat(UPKEEP_FIRST_AFTER, UPKEEP_EVERY, ReplaySnapshotKeeper::keep_past),
        );
    }

    /// A failure only slows down history queries, so the node keeps running.
    async fn repeat(
        &self,
        mut pause: Duration,
        every: Duration,
        work: fn(&ReplaySnapshotKeeper, &HistoryReader) -> Result<(), Failure>,
    ) {
        // Dropped with this task, which stops the work.
        let asked = Arc::new(());
        loop {
            tokio::time::sleep(std::mem::replace(&mut pause, every)).await;
            if self.end().1 < Position::FIRST {
                continue;
            }
            let (keeper, log) = (self.clone(), HistoryReader::new(&self.history, &asked));
            let done = tokio::task::spawn_blocking(move || work(&keeper, &log)).await;
            if let Err(error) = done.unwrap_or_else(|panic| Err(panic.into())) {
                tracing::warn!(%error, "replay snapshots are missing, so history queries take longer");
                pause = every.max(AFTER_FAILURE);
            }
        }
    }

    /// The last applied entry, and its position.
    fn end(&self) -> (LogIndex, Position) {
        self.projector.read(|state| (state.applied(), Position::of(state.applied(), state.heartbeats())))
    }

    /// Copies Raft's newest snapshot as a replay snapshot, if one is due.
    fn copy_snapshot(&self, log: &HistoryReader) -> Result<(), Failure> {
        // The snapshot is slightly older than this position, which is used only to space replay snapshots.
        let (through, position) = self.end();
        let newest = self.points.list(through).pop();
        let spacing = Spacing::estimated(position, through, through);
        if newest.as_ref().is_some_and(|it| !spacing.is_due(it.name.position, position, it.bytes)) {
            return Ok(());
        }
        let Some(snapshot) = self.snapshots.newest()? else { return Ok(()) };
        let (index, data) = (snapshot.meta.last_log_id.map_or(0, |last| last.index), snapshot.data);
        if newest.is_some_and(|newest| newest.name.index >= index)
            || other_level(&data.piece(0, SNAPSHOT_LEVEL_BYTES)?).is_some()
        {
            return Ok(());
        }
        let tail_at = data.total().saturating_sub(FRONTIER_BYTES_MAX as u64);
        let tail = data.piece(tail_at, FRONTIER_BYTES_MAX)?;
        let (end_of_state, Some(tree)) = split_frontier(&tail) else { return Ok(()) };
        let (entry, place) = match log.first_of(index..=index, None) {
            // The snapshot came from the leader, and its entries are still being fetched.
            Err(HistoryError::Incomplete { .. } | HistoryError::Expired(_)) => return Ok(()),
            first => first?,
        };
        let Some(stamp) = entry.stamp() else { return Ok(()) };
        let name = PointName { index, stamp, position, is_pinned: false };
        let leaf = entry_leaf_hash(entry.at.term, &entry.body)?;
        let binding = Binding { leaf, tree, place };
        let state_bytes = tail_at + end_of_state.len() as u64;
        self.points.save(name, &binding, state_bytes, &|offset, length| data.piece(offset, length))?;
        tracing::info!(index, bytes = state_bytes, "saved a replay snapshot");
        Ok(self.points.thin(through)?)
    }

    fn keep_past(&self, log: &HistoryReader) -> Result<(), Failure> {
        let (through, _) = self.end();
        let mut upkeep = SnapshotUpkeep { log, points: &self.points, through, goes_on: &mut |_| true };
        for why in upkeep.remove_unusable()? {
            tracing::warn!(why, "removed an unusable replay snapshot");
        }
        let is_small = self.projector.read(|state| state.counts().burned as usize) <= self.devices_max;
        match if is_small && *self.unproven.borrow() == 0 { upkeep.fill(false) } else { Ok(()) } {
            Err(cold @ HistoryError::MovedAway { .. }) => {
                tracing::info!(%cold, "replay snapshots are not created for segments in cold storage");
            }
            filled => filled?,
        }
        Ok(self.points.thin(self.end().0)?)
    }
}

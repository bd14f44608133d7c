//! Recovers changes that the feed no longer retains, by replaying that range of the log from the newest snapshot or
//! replay snapshot before it.

use super::{HistoryError, HistoryReader, apply};
use crate::feed::{FeedContent, FeedEntry};
use crate::raft::snapshot::{self, SnapshotStore};
use crate::shared_projector::SharedProjector;
use events::ids::LogIndex;
use nodes_storage::node_history::NodeHistory;
use projector::Projector;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Finds past changes. It serves one caller at a time, since a second projector takes as much memory as the state.
#[derive(Clone)]
pub struct PastChanges {
    archive: Arc<NodeHistory>,
    snapshots: Arc<SnapshotStore>,
    projector: SharedProjector,
    devices_max: usize,
    one_at_a_time: Arc<Semaphore>,
}

impl PastChanges {
    /// The log is not replayed for a fleet of more than `devices_max` terminals.
    #[must_use]
    pub fn new(
        archive: Arc<NodeHistory>,
        snapshots: Arc<SnapshotStore>,
        projector: SharedProjector,
        devices_max: usize,
    ) -> Self {
        let one_at_a_time = Arc::new(Semaphore::new(1));
        PastChanges { archive, snapshots, projector, devices_max, one_at_a_time }
    }

    /// Returns the changes of up to `limit` entries after `after` and up to `through`, skipping entries that changed
    /// nothing. This takes as long as a replay of that range.
    pub async fn between(
        &self,
        after: LogIndex,
        through: LogIndex,
        limit: usize,
    ) -> Result<Vec<Arc<FeedEntry>>, HistoryError> {
        let devices = self.projector.read(|fold| fold.counts().burned as usize);
        if devices > self.devices_max {
            return Err(HistoryError::TooManyDevices(devices));
        }
        // Nobody closes the semaphore.
        let place = self.one_at_a_time.clone().acquire_owned().await.map_err(|_| HistoryError::NobodyAsks)?;
        // Dropped with this future.
        let asked = Arc::new(());
        let (own, log) = (self.clone(), HistoryReader::new(&self.archive, &asked));
        let work = move || {
            let found = own.read(&log, after, through, limit);
            drop(place);
            found
        };
        tokio::task::spawn_blocking(work).await.unwrap_or(Err(HistoryError::NobodyAsks))
    }

    /// Replays the range. Blocking.
    fn read(
        &self,
        log: &HistoryReader,
        after: LogIndex,
        through: LogIndex,
        limit: usize,
    ) -> Result<Vec<Arc<FeedEntry>>, HistoryError> {
        let (mut fold, next) = match self.snapshot_before(after) {
            Some(fold) => {
                let next = fold.applied() + 1;
                (fold, next)
            }
            None => log.start(|index, _| index <= after, through).map(|at| (at.state, at.tree.size()))?,
        };
        let mut found = Vec::new();
        log.try_read(next, through, |entry| {
            let index = entry.at.index;
            if let Some(applied) =
                apply(&mut fold, entry)?.filter(|it| index > after && !it.changes.is_empty())
            {
                let content =
                    FeedContent::Changes { stamp: applied.outcomes.stamp, changes: applied.changes };
                found.push(Arc::new(FeedEntry { index, content }));
            }
            Ok(found.len() != limit)
        })?;
        Ok(found)
    }

    /// The state of raft's snapshot, if it contains nothing after `after`.
    fn snapshot_before(&self, after: LogIndex) -> Option<Projector> {
        let newest = self.snapshots.newest().ok()??;
        newest.meta.last_log_id.filter(|last| last.index <= after)?;
        snapshot::read(&newest).ok().map(|decoded| decoded.state)
    }
}

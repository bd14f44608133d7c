//! What changed in a part of the log that the feed does not keep any more: found by folding the log again, from the
//! newest snapshot before that part, or from the first entry.

use super::{HistoryError, HistoryReader};
use crate::feed::{FeedContent, FeedEntry};
use crate::raft::snapshot::{self, SnapshotStore};
use crate::shared_projector::SharedProjector;
use crate::storage::node_history::NodeHistory;
use events::ids::LogIndex;
use events::log::record::EntryBody;
use projector::Projector;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Finds past changes, for one asker at a time, since a second fold takes as much memory as the state.
#[derive(Clone)]
pub struct PastChanges {
    archive: Arc<NodeHistory>,
    snapshots: Arc<dyn SnapshotStore>,
    projector: SharedProjector,
    devices_max: usize,
    one_at_a_time: Arc<Semaphore>,
}

impl PastChanges {
    /// It folds nothing for a fleet of more than `devices_max` terminals.
    #[must_use]
    pub fn new(
        archive: Arc<NodeHistory>,
        snapshots: Arc<dyn SnapshotStore>,
        projector: SharedProjector,
        devices_max: usize,
    ) -> Self {
        let one_at_a_time = Arc::new(Semaphore::new(1));
        PastChanges { archive, snapshots, projector, devices_max, one_at_a_time }
    }

    /// What the first `limit` entries above `after` and up to `through` changed that changed anything. It takes as
    /// long as a replay of the log.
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

    /// Blocks.
    fn read(
        &self,
        log: &HistoryReader,
        after: LogIndex,
        through: LogIndex,
        limit: usize,
    ) -> Result<Vec<Arc<FeedEntry>>, HistoryError> {
        let (mut fold, next) = self.state_before(after);
        let (mut found, mut failed) = (Vec::new(), None);
        log.read(next, through, |entry| {
            let index = entry.at.index;
            let applied = match &entry.body {
                EntryBody::Blank | EntryBody::Membership(_) => fold.skip(index).map(|()| None),
                EntryBody::Batch(payload) => fold.apply(index, payload).map(Some),
            };
            match applied {
                Ok(Some(applied)) if index > after && !applied.changes.is_empty() => {
                    let (stamp, changes) = (applied.outcomes.stamp, applied.changes);
                    found.push(Arc::new(FeedEntry {
                        index,
                        content: FeedContent::Changes { stamp, changes },
                    }));
                }
                Ok(_) => {}
                Err(error) => failed = Some(error),
            }
            failed.is_some() || index >= through || found.len() == limit
        })?;
        failed.map_or(Ok(found), |error| Err(error.into()))
    }

    /// A state that contains nothing after `after`, and the next entry for it.
    fn state_before(&self, after: LogIndex) -> (Projector, LogIndex) {
        let newest = self.snapshots.newest().ok().flatten().filter(|kept| {
            kept.meta.last_log_id.is_some_and(|last| last.index <= after)
                && matches!(kept.other_level(), Ok(None))
        });
        match newest.and_then(|kept| snapshot::read(&kept).ok()) {
            Some((fold, _)) => {
                let next = fold.applied() + 1;
                (fold, next)
            }
            None => (Projector::new(), 0),
        }
    }
}

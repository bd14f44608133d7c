//! Persists recent changes, so that live watchers and webhooks can resume after a restart. A state loaded from a
//! snapshot does not include the changes that produced it.
//!
//! The files use the snapshot format and encryption. If a file is missing or too old, watchers must read the state
//! again.

use super::opening::segment_keys;
use super::{NodeError, running::NodeDeps, snapshot_watch};
use crate::config::NodeConfig;
use crate::feed::KeptChanges;
use crate::raft::MusterRaft;
use crate::shared_projector::SharedProjector;
use events::ids::LogIndex;
use nodes_storage::CHANGES_FOLDER;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use openraft::async_runtime::watch::WatchReceiver;
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_millis(250);

pub(super) struct RecentChanges {
    files: SnapshotFiles,
    projector: SharedProjector,
}

impl RecentChanges {
    /// Blocks on disk I/O.
    pub fn open(
        config: &NodeConfig,
        keyring: &SharedKeyring,
        deps: &NodeDeps,
        projector: SharedProjector,
    ) -> Result<Self, NodeError> {
        let options = SnapshotOptions {
            dir: config.data_directory.join(CHANGES_FOLDER),
            cluster: config.cluster,
            node: config.node,
            keys: segment_keys(config, keyring)?,
            reserve_bytes: config.limits.disk_reserve_bytes,
        };
        let files = SnapshotFiles::open(deps.disk.clone(), deps.entropy.clone(), options)?;
        Ok(RecentChanges { files, projector })
    }

    /// Restores the changes saved before this start into the feed. Blocks on disk I/O.
    pub fn recall(&self) {
        let kept = match self.files.load_newest() {
            Ok(loaded) => loaded.snapshot,
            Err(error) => {
                return tracing::warn!(%error, "cannot load the recent changes from before this startup");
            }
        };
        // Another version may have written what this one cannot read.
        let kept = kept.and_then(|kept| serde_json::from_slice::<KeptChanges>(&kept.state).ok());
        if let Some(kept) = kept {
            self.projector.feed().recall(kept);
        }
    }

    /// Blocks on disk I/O.
    fn keep(&self) {
        let horizon = self.horizon().inspect(|horizon| self.projector.feed().expire(*horizon));
        let kept = self.projector.feed().kept();
        let written = serde_json::to_vec(&kept).map(|state| {
            self.files.save(kept.through, b"", &state)?;
            horizon.map_or(Ok(()), |_| self.files.remove_before(kept.through))
        });
        if let Ok(Err(error)) = written {
            tracing::warn!(%error, "cannot save the recent changes for the next startup");
        }
    }

    fn horizon(&self) -> Option<LogIndex> {
        self.projector.read(|state| Some(state.retention().horizon.as_ref()?.index))
    }

    pub async fn keep_now(self: &Arc<Self>) {
        let own = self.clone();
        let _ = tokio::task::spawn_blocking(move || own.keep()).await;
    }

    /// Keeps the files current and intact. Never returns.
    pub async fn run(self: Arc<Self>, raft: MusterRaft) {
        let scrub = snapshot_watch::run(self.clone(), |changes| &changes.files, || self.keep_now());
        tokio::join!(scrub, self.follow(raft));
    }

    /// Saves the changes after each snapshot, since the next start resumes from there, and after each expiry.
    async fn follow(self: &Arc<Self>, raft: MusterRaft) {
        // Polled, because the metrics change with every entry and every Raft heartbeat.
        let metrics = raft.data_metrics();
        let mut last = (metrics.borrow_watched().snapshot, None);
        loop {
            ticks::next(CHECK_EVERY).await;
            let horizon = self.horizon();
            let newest = (metrics.borrow_watched().snapshot, horizon);
            if newest != last {
                last = newest;
                self.keep_now().await;
            }
        }
    }
}

//! Opens a node's on-disk data in dependency order.

use super::NodeError;
use super::blocking::blocking;
use crate::config::NodeConfig;
use crate::peers::Roster;
use crate::raft::machine::Machine;
use crate::raft::refused_snapshot::RefusedSnapshots;
use crate::raft::snapshot::SnapshotStore;
use crate::shared_projector::SharedProjector;
use crate::telemetry::measures::Measures;
use events::log::keys::SegmentKeys;
use nodes_storage::bootstrap::{BIRTH_FILE, EmptyLogPolicy};
use nodes_storage::disk::Disk;
use nodes_storage::gaps::{BACKFILL_FOLDER, GapTracker};
use nodes_storage::log::{DurableLog, LogOptions, prepare};
use nodes_storage::lost_writes::LossDetection;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use nodes_storage::{LOG_FOLDER, SNAPSHOT_FOLDER};
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use std::sync::Arc;

pub(super) async fn open_disk(
    (config, roster): (&Arc<NodeConfig>, &Roster),
    history: Arc<NodeHistory>,
    keys: SegmentKeys,
    disk: Arc<dyn Disk>,
    entropy: Arc<dyn Entropy>,
    projector: SharedProjector,
    measures: Arc<Measures>,
) -> Result<(Arc<DurableLog>, Machine, Arc<SnapshotStore>, Arc<GapTracker>), NodeError> {
    let config = config.clone();
    let is_only_voter = roster.voters().into_iter().eq([config.node]);
    let open = move || {
        let data = &config.data_directory;
        let options = SnapshotOptions {
            dir: data.join(SNAPSHOT_FOLDER),
            cluster: config.cluster,
            node: config.node,
            keys: keys.clone(),
            reserve_bytes: config.limits.disk_reserve_bytes,
        };
        SnapshotFiles::make_room(&*disk, &options)?;
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
        let loss_detection = Some(LossDetection { boot_id, is_only_voter });
        let own_log = LogOptions { loss_detection, ..log_options(&config, keys) };
        let lock = prepare(&*disk, &own_log.dir)?;
        let recovery = |error: std::io::Error| NodeError::Recovery(error.to_string());
        let (log, snapshots) = std::thread::scope(|scope| {
            let snapshots = scope.spawn(|| {
                let shelf = SnapshotStore(SnapshotFiles::open(disk.clone(), entropy.clone(), options)?);
                Ok::<_, NodeError>((shelf.decode_last().map_err(recovery)?, Arc::new(shelf)))
            });
            let log = DurableLog::open_locked(disk.clone(), entropy.clone(), own_log, lock);
            (log, snapshots.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        let log = Arc::new(log?);
        let (last, shelf) = snapshots?;
        let gaps = Arc::new(GapTracker::open(disk, data.join(BACKFILL_FOLDER))?);
        let purged = log.clone();
        let floor = Arc::new(move || purged.standing().floor.map_or(0, |floor| floor.index));
        let refused = RefusedSnapshots::new(log.clone(), measures);
        let mut machine = Machine::open(projector, shelf.clone(), last, floor, refused);
        machine.log_replay_through(log.standing().committed.map_or(0, |committed| committed.index));
        machine.reach_floor(&history).map_err(recovery)?;
        Ok::<_, NodeError>((log, machine, shelf, gaps))
    };
    blocking(open).await
}

/// The location and encryption keys of this node's log.
pub(super) fn log_options(config: &NodeConfig, keys: SegmentKeys) -> LogOptions {
    let data = &config.data_directory;
    let (log, birth) = (data.join(LOG_FOLDER), EmptyLogPolicy::BootstrapFile(data.join(BIRTH_FILE)));
    LogOptions::new(log, config.cluster, config.node, keys, birth)
}

/// The log's history, for peers that repair theirs.
pub(super) fn archive(
    config: &NodeConfig,
    keyring: &SharedKeyring,
    disk: Arc<dyn Disk>,
) -> Result<NodeHistory, NodeError> {
    let keys = segment_keys(config, keyring)?;
    let data = &config.data_directory;
    let mut dirs = vec![data.join(LOG_FOLDER), data.join(BACKFILL_FOLDER)];
    if let Some(retention) = &config.retention {
        let own = retention.archive_of(config.node);
        dirs.extend([own.join(BACKFILL_FOLDER), own]);
    }
    Ok(NodeHistory::new(disk, dirs, keys))
}

pub(super) fn segment_keys(config: &NodeConfig, keyring: &SharedKeyring) -> Result<SegmentKeys, NodeError> {
    let refused = |why: String| NodeError::SegmentKeys { file: config.keyring.clone(), why };
    keyring.segment_keys().map_err(|e| refused(e.to_string()))
}

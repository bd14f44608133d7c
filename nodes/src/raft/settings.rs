//! openraft's configuration.

use crate::config::RaftTimers;
use crate::peers::message::SNAPSHOT_CHUNK_BYTES;
use events::ids::ClusterId;
use openraft::{Config, SnapshotPolicy};
use std::sync::Arc;

/// The maximum number of entries per append. The network layer limits its size in bytes.
const APPEND_ENTRIES_MAX: u64 = 1024;
/// The timeout for one snapshot chunk, in milliseconds.
const SNAPSHOT_PIECE_MS: u64 = 30_000;
/// A follower that answered this recently gets no heartbeat. On a LAN, an idle leader therefore skips every other one,
/// but retries an unanswered one after a single interval. The longer intervals of a WAN are not affected.
const RECENTLY_ANSWERED_MS: u64 = 90;

/// openraft's configuration: pre-vote on, leadership never restored without an election.
pub fn settings(cluster: ClusterId, timers: &RaftTimers) -> Result<Arc<Config>, openraft::ConfigError> {
    let config = Config {
        cluster_name: cluster.to_string(),
        heartbeat_interval: timers.heartbeat_ms,
        heartbeat_min_interval: Some(RECENTLY_ANSWERED_MS.min(timers.heartbeat_ms * 3 / 2)),
        election_timeout_min: timers.election_ms_min,
        election_timeout_max: timers.election_ms_max,
        install_snapshot_timeout: SNAPSHOT_PIECE_MS,
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES as u64,
        max_payload_entries: APPEND_ENTRIES_MAX,
        // `super::snapshotting` triggers snapshots.
        snapshot_policy: SnapshotPolicy::Never,
        // `super::purging` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        // A member that was restored may rejoin with a shorter log (`super::older_disk`).
        allow_log_reversion: Some(true),
        ..Config::default()
    };
    config.validate().map(Arc::new)
}

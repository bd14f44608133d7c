//! Measures how long a node with a large fleet takes to restart, and then its queries.
//!
//! ```text
//!   setup:  `muster-lab make-log` ─▶ replay up to the last snapshot ─▶ store the snapshot, as a node does
//!   timed:  start `muster node` ─▶ it applies the entries after the snapshot ─▶ it becomes the leader
//! ```
//!
//! The node is the only member of its cluster, so it waits only for its own disk and projector. Its files are in the
//! page cache, as after a process crash. It runs without NATS.

use super::age::flags_ending_now;
use super::goals::{self, at_most};
use super::machine::Machine;
use super::processes::resident_bytes_of_nodes;
use super::queries::{self, RequestLatency};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use events::ids::NodeId;
use events::keyring::Keyring;
use nodes::applied_tree::with_frontier;
use nodes::raft::snapshot::{Snapshot, SnapshotStore};
use nodes::raft::snapshot_bytes::SnapshotBytes;
use nodes::raft_types::{Membership, PeerNode, SnapshotMeta, StoredMembership, log_id};
use nodes_storage::disk::OsDisk;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use nodes_storage::{LOG_FOLDER, SNAPSHOT_FOLDER};
use ops_demo::cluster::members::statuses;
use ops_demo::wait;
use ops_replay::{Moment, Replay, open_logs, read_keyring};
use platform::entropy::OsEntropy;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tests_lab::generated::cluster::GeneratedCluster;

const NODE: NodeId = 1;
const NAME: &str = "node-1";
const REGION: &str = "home";
const ADDRESS: &str = "nobody:1";
const START_TIMEOUT: Duration = Duration::from_mins(15);

/// The size of the history.
#[derive(Clone, Debug)]
pub struct RestartPlan {
    pub muster: PathBuf,
    /// An older program, which makes the history and is restarted on it first.
    pub baseline: Option<PathBuf>,
    pub devices: u32,
    pub heartbeats: u64,
    /// Entries since the last snapshot: a node makes one every 5,000 by default.
    pub behind: u64,
    /// How long each kind of request is repeated.
    pub query_for: Duration,
}

#[derive(Clone, Debug, Serialize)]
pub struct RestartReport {
    #[serde(flatten)]
    machine: Machine,
    pub devices: u32,
    pub heartbeats: u64,
    pub log_bytes: u64,
    pub snapshot_bytes: u64,
    /// Entries applied after the snapshot.
    pub entries_behind: u64,
    /// The time until the log and the snapshot are read, and the API responds.
    pub open_seconds: f64,
    /// The time until the node is the leader and has applied all committed entries.
    pub in_service_seconds: f64,
    pub baseline_in_service_seconds: Option<f64>,
    pub memory_bytes: u64,
    pub queries: Vec<RequestLatency>,
}

/// Makes the history and restarts a node with it. `say` reports the progress.
pub async fn run(plan: &RestartPlan, say: &dyn Fn(&str)) -> Result<RestartReport> {
    let dir = super::own_folder()?;
    say(&format!("making a log of {} devices and {} heartbeats", plan.devices, plan.heartbeats));
    let (folder, flags) = (std::path::absolute(dir.path())?, flags_ending_now(plan.devices, plan.heartbeats));
    let oldest = plan.baseline.as_ref().unwrap_or(&plan.muster);
    let cluster = GeneratedCluster::lay_out(oldest, &folder, &flags, |config| config)?;
    let log = &cluster.log;
    say("replaying it up to its last snapshot");
    let (data, keyring) = (log.data.clone(), read_keyring(&log.keyring)?);
    let index = log.last.saturating_sub(plan.behind);
    let (kept, snapshot_bytes) =
        tokio::task::spawn_blocking(move || keep_snapshot(&data, &keyring, index)).await??;
    say(&format!("restarting a node with {} entries after its snapshot", log.last - kept));

    let mut baseline_in_service_seconds = None;
    if let Some(baseline) = &plan.baseline {
        let began = Instant::now();
        let _node = cluster.start(baseline, START_TIMEOUT).await?;
        baseline_in_service_seconds = Some(began.elapsed().as_secs_f64());
    }
    let began = Instant::now();
    let responds = wait::answer("the API responds", START_TIMEOUT, async || {
        Ok(statuses(&cluster.api).await.pop().map(|_| began.elapsed().as_secs_f64()))
    });
    let (_node, open_seconds) = tokio::try_join!(cluster.start(&plan.muster, START_TIMEOUT), responds)?;
    let (in_service_seconds, memory_bytes) = (began.elapsed().as_secs_f64(), resident_bytes_of_nodes());
    say("querying it");
    Ok(RestartReport {
        machine: Machine::this(),
        devices: plan.devices,
        heartbeats: plan.heartbeats,
        log_bytes: log.bytes,
        snapshot_bytes,
        entries_behind: log.last - kept,
        open_seconds,
        in_service_seconds,
        baseline_in_service_seconds,
        memory_bytes,
        queries: queries::measure(&cluster.api, plan.query_for).await?,
    })
}

/// Writes a snapshot, as a node does at this entry. Returns its index and the size of its state.
fn keep_snapshot(data: &Path, keyring: &Keyring, at: u64) -> Result<(u64, u64)> {
    let mut fold = Replay::new(open_logs(&[data.to_path_buf()], keyring)?);
    let mut last = None;
    while let Some(folded) = fold.next_up_to(Moment::Index(at))? {
        last = Some((folded.term, folded.index));
    }
    let (term, applied) = last.context("the log holds no entry")?;
    let keys = || keyring.segment_keys().context("the keyring's keys for segments");
    let frontier =
        NodeHistory::new(Arc::new(OsDisk), vec![data.join(LOG_FOLDER)], keys()?).frontier(applied)?;
    let state = with_frontier(fold.projector().freeze().to_snapshot(), frontier.as_ref());
    let bytes = state.len() as u64;
    let member =
        PeerNode { peers_address: ADDRESS.to_owned(), name: NAME.to_owned(), region: REGION.to_owned() };
    let membership = Membership::new(vec![BTreeSet::from([NODE])], BTreeMap::from([(NODE, member)]))?;
    let options = SnapshotOptions {
        dir: data.join(SNAPSHOT_FOLDER),
        cluster: keyring.cluster,
        node: NODE,
        keys: keys()?,
        reserve_bytes: 0,
    };
    let shelf = SnapshotStore(SnapshotFiles::open(Arc::new(OsDisk), Arc::new(OsEntropy), options)?);
    shelf.keep(&Snapshot {
        meta: SnapshotMeta {
            last_log_id: Some(log_id(term, applied)),
            last_membership: StoredMembership::new(Some(log_id(0, 0)), membership),
        },
        data: SnapshotBytes::Here(Bytes::from(state)),
    })?;
    Ok((applied, bytes))
}

impl RestartReport {
    #[must_use]
    pub fn text(&self) -> String {
        let RestartReport { devices, heartbeats, entries_behind, open_seconds, in_service_seconds, .. } =
            self;
        let baseline = self.baseline_in_service_seconds.unwrap_or(f64::NAN);
        let goals = goals::table(&[
            at_most("seconds until it is in service", 3.0, *in_service_seconds),
            at_most("the same relative to the baseline", 0.2, in_service_seconds / baseline),
        ]);
        format!(
            "{}\n\n{devices} devices, {heartbeats} heartbeats, {} MB of log, {} MB of snapshot, {entries_behind} entries after it\n\
             open after {open_seconds:.2} s, in service after {in_service_seconds:.2} s, {} MB of memory\n\n{}\n{goals}",
            self.machine,
            self.log_bytes / 1_000_000,
            self.snapshot_bytes / 1_000_000,
            self.memory_bytes / 1_000_000,
            self.queries.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"),
        )
    }
}

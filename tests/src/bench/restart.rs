//! Measures how long a node with a large history takes to restart.
//!
//! ```text
//!   setup:  `muster log make` ─▶ replay up to the last snapshot ─▶ store the snapshot, as a node does
//!   timed:  open the log and the snapshot ─▶ apply the entries after the snapshot ─▶ become the leader
//! ```
//!
//! The node is the only member of its cluster, so it waits only for its own disk and projector. Its files are in the
//! page cache, as after a process crash. Sockets, TLS and NATS are not included.

use super::machine::Machine;
use crate::generated::make_log;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use control::cluster::regions::Regions;
use control::cluster::{ClusterPlan, NatsAccess, NodePlan, init};
use control::offline::{Moment, Replay, open_logs, read_keyring};
use events::ids::NodeId;
use events::keyring::Keyring;
use futures::FutureExt as _;
use nodes::applied_tree::with_frontier;
use nodes::config::NodeConfig;
use nodes::node::core::{Core, CoreDeps};
use nodes::peers::{PeerAddress, PeerError, PeerRequest, PeerTransport, Reply, Roster};
use nodes::raft::leadership::LeadershipWatch;
use nodes::raft::snapshot::{Snapshot, SnapshotStore};
use nodes::raft::snapshot_bytes::SnapshotBytes;
use nodes::raft_types::{Membership, PeerNode, SnapshotMeta, StoredMembership, log_id};
use nodes::supervisor::Supervisor;
use nodes_common::clock::SystemClock;
use nodes_common::entropy::OsEntropy;
use nodes_storage::disk::OsDisk;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use nodes_storage::{LOG_FOLDER, SNAPSHOT_FOLDER};
use ops::spent::memory_bytes;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const NODE: NodeId = 1;
const NAME: &str = "node-1";
const REGION: &str = "home";
const ADDRESS: &str = "nobody:1";
/// The first year of certificates, which nobody checks here.
const YEAR: i32 = 2026;

/// The size of the history.
#[derive(Clone, Debug)]
pub struct RestartPlan {
    pub muster: PathBuf,
    pub devices: u32,
    pub heartbeats: u64,
    /// Entries since the last snapshot: a node makes one every 5,000 by default.
    pub behind: u64,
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
    /// The time until the log and the snapshot are read and replayed.
    pub open_seconds: f64,
    /// The time until the node is the leader and has applied all committed entries.
    pub in_service_seconds: f64,
    pub memory_bytes: u64,
}

/// Makes the history and restarts a node with it. `say` reports the progress.
pub async fn run(plan: &RestartPlan, say: &dyn Fn(&str)) -> Result<RestartReport> {
    let dir = super::own_folder()?;
    let data = dir.path().join("data");
    say(&format!("making a log of {} devices and {} heartbeats", plan.devices, plan.heartbeats));
    let log = make_log(
        &plan.muster,
        &data,
        &format!("--devices {} --heartbeats {}", plan.devices, plan.heartbeats),
    )?;
    let keyring = Arc::new(read_keyring(&log.keyring)?);
    say("folding it up to its last snapshot");
    let stands_at = log.last.saturating_sub(plan.behind);
    let (kept, snapshot_bytes) = {
        let (data, keyring) = (data.clone(), keyring.clone());
        tokio::task::spawn_blocking(move || keep_snapshot(&data, &keyring, stands_at)).await??
    };
    say(&format!("restarting a node with {} entries after its snapshot", log.last - kept));

    let config = Arc::new(config(dir.path(), &data, &keyring)?);
    let began = Instant::now();
    let core = Core::open(CoreDeps {
        supervisor: Supervisor::default(),
        roster: Arc::new(Roster::open(&config, Arc::new(OsDisk))),
        config,
        keyring: nodes_common::shared_keyring::SharedKeyring::new(keyring),
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(OsEntropy),
        disk: Arc::new(OsDisk),
        transport: Arc::new(NoPeers),
        measures: Arc::default(),
    })
    .await?;
    let open_seconds = began.elapsed().as_secs_f64();
    core.run();
    let leads = LeadershipWatch::start(&Supervisor::default(), core.raft()).leads().await;
    let in_service_seconds = began.elapsed().as_secs_f64();
    let applied = core.projector().read(|fold| fold.applied());
    ensure!(
        leads && applied > log.last,
        "the node leads at entry {applied}, but its log ends with {}",
        log.last
    );
    let memory_bytes = memory_bytes().context("the kernel does not report the memory of this process")?;
    core.close().await?;
    Ok(RestartReport {
        machine: Machine::this(),
        devices: plan.devices,
        heartbeats: plan.heartbeats,
        log_bytes: log.bytes,
        snapshot_bytes,
        entries_behind: log.last - kept,
        open_seconds,
        in_service_seconds,
        memory_bytes,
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
        format!(
            "{}\n\n{devices} devices, {heartbeats} heartbeats, {} MB of log, {} MB of snapshot, {entries_behind} entries after it\n\
             open after {open_seconds:.2} s, in service after {in_service_seconds:.2} s, {} MB of memory",
            self.machine,
            self.log_bytes / 1_000_000,
            self.snapshot_bytes / 1_000_000,
            self.memory_bytes / 1_000_000,
        )
    }
}

/// There are no peers.
struct NoPeers;

impl PeerTransport for NoPeers {
    fn call<'a>(&'a self, to: &'a PeerAddress, _: PeerRequest, _: Duration) -> Reply<'a> {
        let error = PeerError::Unreachable { node: to.node, why: String::from("there are no peers") };
        std::future::ready(Err(error)).boxed()
    }
}

/// The configuration from `muster cluster init`, with another data folder.
fn config(dir: &Path, data: &Path, keyring: &Keyring) -> Result<NodeConfig> {
    let region = REGION.parse().context("a fixed name")?;
    let node = NodePlan { id: NODE, region, host: String::from("127.0.0.1"), peers_port: 1, api_port: 2 };
    let plan = ClusterPlan {
        nodes: vec![node],
        nats: NatsAccess {
            urls: vec![String::from("nats://127.0.0.1:4222")],
            login: None,
            authority: None,
            gate: false,
        },
        terminal_nats: vec![],
        archive: None,
        heartbeat_millis: 60_000,
        regions: Regions::default(),
    };
    let files = init(&dir.join("cluster"), &plan, &OsEntropy, YEAR)?;
    let written = NodeConfig::load(files.node_configs.first().context("a cluster without nodes")?)?;
    Ok(NodeConfig { cluster: keyring.cluster, data_directory: data.to_path_buf(), ..written })
}

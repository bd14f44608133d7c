//! A cluster of cores on temporary disks, wired in memory.

use super::wire::{Line, Switchboard};
use super::{CLUSTER, in_time, keyring};
use events::ids::{Generation, LogIndex, LotId, NodeId};
use events::keyring::Keyring;
use events::vocabulary::shared::Wrapped;
use events::vocabulary::{Event, LotCreated};
use futures::future::BoxFuture;
use nodes::config::{
    ApiConfig, ApiLimits, ApiToken, Limits, LogFormat, MemberConfig, NatsConfig, NatsLogin, NodeConfig,
    PeersConfig, RaftTimers, TelemetryConfig, TokenDigest, WebhookConfig,
};
use nodes::node::NodeError;
use nodes::node::core::{Core, CoreDeps};
use nodes::peers::{PeerReply, PeerRequest, PeerService, PeerTransport, Roster};
use nodes::raft::leadership::Leadership;
use nodes::supervisor::Supervisor;
use nodes::telemetry::measures::Measures;
use nodes_api::roles::AccessRole;
use nodes_storage::bootstrap::BootstrapFile;
use nodes_storage::disk::{Disk, OsDisk};
use nodes_storage::error::StorageError;
use platform::entropy::OsEntropy;
use platform::fake_clock::FakeClock;
use platform::shared_keyring::SharedKeyring;
use projector::StateDigest;
use std::collections::BTreeMap;
use std::convert::identity;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

pub struct Members {
    pub dir: TempDir,
    pub board: Arc<Switchboard>,
    pub clocks: BTreeMap<NodeId, Arc<FakeClock>>,
    keyring: Arc<Keyring>,
    count: NodeId,
    timers: RaftTimers,
    disks: BTreeMap<NodeId, Arc<dyn Disk>>,
    measures: BTreeMap<NodeId, Arc<Measures>>,
    webhooks: Vec<WebhookConfig>,
    running: BTreeMap<NodeId, Core>,
    front: Front,
}

/// A wrapper that intercepts peer requests to a member.
type Front = fn(Arc<dyn PeerService>) -> Arc<dyn PeerService>;

/// For tests that count on one leader: a pause of a busy machine causes no election.
pub fn steady_timers() -> RaftTimers {
    RaftTimers { heartbeat_ms: 200, election_ms_min: 2_000, election_ms_max: 3_000, ..timers() }
}

pub fn timers() -> RaftTimers {
    RaftTimers {
        round_trip_ms: 0,
        heartbeat_ms: 40,
        election_ms_min: 200,
        election_ms_max: 400,
        proposal_ms_max: 10_000,
        snapshot_entries: 1_000_000,
        keep_entries: 0,
        leader_regions: vec![],
    }
}

impl Members {
    /// Members 1 to `count`, all running, with a log that begins with the cluster's name.
    pub async fn start(count: NodeId) -> Self {
        Members::start_with(count, timers()).await
    }

    pub async fn start_with(count: NodeId, timers: RaftTimers) -> Self {
        Members::begin(timers, on_one_disk(count, OsDisk), vec![], identity).await
    }

    pub async fn start_behind(count: NodeId, front: Front) -> Self {
        Members::begin(timers(), on_one_disk(count, OsDisk), vec![], front).await
    }

    pub async fn on_disk(count: NodeId, disk: impl Disk) -> Self {
        Members::begin(timers(), on_one_disk(count, disk), vec![], identity).await
    }

    /// Starts members with these webhooks.
    pub async fn telling(count: NodeId, webhooks: Vec<WebhookConfig>) -> Self {
        Members::begin(timers(), on_one_disk(count, OsDisk), webhooks, identity).await
    }

    /// Sets the webhooks for members that are opened from now on.
    pub fn tell(&mut self, webhooks: Vec<WebhookConfig>) {
        self.webhooks = webhooks;
    }

    /// Members, each on a disk of its own.
    pub async fn start_on(timers: RaftTimers, disks: BTreeMap<NodeId, Arc<dyn Disk>>) -> Self {
        Members::begin(timers, disks, vec![], identity).await
    }

    async fn begin(
        timers: RaftTimers,
        disks: BTreeMap<NodeId, Arc<dyn Disk>>,
        webhooks: Vec<WebhookConfig>,
        front: Front,
    ) -> Self {
        let count = disks.len() as NodeId;
        let mut members = Members {
            dir: TempDir::new().unwrap(),
            board: Arc::default(),
            clocks: (1..=count).map(|node| (node, Arc::new(FakeClock::running()))).collect(),
            keyring: Arc::new(keyring()),
            count,
            timers,
            disks,
            measures: (1..=count).map(|node| (node, Arc::default())).collect(),
            webhooks,
            running: BTreeMap::new(),
            front,
        };
        for node in 1..=count {
            give_birth_on(&*members.disks[&node], &members.data(node), node);
            members.open(node).await;
        }
        members.all_named().await;
        members
    }

    /// Waits until every member applied the event that names the cluster; nothing else counts before it.
    async fn all_named(&self) {
        for (_, core) in self.all() {
            wait_for_cluster(core).await;
        }
    }

    /// Opens a member's disk and plugs it in.
    pub async fn open(&mut self, node: NodeId) {
        in_time("the disk that its last life held", async {
            loop {
                match self.try_open(node).await {
                    // An abandoned instance unlocks its directory when its last task ends.
                    Err(NodeError::Storage(StorageError::InUse { .. })) => tokio::task::yield_now().await,
                    opened => return opened.unwrap(),
                }
            }
        })
        .await;
    }

    /// As [`Members::open`], for a disk that may be refused.
    pub async fn try_open(&mut self, node: NodeId) -> Result<(), NodeError> {
        let core = Core::open(self.core_deps(node)).await?;
        self.board.plug_in(
            node,
            Arc::new(Gated { roster: core.roster().clone(), service: (self.front)(core.receiver()) }),
        );
        core.run();
        self.running.insert(node, core);
        Ok(())
    }

    /// Sets up a node that joins later. It is listed in its own configuration, but not in the others'.
    pub async fn lay_out(&mut self, node: NodeId) {
        self.clocks.insert(node, Arc::new(FakeClock::running()));
        self.disks.insert(node, Arc::new(OsDisk));
        self.measures.insert(node, Arc::default());
        give_birth(&self.data(node), node);
        self.open(node).await;
    }

    /// What a member's core is made of.
    pub fn core_deps(&self, node: NodeId) -> CoreDeps {
        let config = NodeConfig {
            webhooks: self.webhooks.clone(),
            ..config(self.dir.path(), node, self.count.max(node), self.timers.clone())
        };
        CoreDeps {
            supervisor: Supervisor::default(),
            roster: Arc::new(Roster::open(&config, self.disks[&node].clone())),
            config: Arc::new(config),
            keyring: SharedKeyring::new(self.keyring.clone()),
            clock: self.clocks[&node].clone(),
            entropy: Arc::new(OsEntropy),
            disk: self.disks[&node].clone(),
            transport: self.transport(node),
            measures: self.measures[&node].clone(),
        }
    }

    /// A member's metrics, accumulated across restarts.
    pub fn measures(&self, node: NodeId) -> &Measures {
        &self.measures[&node]
    }

    /// Where a member keeps everything.
    pub fn data(&self, node: NodeId) -> PathBuf {
        self.dir.path().join(format!("data-{node}"))
    }

    /// Ends a member without a word to the others.
    pub async fn kill(&mut self, node: NodeId) {
        self.board.unplug(node);
        self.running.remove(&node).unwrap().close().await.unwrap();
    }

    /// Forgets a member that failed, as the end of its process would.
    pub fn abandon(&mut self, node: NodeId) {
        self.board.unplug(node);
        self.running.remove(&node);
    }

    /// Sets the disk that a member uses from its next start.
    pub fn give_disk(&mut self, node: NodeId, disk: Arc<dyn Disk>) {
        self.disks.insert(node, disk);
    }

    pub fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    /// Sets the keyring for members that are opened from now on.
    pub fn give_keyring(&mut self, keyring: Keyring) {
        self.keyring = Arc::new(keyring);
    }

    /// A member's end of the wire.
    pub fn transport(&self, node: NodeId) -> Arc<dyn PeerTransport> {
        Arc::new(Line { own: node, board: self.board.clone() })
    }

    pub fn core(&self, node: NodeId) -> &Core {
        &self.running[&node]
    }

    pub fn all(&self) -> impl Iterator<Item = (NodeId, &Core)> {
        self.running.iter().map(|(node, core)| (*node, core))
    }

    /// Waits until one of the running members leads and the others know it.
    pub async fn leader(&self) -> NodeId {
        in_time("a leader", async {
            let mut leaders = Vec::new();
            for (node, core) in self.all() {
                let wait = core.raft().wait(None);
                let metrics = wait
                    .metrics(
                        |metrics| match Leadership::of(metrics) {
                            Leadership::Here { .. } => true,
                            Leadership::Elsewhere(leader) => self.running.contains_key(&leader.node),
                            Leadership::HereSoon | Leadership::Nobody => false,
                        },
                        "a leader that is here",
                    )
                    .await;
                leaders.push((node, metrics.unwrap().current_leader.unwrap()));
            }
            leaders[0].1
        })
        .await
    }

    pub async fn a_follower(&self) -> NodeId {
        let leader = self.leader().await;
        self.all().map(|(node, _)| node).find(|node| *node != leader).unwrap()
    }

    /// Waits until every running member applied `index`.
    pub async fn all_applied(&self, index: LogIndex) {
        for (node, core) in self.all() {
            let mut applied = core.projector().applied();
            in_time(&format!("index {index} at node {node}"), async {
                applied.wait_for(|applied| *applied >= index).await.map(drop)
            })
            .await
            .unwrap();
        }
    }

    /// The digests of all running members at one fixed index.
    pub async fn digests_at(&self, index: LogIndex) -> Vec<Option<StateDigest>> {
        let mut digests = Vec::new();
        for (_, core) in self.all() {
            digests.push(digest_at(core, index).await);
        }
        digests
    }
}

/// Waits until the member has computed its digests up to `index`.
pub async fn digest_at(core: &Core, index: LogIndex) -> Option<StateDigest> {
    in_time("a state digest", async {
        loop {
            match core.projector().digests().iter().find(|at| at.index >= index) {
                Some(at) => return (at.index == index).then_some(at.digest),
                None => tokio::time::sleep(std::time::Duration::from_millis(5)).await,
            }
        }
    })
    .await
}

/// Rejects requests from removed members, as the socket transport does.
struct Gated {
    roster: Arc<Roster>,
    service: Arc<dyn PeerService>,
}

impl PeerService for Gated {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        match self.roster.welcomes(from) {
            true => self.service.answer(from, request),
            false => Box::pin(std::future::ready(PeerReply::Refused("removed".to_owned()))),
        }
    }
}

fn on_one_disk(count: NodeId, disk: impl Disk) -> BTreeMap<NodeId, Arc<dyn Disk>> {
    let disk: Arc<dyn Disk> = Arc::new(disk);
    (1..=count).map(|node| (node, disk.clone())).collect()
}

/// Writes a node's bootstrap file into its data directory, as `muster cluster init` does.
pub fn give_birth(data: &Path, node: NodeId) {
    give_birth_on(&OsDisk, data, node);
}

fn give_birth_on(disk: &dyn Disk, data: &Path, node: NodeId) {
    BootstrapFile::fresh(CLUSTER, node, Generation(1), &OsEntropy).write_to(disk, data).unwrap();
}

pub fn lot(number: u32) -> LotId {
    LotId::from_bytes(number.to_be_bytes())
}

/// The event that creates the lot with this number.
pub fn lot_created(number: u32) -> Event {
    LotCreated {
        lot: lot(number),
        sku: format!("box {number}"),
        required: vec![],
        optional: vec![],
        threshold: 0,
        tamper_key: Wrapped { key: 1, salt: [0; 16], sealed: vec![0; 48] },
    }
    .into()
}

/// A member list for testing the transport without a node.
pub fn roster(dir: &Path, node: NodeId, count: NodeId) -> Arc<Roster> {
    Arc::new(Roster::open(&config(dir, node, count, timers()), Arc::new(OsDisk)))
}

/// The configuration of a member whose wire is not a socket.
pub fn config(dir: &Path, node: NodeId, count: NodeId, raft: RaftTimers) -> NodeConfig {
    let member = |id: NodeId| MemberConfig {
        id,
        name: format!("node-{id}"),
        region: "home".parse().unwrap(),
        address: format!("node-{id}:1"),
    };
    let nowhere = dir.join("nowhere");
    NodeConfig {
        networks: Default::default(),
        cluster: CLUSTER,
        node,
        name: format!("node-{node}"),
        region: "home".parse().unwrap(),
        data_directory: dir.join(format!("data-{node}")),
        keyring: nowhere.clone(),
        factory_keys: vec![],
        update_keys: vec![],
        peers: PeersConfig {
            listen: "127.0.0.1:0".parse().unwrap(),
            authority: nowhere.clone(),
            certificate: nowhere.clone(),
            key: nowhere.clone(),
        },
        members: (1..=count).map(member).collect(),
        nats: NatsConfig {
            urls: vec![],
            far_urls: vec![],
            login: NatsLogin::Anonymous,
            ca_file: None,
            gate: false,
        },
        api: ApiConfig {
            token_sources: Vec::new(),
            listen: "127.0.0.1:0".parse().unwrap(),
            certificate: nowhere.clone(),
            key: nowhere,
            tokens: vec![ApiToken {
                name: "admin".to_owned(),
                role: AccessRole::Admin.into(),
                digest: TokenDigest::of("0123456789abcdef0123456789abcdef"),
            }],
            client_authority: None,
            clients: vec![],
            limits: ApiLimits::default(),
        },
        webhooks: vec![],
        raft,
        limits: Limits {
            history_age_min_ms: 1_000,
            expiry_delay_ms: 0,
            heartbeat_ms: 1_000,
            queue_messages: 64,
            parked_per_source: 4,
            sessions_kept: 131_072,
            activations_parallel: 1,
            disk_reserve_bytes: 1_000_000,
            checkpoint_ms: 0,
            expect_backups: true,
            danger_explain_refusals: false,
            danger_disable_fencing: false,
            adopt_shipped: false,
            logins_per_second: None,
        },
        retention: None,
        telemetry: TelemetryConfig {
            otlp_endpoint: None,
            ca_file: None,
            trace_ratio: 1.0,
            format: LogFormat::Human,
            filter: "info".to_owned(),
        },
    }
}

/// The first leader logs `ClusterCreated` shortly after its election. Until then, events are declined.
pub async fn wait_for_cluster(core: &Core) {
    let mut applied = core.projector().applied();
    in_time("the cluster's creation", async {
        while core.projector().read(|state| state.cluster().is_none()) {
            applied.changed().await.unwrap();
        }
    })
    .await;
}

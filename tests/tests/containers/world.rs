//! A complete muster deployment in containers. All files are in one directory that is mounted at the same path
//! everywhere, so that configuration files work both inside and outside the containers, and the test can read the logs.

use super::container::{Container, Request, image};
use super::network::Network;
use events::ids::{DeviceId, LogIndex, NodeId, RegionName};
use events::vocabulary::shared::OperationKind;
use nodes_api::{OrderAnswer, OrderOperation, Role, Status};
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::agents::{AgentHome, AgentPlan, ReportedEvent, acknowledged, read_events};
use ops_demo::cluster::tap::HeartbeatName;
use ops_demo::cluster::{evidence, sales, sources};
use ops_demo::factory::{BurnedLot, burn_lot};
use ops_demo::fleet::task::{FleetPlan, Login, SimulatedFleet};
use ops_install::cluster::{ClusterFiles, ClusterPlan, NatsAccess, NodePlan, init};
use ops_install::nats::{Permissions, config_text};
use platform::entropy::OsEntropy;
use provisioning::ceremony::load_cluster_public;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use testcontainers::ImageExt as _;
use testcontainers::core::Mount;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

const NODES: u8 = 3;
const AGENTS: usize = 2;
const HEARTBEAT_MILLIS: u32 = 1_000;
const PATIENCE: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(100);
/// The first node's host number in the peers' network.
const FIRST_NODE: u8 = 11;

/// The running deployment. Dropping it removes the containers and networks.
pub struct World {
    // Dropped in this order: the crowd before its NATS, containers before their networks.
    pub crowd: SimulatedFleet,
    pub agents: Vec<Agent>,
    pub nodes: Vec<Node>,
    pub nats: Container,
    pub peers: Network,
    _terminals: Network,
    _bus: Network,
    files: ClusterFiles,
    pub api: Api,
    /// The log indices of the acknowledged operator commands.
    orders: Mutex<BTreeSet<LogIndex>>,
    _dir: TempDir,
}

pub struct Node {
    pub id: NodeId,
    pub running: Container,
    data: PathBuf,
}

pub struct Agent {
    pub device: DeviceId,
    pub running: Container,
}

impl World {
    /// Starts the deployment and waits until every terminal is legitimate: [`AGENTS`] agents in containers, and the
    /// others in a simulated fleet.
    pub async fn set_up(devices: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let run = format!("muster-{}-{}", std::process::id(), run_number());
        let terminals = Network::create(&format!("{run}-terminals")).await;
        let bus = Network::create(&format!("{run}-bus")).await;
        let peers = Network::create(&format!("{run}-peers")).await;
        let region: RegionName = "home".parse().unwrap();
        let nats_name = format!("{run}-nats");
        let nats_url = format!("nats://{nats_name}:4222");

        let nodes_user = sources::user(sources::NODES, Permissions::Nodes);
        let plan = ClusterPlan {
            second_person_for_plans: true,
            nodes: (0..NODES).map(|n| node_plan(n, &peers, &region)).collect(),
            nats: NatsAccess {
                urls: vec![nats_url.clone()],
                login: Some((nodes_user.name.clone(), Zeroizing::new(nodes_user.password.clone()))),
                authority: None,
                gate: false,
            },
            terminal_nats: vec![nats_url.clone()],
            archive: None,
            heartbeat_millis: HEARTBEAT_MILLIS,
            regions: Default::default(),
        };
        let files = init(&dir.path().join("cluster"), &plan, &OsEntropy, 2026).unwrap();
        let context = Context::load(Some(&files.context)).unwrap();
        let api = Api::of(&context).unwrap();
        let public = load_cluster_public(&files.public).unwrap();
        let burned = burn_in(dir.path(), public.clone(), devices).await;

        let mut users = vec![nodes_user, sources::crowd_user(sources::FLEET, sources::FLEET_TOKEN)];
        for (number, terminal) in (1..).zip(&burned.terminals[..AGENTS]) {
            users.push(sources::terminal_user(&sources::shop(number), terminal.device));
        }
        let config = dir.path().join("nats.conf");
        std::fs::write(&config, config_text("0.0.0.0:4222", region.as_str(), &users, None, None, None))
            .unwrap();
        let arguments = ["--config", config.to_str().unwrap()];
        let nats =
            Container::run(&nats_name, request("muster-nats", &bus, dir.path()).with_cmd(arguments)).await;
        terminals.connect(&nats, 2).await;

        let mut nodes = Vec::new();
        for (number, config) in (0..NODES).zip(&files.node_configs) {
            nodes.push(Node::start(&run, number, config, &bus, &peers, dir.path()).await);
        }
        wait_until_ready(&api).await;
        sales::import(&api, &burned).await.unwrap();
        let codes = sales::issue_codes(&api, dir.path(), devices).await.unwrap();

        let agent_plan = AgentPlan {
            binary: PathBuf::new(),
            nats_url,
            cluster_public: files.public.clone(),
            firmware: burned.firmware.clone(),
            traces: false,
        };
        let mut agents = Vec::new();
        for (number, code) in codes.iter().enumerate().take(AGENTS) {
            let home = AgentHome::set_up(&agent_plan, &burned.terminals[number], &users[2 + number]).unwrap();
            agents.push(Agent::start(&run, number, &home, code, &terminals, dir.path()).await);
        }
        let crowd = SimulatedFleet::start(FleetPlan {
            nats_url: format!("nats://{}:4222", terminals.address(2)),
            login: Login::Source(&users[1], sources::FLEET_TOKEN),
            cluster: &public,
            firmware: &burned.lot_firmware,
            terminals: &burned.terminals[AGENTS..],
            codes: &codes[AGENTS..],
            flash: None,
        })
        .unwrap();
        let world = World {
            crowd,
            agents,
            nodes,
            nats,
            peers,
            _terminals: terminals,
            _bus: bus,
            files,
            api,
            orders: Mutex::default(),
            _dir: dir,
        };
        world.until("every terminal is legitimate", async || world.legitimate().await >= devices).await;
        world
    }

    pub fn node(&self, id: NodeId) -> &Node {
        self.nodes.iter().find(|node| node.id == id).unwrap()
    }

    /// Disconnects a node from the peer network, so that it cannot vote. It stays connected to NATS.
    pub async fn cut_off(&self, id: NodeId) {
        self.peers.disconnect(&self.node(id).running).await;
    }

    pub async fn join_again(&self, id: NodeId) {
        self.peers.connect(&self.node(id).running, host_number(id)).await;
    }

    pub async fn statuses(&self) -> Vec<Status> {
        statuses(&self.api).await
    }

    /// The node that leads; waits until there is one that a majority follows.
    pub async fn leader(&self) -> NodeId {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let statuses = self.statuses().await;
            let leads = statuses.iter().find(|status| status.role == Role::Leader).map(|status| status.node);
            let followers = statuses.iter().filter(|status| status.leader == leads).count();
            if let Some(leader) = leads.filter(|_| 2 * followers > usize::from(NODES)) {
                return leader;
            }
            assert!(Instant::now() < deadline, "no leader within {PATIENCE:?}: {statuses:?}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the simulated terminals have received `more` further acknowledgements.
    pub async fn beats(&self, more: u64) {
        let heard = || self.crowd.counters().heartbeats_acknowledged;
        let wanted = heard() + more;
        self.until("terminals are heard", async || heard() >= wanted).await;
    }

    /// Issues an operator command and waits for the acknowledgement. Retries use the same idempotency key.
    pub async fn order(&self) {
        let device = self.agents[0].device;
        let mut orders = self.orders.lock().await;
        let order = OrderOperation {
            kind: OperationKind::Notify,
            by: "ada".to_owned(),
            reason: format!("order {} while something fails", orders.len()),
            for_seconds: Some(3_600),
            factors: Vec::new(),
        };
        let path = format!("/v1/devices/{device}/operations");
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.api.post::<_, OrderAnswer>(&path, &order).await {
                Ok(ordered) => {
                    orders.insert(ordered.index);
                    return;
                }
                Err(error) => {
                    assert!(Instant::now() < deadline, "not ordered within {PATIENCE:?}: {error:#}")
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until all nodes answer and follow one leader.
    pub async fn ready(&self) {
        wait_until_ready(&self.api).await;
    }

    /// Stops the terminals, and checks that every node's log contains every acknowledged write.
    pub async fn nothing_is_lost(mut self) {
        let crowd = self.crowd.stop().await.unwrap();
        let mut names: BTreeSet<HeartbeatName> = crowd.iter().map(|acknowledged| acknowledged.name).collect();
        let from_crowd = names.len();
        for agent in &self.agents {
            agent.running.terminate().await;
            names.extend(agent.acknowledged().await);
        }
        assert!(from_crowd > 20 && names.len() > from_crowd, "{from_crowd} and {}", names.len());
        let statuses = self.settled().await;
        let data = self.nodes.iter().map(|node| (node.id, node.data.clone())).collect();
        let evidence = evidence::read(statuses, data, &self.files.keyring).await.unwrap();
        assert_eq!(evidence.found_in_every_log(&names), names.len());
        let orders = self.orders.into_inner();
        let has_all = |log: &evidence::LogEvidence| orders.is_subset(&log.orders);
        assert!(evidence.logs.iter().all(has_all), "{orders:?} in every log");
        let ends: Vec<_> = evidence.logs.iter().map(|log| log.digest_at_end).collect();
        assert!(ends.windows(2).all(|pair| pair[0] == pair[1]), "{ends:?}");
    }

    async fn settled(&self) -> Vec<Status> {
        self.ready().await;
        let target = self.statuses().await.iter().filter_map(|status| status.committed).max().unwrap();
        self.until("every node has applied what is committed", async || {
            let statuses = self.statuses().await;
            statuses.len() == usize::from(NODES) && statuses.iter().all(|status| status.applied >= target)
        })
        .await;
        self.statuses().await
    }

    async fn legitimate(&self) -> u32 {
        use events::vocabulary::shared::Legitimacy;
        let count = |status: &Status| status.counts.legitimacy.get(&Legitimacy::Legitimate).copied();
        self.statuses().await.iter().filter_map(count).max().unwrap_or(0)
    }

    /// Waits until a condition on the deployment is true.
    pub async fn until(&self, what: &str, held: impl AsyncFn() -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !held().await {
            assert!(
                Instant::now() < deadline,
                "not within {PATIENCE:?}: {what}; {:?}; {:?}",
                self.crowd.counters(),
                self.statuses().await
            );
            tokio::time::sleep(POLL).await;
        }
    }
}

/// The test's user owns the files, so the programs run as that user. The images' own user is equally unprivileged.
fn request(name: &str, network: &Network, dir: &Path) -> Request {
    let path = dir.to_str().unwrap();
    image(name)
        .with_network(&network.name)
        .with_mount(Mount::bind_mount(path, path))
        .with_user(docker_user(dir))
}

impl Node {
    async fn start(run: &str, number: u8, config: &Path, bus: &Network, peers: &Network, dir: &Path) -> Self {
        let id = NodeId::from(number) + 1;
        let request =
            request("muster", bus, dir).with_env_var("MUSTER_NODE_CONFIG", config.to_str().unwrap());
        let running = Container::run(&format!("{run}-node-{id}"), request.with_cmd(["node"])).await;
        peers.connect(&running, host_number(id)).await;
        let data = config.parent().unwrap().join("data");
        Node { id, running, data }
    }
}

impl Agent {
    /// Runs the agent, and types the code once it asks for one.
    async fn start(
        run: &str,
        number: usize,
        home: &AgentHome,
        code: &str,
        terminals: &Network,
        dir: &Path,
    ) -> Self {
        let request = request("muster-agent", terminals, dir)
            .with_env_var("MUSTER_AGENT_CONFIG", home.config().to_str().unwrap())
            .with_cmd(["--json", "run"]);
        let name = format!("{run}-agent-{number}");
        let running = Container::run(&name, request).await;
        let agent = Agent { device: home.device, running };
        let deadline = Instant::now() + PATIENCE;
        while !agent.said().await.contains(&ReportedEvent::CodeNeeded) {
            assert!(Instant::now() < deadline, "{name} asks for no code: {:?}", agent.said().await);
            tokio::time::sleep(POLL).await;
        }
        let code_file = home.config().with_file_name("code.txt");
        std::fs::write(&code_file, code).unwrap();
        let code_file = code_file.display().to_string();
        agent
            .running
            .execute(&["/usr/bin/muster-agent", "activate", "--code-file", &code_file])
            .await
            .unwrap();
        agent
    }

    async fn said(&self) -> Vec<ReportedEvent> {
        read_events(&self.running.output().await)
    }

    pub async fn acknowledged(&self) -> BTreeSet<HeartbeatName> {
        acknowledged(self.said().await, self.device)
    }
}

fn node_plan(number: u8, peers: &Network, region: &RegionName) -> NodePlan {
    let id = NodeId::from(number) + 1;
    NodePlan {
        id,
        region: region.clone(),
        host: peers.address(host_number(id)).to_string(),
        peers_port: 7400,
        api_port: 7500,
    }
}

fn host_number(id: NodeId) -> u8 {
    FIRST_NODE + u8::try_from(id).unwrap()
}

async fn burn_in(dir: &Path, public: events::keyring::ClusterPublic, devices: u32) -> BurnedLot {
    let dir = dir.to_owned();
    tokio::task::spawn_blocking(move || burn_lot(&dir, &public, devices, |_| {})).await.unwrap().unwrap()
}

async fn statuses(api: &Api) -> Vec<Status> {
    let answers = api.get_from_each::<Status>("/v1/status").await;
    answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect()
}

async fn wait_until_ready(api: &Api) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let statuses = statuses(api).await;
        let leader = statuses.first().and_then(|status| status.leader);
        let follows = |status: &Status| status.leader == leader && status.stamp.as_millis() > 0;
        if statuses.len() == usize::from(NODES) && leader.is_some() && statuses.iter().all(follows) {
            return;
        }
        assert!(Instant::now() < deadline, "the nodes follow no common leader: {statuses:?}");
        tokio::time::sleep(POLL).await;
    }
}

fn docker_user(dir: &Path) -> String {
    use std::os::unix::fs::MetadataExt as _;
    let owner = std::fs::metadata(dir).unwrap();
    format!("{}:{}", owner.uid(), owner.gid())
}

fn run_number() -> u32 {
    use std::sync::atomic::{AtomicU32, Ordering};
    static RUNS: AtomicU32 = AtomicU32::new(0);
    RUNS.fetch_add(1, Ordering::Relaxed)
}

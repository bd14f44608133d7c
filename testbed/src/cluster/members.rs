//! The development cluster's nodes: separate `muster node` processes on loopback.

use crate::children::{Child, spawn};
use crate::cluster::nats::User;
use crate::load;
use crate::ports;
use anyhow::{Context as _, Result, bail};
use control::api::Api;
use control::cluster::regions::Regions;
use control::cluster::{ClusterFiles, ClusterPlan, NatsAccess, NodePlan, init};
use control::context::Context;
use control::files::write_secret;
use events::ids::{NodeId, RegionName};
use nodes::api::shapes::{Role, Status};
use nodes::entropy::OsEntropy;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// How long nodes may come no further. On a busy machine a start alone takes a minute.
const READY_WITHIN: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);
const STOP_WITHIN: Duration = Duration::from_secs(15);

/// The nodes of one cluster, killed when dropped.
pub struct DevCluster {
    pub files: ClusterFiles,
    pub context: Context,
    pub api: Api,
    muster: PathBuf,
    nodes: BTreeMap<NodeId, DevNode>,
}

/// Makes a node send its part of every trace.
fn send_traces(config: &Path, endpoint: &str) -> Result<()> {
    let text = control::files::read_text(config)?;
    let endpoint = toml::Value::String(endpoint.to_owned());
    write_secret(config, format!("{text}\n[telemetry]\notlp_endpoint = {endpoint}\n").as_bytes())
}

struct DevNode {
    config: PathBuf,
    log: PathBuf,
    /// None if it does not run.
    process: Option<Child>,
}

/// The plan of a development cluster.
pub struct DevClusterPlan<'a> {
    /// The `muster` program that the nodes run.
    pub muster: &'a Path,
    pub dir: &'a Path,
    pub nodes: u64,
    pub region: &'a RegionName,
    pub nats_url: String,
    /// The nodes' user at the nats-server.
    pub nats_user: &'a User,
    /// The server asks the nodes who may connect.
    pub gate: bool,
    pub heartbeat_millis: u32,
    /// The endpoint for traces by OTLP over gRPC.
    pub otlp: Option<&'a str>,
}

impl DevCluster {
    /// Writes the cluster's files and starts nothing, so that a factory can burn for it offline.
    pub fn lay_out(plan: &DevClusterPlan<'_>) -> Result<Self> {
        let count = usize::try_from(plan.nodes).context("too many nodes")?;
        let ports = ports::free(2 * count)?;
        let planned = (1..=plan.nodes).zip(ports.chunks(2)).map(|(id, ports)| NodePlan {
            id,
            region: plan.region.clone(),
            host: "127.0.0.1".to_owned(),
            peers_port: ports[0].port(),
            api_port: ports[1].port(),
        });
        let login = (plan.nats_user.name.clone(), Zeroizing::new(plan.nats_user.password.clone()));
        let cluster_plan = ClusterPlan {
            nodes: planned.collect(),
            nats: NatsAccess {
                urls: vec![plan.nats_url.clone()],
                login: Some(login),
                authority: None,
                gate: plan.gate,
            },
            terminal_nats: vec![plan.nats_url.clone()],
            heartbeat_millis: plan.heartbeat_millis,
            regions: Regions::default(),
        };
        let files = init(plan.dir, &cluster_plan, &OsEntropy, control::times::this_year())?;
        if let Some(endpoint) = plan.otlp {
            files.node_configs.iter().try_for_each(|config| send_traces(config, endpoint))?;
        }
        let context = Context::load(Some(&files.context))?;
        let api = Api::of(&context)?;
        let nodes = cluster_plan.nodes.iter().zip(&files.node_configs).map(|(node, config)| {
            let known = DevNode {
                config: config.clone(),
                log: plan.dir.join(format!("node-{}.log", node.id)),
                process: None,
            };
            (node.id, known)
        });
        let nodes = nodes.collect();
        Ok(DevCluster { files, context, api, muster: plan.muster.to_owned(), nodes })
    }

    /// Starts every node that does not run, and waits until all of them follow one leader, which it returns.
    pub async fn launch(&mut self) -> Result<NodeId> {
        let ids: Vec<NodeId> = self.ids().collect();
        for id in ids {
            if self.node(id)?.process.is_none() {
                self.start(id)?;
            }
        }
        self.wait_until_ready().await
    }

    /// Ids of all nodes, running or not.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.keys().copied()
    }

    /// The folder of a node's log.
    pub fn data_directory(&self, node: NodeId) -> Result<PathBuf> {
        let config = &self.node(node)?.config;
        Ok(config.parent().unwrap_or(Path::new("")).join("data"))
    }

    /// The status of every node that answers.
    pub async fn statuses(&self) -> Vec<Status> {
        let answers = self.api.get_from_each::<Status>("/v1/status").await;
        answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect()
    }

    /// The node that leads and that a majority follows.
    pub async fn leader(&self) -> Option<NodeId> {
        let statuses = self.statuses().await;
        let leader = statuses.iter().find(|status| status.role == Role::Leader)?.node;
        let followers = statuses.iter().filter(|status| status.leader == Some(leader)).count();
        (2 * followers > self.nodes.len()).then_some(leader)
    }

    /// Waits until every node answers, follows the same leader and has applied what founded the cluster.
    pub async fn wait_until_ready(&mut self) -> Result<NodeId> {
        let (mut furthest, mut deadline) = ((0, 0), Instant::now() + READY_WITHIN);
        loop {
            self.still_running()?;
            let statuses = self.statuses().await;
            let reached = (statuses.len(), statuses.iter().map(|status| status.applied).sum::<u64>());
            if reached > furthest {
                (furthest, deadline) = (reached, Instant::now() + READY_WITHIN);
            }
            let leader = statuses.first().and_then(|status| status.leader);
            let founded = |status: &Status| status.leader == leader && status.stamp.as_millis() > 0;
            if let Some(leader) = leader
                && statuses.len() == self.nodes.len()
                && statuses.iter().all(founded)
            {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                let seen: Vec<_> = statuses
                    .iter()
                    .map(|s| format!("{} {:?} leader {:?}", s.name, s.role, s.leader))
                    .collect();
                bail!(
                    "the nodes follow no common leader, and came no further for {READY_WITHIN:?}; {}{}",
                    if seen.is_empty() { "none answers".to_owned() } else { seen.join("; ") },
                    load::note()
                );
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&mut self, node: NodeId) -> Result<()> {
        self.take_process(node)?.kill()
    }

    /// The running process of a node.
    pub fn process(&self, node: NodeId) -> Result<&Child> {
        self.node(node)?.process.as_ref().with_context(|| format!("node {node} does not run"))
    }

    /// Sends SIGTERM to a node, and waits for its end.
    pub async fn stop(&mut self, node: NodeId) -> Result<()> {
        let status = self.take_process(node)?.stop(STOP_WITHIN).await?;
        if status.success() { Ok(()) } else { bail!("node {node} ended with {status} after SIGTERM") }
    }

    /// Starts a node, for the first time or again, with the configuration and data that it has.
    pub fn start(&mut self, node: NodeId) -> Result<()> {
        let muster = self.muster.clone();
        let known = self.node_mut(node)?;
        let mut command = Command::new(muster);
        command.arg("node").arg("--config").arg(&known.config);
        known.process = Some(spawn(&format!("node {node}"), command, &known.log)?);
        Ok(())
    }

    /// Nodes that are started from now on run this `muster` program.
    pub fn use_program(&mut self, muster: &Path) {
        muster.clone_into(&mut self.muster);
    }

    /// Adds a node that `muster cluster extend` created later.
    pub fn adopt(&mut self, node: NodeId, config: &Path) -> Result<()> {
        let log = config.with_file_name("node.log");
        self.nodes.insert(node, DevNode { config: config.to_owned(), log, process: None });
        self.context = Context::load(Some(&self.files.context))?;
        self.api = Api::of(&self.context)?;
        Ok(())
    }

    /// Kills a node if it runs, and removes it from the list.
    pub fn forget(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Returns an error with the end of its log if a node has ended by itself.
    pub fn still_running(&mut self) -> Result<()> {
        self.nodes.values_mut().filter_map(|node| node.process.as_mut()).try_for_each(Child::still_running)
    }

    /// Waits until every node has applied everything that any of them has committed by now. Returns their statuses.
    pub async fn settle(&self) -> Result<Vec<Status>> {
        let deadline = Instant::now() + READY_WITHIN;
        let target = self.statuses().await.iter().filter_map(|status| status.committed).max().unwrap_or(0);
        loop {
            let statuses = self.statuses().await;
            if statuses.len() == self.nodes.len() && statuses.iter().all(|status| status.applied >= target) {
                return Ok(statuses);
            }
            if Instant::now() > deadline {
                let applied: Vec<_> =
                    statuses.iter().map(|s| format!("{} at {}", s.name, s.applied)).collect();
                bail!(
                    "not all nodes have applied index {target} after {READY_WITHIN:?}: {}{}",
                    applied.join(", "),
                    load::note()
                );
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn node(&self, node: NodeId) -> Result<&DevNode> {
        self.nodes.get(&node).with_context(|| format!("there is no node {node}"))
    }

    fn take_process(&mut self, node: NodeId) -> Result<Child> {
        self.node_mut(node)?.process.take().with_context(|| format!("node {node} does not run"))
    }

    fn node_mut(&mut self, node: NodeId) -> Result<&mut DevNode> {
        self.nodes.get_mut(&node).with_context(|| format!("there is no node {node}"))
    }
}

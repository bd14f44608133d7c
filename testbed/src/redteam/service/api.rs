//! A node's real API in front of the simulated cluster. A usage report takes the path that it takes in production: the
//! authorizer's client, TLS, its token and role, the handler, and the checks of every write.
//!
//! The API reads the simulation's projector and writes to its log. An idle node supplies its other dependencies.

use crate::cluster::members::DevCluster;
use crate::cluster::nats::Permissions;
use crate::cluster::{LocalPlan, sources};
use anyhow::{Context as _, Result};
use authorizer::cluster::send_report;
use events::vocabulary::Event;
use nodes::api::{ApiDeps, ApiServer};
use nodes::bus::MemBus;
use nodes::config::NodeConfig;
use nodes::node::{Node, NodeDeps};
use nodes::proposer::SimulatedProposal;
use nodes::supervisor::Supervisor;
use nodes_api::UsageReport;
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_common::clock::SystemClock;
use nodes_common::entropy::OsEntropy;
use nodes_common::shared_keyring::SharedKeyring;
use nodes_storage::disk::OsDisk;
use simulation::DrivenFleet;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

pub(super) struct NodeApi {
    runtime: Runtime,
    /// Logged in with the role `authorizer`.
    client: Api,
    proposals: mpsc::UnboundedReceiver<SimulatedProposal>,
    server: ApiServer,
    node: Node,
    _dir: TempDir,
}

impl NodeApi {
    pub fn start(fleet: &DrivenFleet) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let dir = tempfile::tempdir().context("creating a directory for the node")?;
        let (log, proposals) = mpsc::unbounded_channel();
        let (node, server, client) = runtime.block_on(serve(fleet, dir.path(), log))?;
        Ok(NodeApi { runtime, client, proposals, server, node, _dir: dir })
    }

    /// Sends a report, and returns the events that the API logged for it.
    pub fn report(&mut self, fleet: &mut DrivenFleet, report: &UsageReport) -> Result<Vec<Event>> {
        self.runtime.block_on(async {
            let mut response = Box::pin(send_report(&self.client, report));
            let mut logged = Vec::new();
            loop {
                tokio::select! {
                    receipt = &mut response => return receipt.map(|_| logged),
                    Some(SimulatedProposal { batch, reply }) = self.proposals.recv() => {
                        for event in events::batch::access(&batch)?.decode_events() {
                            logged.push(event?);
                        }
                        let _timed_out = reply.send(fleet.append(&batch));
                    }
                }
            }
        })
    }

    pub fn stop(self) -> Result<()> {
        drop(self.client);
        self.runtime.block_on(self.server.stop());
        self.runtime.block_on(self.node.stop()).context("stopping the node")
    }
}

async fn serve(
    fleet: &DrivenFleet,
    dir: &Path,
    log: mpsc::UnboundedSender<SimulatedProposal>,
) -> Result<(Node, ApiServer, Api)> {
    // No program is started, and the node's bus is in memory.
    let plan = LocalPlan { gate: false, ..LocalPlan::new(Path::new(""), Path::new(""), dir, 1) };
    let user = sources::user(sources::NODES, Permissions::Nodes);
    let mut cluster = DevCluster::lay_out(&plan, "nats://nats.invalid".to_owned(), &user, None)?;
    let config = NodeConfig::load(&cluster.files.node_configs[0])?;
    let system = NodeDeps {
        supervisor: Supervisor::default(),
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(OsEntropy),
        disk: Arc::new(OsDisk),
        bus: Arc::new(MemBus::new()),
        keyring: None,
    };
    let node = Node::start(config.clone(), system.clone()).await?;
    cluster.wait_until_ready().await?;

    let core = node.core();
    let deps = ApiDeps {
        projector: fleet.projector().clone(),
        proposer: core.proposer().for_simulation(log),
        keyring: SharedKeyring::new(fleet.keyring().clone()),
        config: Arc::new(config),
        raft: core.raft().clone(),
        roster: core.roster().clone(),
        entropy: system.entropy,
        transport: core.transport(),
        reports: core.reports(),
        automation: core.automation().clone(),
        clock_guard: core.clock_guard().clone(),
        disk_guard: core.disk_guard().clone(),
        held: core.held().clone(),
        generations: core.generations(),
        peer_counters: Arc::default(),
        serving: core.serving(),
        disk_space: core.disk_space(),
        bus: system.bus.health(),
        bus_server: None,
        joined: core.serving(),
        measures: Arc::default(),
        more_counters: Arc::new(Default::default),
        gaps: core.gaps().clone(),
        webhooks: core.webhook_readings().clone(),
        checkpoint_signer: core.checkpoint_signer().clone(),
        history: core.history().clone(),
        past_changes: core.past_changes().clone(),
        ingress_levels: Arc::new(Default::default),
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let apis = vec![format!("https://{}", listener.local_addr()?)];
    let server = ApiServer::start(&system.supervisor, listener, deps)?;
    let client = Api::of(&Context { apis, ..Context::load(Some(&cluster.authorizer_context()))? })?;
    Ok((node, server, client))
}

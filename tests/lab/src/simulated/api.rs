//! A node's real API in front of the simulated cluster. A request takes the path that it takes in production: TLS, its
//! token and role, the handler, and the checks of every write.
//!
//! The API reads the simulation's projector and writes to its log. A stopped node supplies its other dependencies.

use anyhow::{Context as _, Result};
use authorizer::cluster::send_report;
use events::vocabulary::Event;
use nodes::api::{ApiDeps, ApiServer};
use nodes::bus::MemBus;
use nodes::config::NodeConfig;
use nodes::node::{Node, NodeDeps};
use nodes::proposer::{ProposeError, SimulatedProposal};
use nodes::supervisor::Supervisor;
use nodes_api::UsageReport;
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::files::{read_text, write_secret};
use nodes_storage::disk::OsDisk;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::nats::Permissions;
use ops_demo::cluster::{LocalPlan, sources};
use ops_simulation::DrivenFleet;
use platform::clock::SystemClock;
use platform::entropy::OsEntropy;
use projector::Outcomes;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

pub struct NodeApi {
    /// The login with the role `authorizer`, and the server's current address.
    pub context: Context,
    pub deps: ApiDeps,
    client: Api,
    proposals: mpsc::UnboundedReceiver<SimulatedProposal>,
    server: Option<ApiServer>,
    runtime: Runtime,
    _dir: TempDir,
}

impl NodeApi {
    /// `settings` is appended to the node's configuration.
    pub fn start(fleet: &DrivenFleet, settings: &str) -> Result<Self> {
        let dir = tempfile::tempdir().context("creating a directory for the node")?;
        let (log, proposals) = mpsc::unbounded_channel();
        let (mut deps, context) = runtime()?.block_on(stopped_node(dir.path(), settings))?;
        deps.proposer = deps.proposer.for_simulation(log);
        let client = Api::of(&context)?;
        let mut api =
            NodeApi { context, deps, client, proposals, server: None, runtime: runtime()?, _dir: dir };
        api.serve(fleet)?;
        Ok(api)
    }

    /// Restarts the server in front of a new or restored cluster.
    pub fn serve(&mut self, fleet: &DrivenFleet) -> Result<()> {
        self.runtime = runtime()?;
        let _entered = self.runtime.enter();
        self.deps.projector = fleet.projector().clone();
        self.deps.keyring = fleet.keyring().clone();
        self.deps.measures = Arc::default();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        self.context.apis = vec![format!("https://{}", listener.local_addr()?)];
        self.server = Some(ApiServer::start(&Supervisor::default(), listener, self.deps.clone())?);
        self.client = Api::of(&self.context)?;
        Ok(())
    }

    /// Runs a client of the API, and commits its writes. Returns its result and the logged events.
    pub fn run<T>(
        &mut self,
        fleet: &mut DrivenFleet,
        client: impl Future<Output = T>,
    ) -> Result<(T, Vec<Event>)> {
        self.run_with(|batch| fleet.append(&batch), client)
    }

    /// Like [`NodeApi::run`], but `commit` decides what becomes of each proposed batch.
    pub fn run_with<T>(
        &mut self,
        mut commit: impl FnMut(Vec<u8>) -> Result<Outcomes, ProposeError>,
        client: impl Future<Output = T>,
    ) -> Result<(T, Vec<Event>)> {
        self.runtime.block_on(async {
            let mut client = Box::pin(client);
            let mut logged = Vec::new();
            loop {
                tokio::select! {
                    result = &mut client => return Ok((result, logged)),
                    Some(SimulatedProposal { batch, reply }) = self.proposals.recv() => {
                        for event in events::batch::access(&batch)?.decode_events() {
                            logged.push(event?);
                        }
                        let _timed_out = reply.send(commit(batch));
                    }
                }
            }
        })
    }

    /// Sends a usage report with the authorizer's client, and returns the events that the API logged for it.
    pub fn report(&mut self, fleet: &mut DrivenFleet, report: &UsageReport) -> Result<Vec<Event>> {
        let (receipt, logged) = self.run(fleet, send_report(&self.client.clone(), report))?;
        receipt.map(|_| logged)
    }
}

fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}

async fn stopped_node(dir: &Path, settings: &str) -> Result<(ApiDeps, Context)> {
    // No program is started, and the node's bus is in memory.
    let plan = LocalPlan { gate: false, ..LocalPlan::new(Path::new(""), Path::new(""), dir, 1) };
    let user = sources::user(sources::NODES, Permissions::Nodes);
    let mut cluster = DevCluster::lay_out(&plan, "nats://nats.invalid".to_owned(), &user, None)?;
    let file = &cluster.files.node_configs[0];
    write_secret(file, (read_text(file)? + settings).as_bytes())?;
    let config = NodeConfig::load(file)?;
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
    let deps = node.core().api_deps(Arc::new(config), system.bus.health());
    let context = Context::load(Some(&cluster.authorizer_context()))?;
    drop(cluster);
    node.stop().await.context("stopping the node")?;
    Ok((deps, context))
}

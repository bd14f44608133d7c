//! (c) Three `muster node` processes, one nats-server, real TLS between the nodes, and burned terminals.

use super::Plan;
use super::load::{Pace, Request, WORKERS, Worker, connections_of, open, send};
use super::terminals::{Terminal, ticket_of};
use anyhow::{Context as _, Result, anyhow};
use events::envelope::Ticket;
use events::envelope::ticket::encode_hello;
use events::ids::RegionName;
use events::keyring::ClusterPublic;
use provisioning::ceremony::load_cluster_public;
use provisioning::lot::load_firmware;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use testbed::attacker::connect;
use testbed::cluster::members::{DevCluster, DevClusterPlan};
use testbed::cluster::nats::{self, NatsServer, Permissions};
use testbed::cluster::sources;
use testbed::dev::stage::{import, issue_codes};
use testbed::factory::{BurnedLot, burn_lot};
use testbed::fleet::task;
use testbed::ports;

/// The shortest interval that a cluster may grant. Nodes enforce it, and there are enough terminals to respect it.
const HEARTBEAT_MILLIS: u32 = 100;
const TICKET_WITHIN: Duration = Duration::from_secs(30);
const HELLO_AGAIN_AFTER: Duration = Duration::from_millis(200);

pub struct Stage {
    pub cluster: DevCluster,
    pub public: ClusterPublic,
    /// By worker.
    pub terminals: Vec<Vec<Terminal>>,
    pub workers: Vec<Worker>,
    _nats: NatsServer,
}

impl Stage {
    pub async fn set_up(plan: &Plan, dir: &Path) -> Result<Self> {
        let region: RegionName = "home".parse().context("a fixed name")?;
        let address = *ports::free(1)?.first().context("no free port")?;
        let url = format!("nats://{address}");
        let nodes_user = sources::user(sources::NODES, Permissions::Nodes);
        let mut cluster = DevCluster::lay_out(&DevClusterPlan {
            muster: &plan.muster,
            dir: &dir.join("cluster"),
            nodes: 3,
            region: &region,
            nats_url: url.clone(),
            nats_user: &nodes_user,
            gate: false,
            heartbeat_millis: HEARTBEAT_MILLIS,
            otlp: None,
        })?;
        if !plan.rules {
            cluster.files.node_configs.iter().try_for_each(|config| leave_out_rules(config))?;
        }
        let public = load_cluster_public(&cluster.files.public)?;
        let burned = burn(dir.join("factory"), public.clone(), plan.terminals).await?;

        let mut users = vec![nodes_user];
        users.extend((0..WORKERS).map(|worker| sources::crowd_user(&source(worker), &token(worker))));
        let nats =
            nats::start(&plan.nats_server, &dir.join("muster"), address, region.as_str(), &users).await?;
        cluster.launch().await?;
        import(&cluster.api, &burned).await?;
        let codes = issue_codes(&cluster.api, dir, plan.terminals).await?;
        cluster.settle().await?;

        let inbox = |worker, connection| format!("*.{}.{connection}.>", token(worker));
        let workers = open(plan.connections, |worker| connect(&url, &users[1 + worker]), inbox).await?;
        let terminals = boot(&burned, &codes, &region, plan.connections)?;
        Ok(Stage { cluster, public, terminals, workers, _nats: nats })
    }

    /// A ticket, which is the same for all terminals. Nodes may not listen yet, or have no leader for a moment.
    pub async fn hello(&mut self) -> Result<Ticket> {
        let give_up = Instant::now() + TICKET_WITHIN;
        loop {
            match self.hello_once().await {
                Err(_) if Instant::now() < give_up => tokio::time::sleep(HELLO_AGAIN_AFTER).await,
                asked => return asked,
            }
        }
    }

    async fn hello_once(&mut self) -> Result<Ticket> {
        let terminal = &self.terminals[0][0];
        let hello = vec![terminal.request("hello", 0, encode_hello(terminal.device))];
        let none = vec![];
        let lists: Vec<_> =
            std::iter::once(hello).chain((1..WORKERS).map(|_| none.clone())).map(Arc::new).collect();
        let sent = self.send(&lists, Pace::Window(WORKERS, Duration::from_secs(1))).await?;
        let answer = sent[0].answers[0].as_ref().context("a hello was not answered")?;
        ticket_of(&answer.payload)
    }

    /// Sends with this stage's workers.
    pub async fn send(
        &mut self,
        lists: &[Arc<Vec<Request>>],
        pace: Pace,
    ) -> Result<Vec<super::load::WorkerResult>> {
        let (workers, sent) = send(std::mem::take(&mut self.workers), lists, pace).await?;
        self.workers = workers;
        Ok(sent)
    }

    /// The folder of the first node's log.
    pub fn log_folder(&self) -> Result<PathBuf> {
        let first = self.cluster.ids().next().context("a cluster without nodes")?;
        Ok(self.cluster.data_directory(first)?.join(nodes::storage::LOG_FOLDER))
    }
}

/// A new cluster with this configuration does not adopt the shipped rules.
fn leave_out_rules(config: &Path) -> Result<()> {
    let text = std::fs::read_to_string(config).with_context(|| format!("reading {}", config.display()))?;
    let text = text.replace("adopt_shipped = true", "adopt_shipped = false");
    std::fs::write(config, text).with_context(|| format!("writing {}", config.display()))
}

fn source(worker: usize) -> String {
    format!("bench-{worker}")
}

fn token(worker: usize) -> String {
    format!("b{worker}")
}

/// Burning waits for the disk most of the time, so it has its own thread.
async fn burn(dir: PathBuf, public: ClusterPublic, count: u32) -> Result<BurnedLot> {
    tokio::task::spawn_blocking(move || burn_lot(&dir, &public, count, |_| {})).await.context("burning")?
}

/// A boot check takes milliseconds of P-384, so this uses all cores. The terminals use the workers in turn, and those of a
/// worker its connections in turn.
fn boot(
    burned: &BurnedLot,
    codes: &[String],
    region: &RegionName,
    connections: usize,
) -> Result<Vec<Vec<Terminal>>> {
    let firmware = load_firmware(&burned.firmware)?;
    let firmware = &firmware;
    let boot_all = |worker: usize| -> Result<Vec<Terminal>> {
        let subject = format!("muster.v1.{region}.up.{}", source(worker));
        let own = burned.terminals.iter().zip(codes).skip(worker).step_by(WORKERS);
        own.enumerate()
            .map(|(at, (terminal, code))| {
                let spec = simulated_fleet::spec(terminal, Some(code))?;
                let over = at % connections_of(worker, connections);
                Terminal::boot(spec, terminal.record, firmware, &subject, (&token(worker), over))
            })
            .collect()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..WORKERS).map(|worker| scope.spawn(move || boot_all(worker))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, Result<Vec<Terminal>>>| {
            thread.join().map_err(|_| anyhow!("a boot check panicked"))?
        };
        threads.into_iter().map(join).collect()
    })
}

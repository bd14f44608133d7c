//! (c) Three `muster node` processes, one nats-server, real TLS between the nodes, and burned terminals.

use super::Plan;
use super::load::{Pace, WORKERS, Worker, connections_of, open, send};
use super::terminals::Terminal;
use anyhow::{Context as _, Result};
use events::envelope::Ticket;
use events::envelope::ticket::encode_hello;
use nodes::bus::subject::UpKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use testbed::attacker::ScriptedTerminal;
use testbed::cluster::members::DevCluster;
use testbed::cluster::nats::{NatsServer, connect};
use testbed::cluster::sales::{import, issue_codes};
use testbed::cluster::{LocalCluster, LocalPlan, sources};
use testbed::factory::burn;
use testbed::wait;

/// The shortest interval that a cluster may grant. Nodes enforce it, and there are enough terminals to respect it.
const HEARTBEAT_MILLIS: u32 = 100;
const TICKET_WITHIN: Duration = Duration::from_secs(30);
const HELLO_AGAIN_AFTER: Duration = Duration::from_millis(200);

pub struct Stage {
    pub cluster: DevCluster,
    /// By worker.
    pub terminals: Vec<Vec<Terminal>>,
    pub workers: Vec<Worker>,
    _nats: NatsServer,
}

impl Stage {
    /// Each worker is a source. The terminals use the workers in turn, and those of a worker its connections in turn.
    pub async fn set_up(plan: &Plan, dir: &Path) -> Result<Self> {
        let names = (0..WORKERS).map(|worker| format!("b{worker}"));
        let users: Vec<_> = names.map(|name| sources::crowd_user(&name, &name)).collect();
        let local = LocalCluster::start(LocalPlan {
            users: &users,
            gate: false,
            rules: plan.rules,
            heartbeat_millis: HEARTBEAT_MILLIS,
            ..LocalPlan::new(&plan.muster, &plan.nats_server, dir, 3)
        });
        let LocalCluster { nodes: cluster, nats, public, .. } = local.await?;
        let burned = burn(dir, &public, plan.terminals, &|_| {}).await?;
        import(&cluster.api, &burned).await?;
        let codes = issue_codes(&cluster.api, dir, plan.terminals).await?;
        cluster.settle().await?;

        let (url, inbox) =
            (nats.url(), |worker: usize, connection| format!("*.{}.{connection}.>", users[worker].name));
        let workers = open(plan.connections, |worker| connect(&url, &users[worker]), inbox).await?;
        let mut terminals: Vec<Vec<Terminal>> = users.iter().map(|_| Vec::new()).collect();
        for ((terminal, code), worker) in burned.terminals.iter().zip(codes).zip((0..WORKERS).cycle()) {
            let mut scripted = ScriptedTerminal::open(terminal, &burned.lot_firmware, &public)?;
            scripted.code = Some(code.parse()?);
            let over = terminals[worker].len() % connections_of(worker, plan.connections);
            terminals[worker].push(Terminal::new(scripted, &users[worker].name, over));
        }
        Ok(Stage { cluster, terminals, workers, _nats: nats })
    }

    /// A ticket, which is the same for all terminals. Nodes may not listen yet, or have no leader for a moment.
    pub async fn hello(&mut self) -> Result<Ticket> {
        let (terminal, mut lists) = (&self.terminals[0][0], vec![Arc::default(); WORKERS]);
        lists[0] = Arc::new(vec![terminal.request(UpKind::Hello, 0, encode_hello(terminal.scripted.device))]);
        let ticket = wait::poll(TICKET_WITHIN, HELLO_AGAIN_AFTER, async || {
            let run = send(&mut self.workers, &lists, Pace::Window(WORKERS, Duration::from_secs(1))).await?;
            Ok(run.results[0].answers[0]
                .as_ref()
                .and_then(|answer| Ticket::parse_answer(&answer.payload).ok()))
        });
        ticket.await?.context("a hello gets no ticket")
    }

    /// The folder of the first node's log.
    pub fn log_folder(&self) -> Result<PathBuf> {
        let first = self.cluster.ids().next().context("a cluster without nodes")?;
        Ok(self.cluster.data_directory(first)?.join(nodes::storage::LOG_FOLDER))
    }
}

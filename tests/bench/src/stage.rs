//! The system under test (c): three `muster node` processes with TLS between them, one nats-server, and provisioned
//! terminals.

use super::Plan;
use super::load::{Pace, WORKERS, Worker, connections_of, open, send};
use super::processes::MemoryMark;
use super::servers::connect_terminal;
use super::terminals::Terminal;
use anyhow::{Context as _, Result};
use async_nats::ConnectOptions;
use events::ids::GATE;
use nodes::bus::subject::UpKind;
use ops_demo::attacker::ScriptedTerminal;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::nats::{NatsServer, User};
use ops_demo::cluster::sales::{import, issue_codes};
use ops_demo::cluster::{LocalCluster, LocalPlan, sources};
use ops_demo::factory::burn;
use ops_demo::wait;
use protocol::envelope::Ticket;
use protocol::envelope::ticket::encode_hello;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Logins are not measured here, so the server need not pace them.
const LOGINS_PER_SECOND: u32 = 100_000;
const TICKET_WITHIN: Duration = Duration::from_secs(30);
const HELLO_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Terminals by worker, and the workers with their connections.
pub type ConnectedTerminals = (Vec<Vec<Terminal>>, Vec<Worker>);

pub struct Stage {
    pub cluster: DevCluster,
    /// By worker.
    pub terminals: Vec<Vec<Terminal>>,
    pub workers: Vec<Worker>,
    /// Terminals with connections of their own that have not activated.
    pub newcomers: ConnectedTerminals,
    pub before_connections: MemoryMark,
    /// How long the import of all terminals took.
    pub import: Duration,
    _nats: NatsServer,
}

impl Stage {
    /// Each worker is one NATS user. Terminals are assigned round-robin to the workers, and then to each worker's
    /// connections. With `plan.gate`, each terminal logs in on its own connection instead.
    pub async fn set_up(plan: &Plan, dir: &Path) -> Result<Self> {
        let names = (0..WORKERS).map(|worker| format!("b{worker}"));
        let users: Vec<_> = names.map(|name| sources::crowd_user(&name, &name)).collect();
        let local = LocalCluster::start(LocalPlan {
            users: &users,
            gate: plan.gate,
            tls_logins_per_second: plan.gate.then_some(LOGINS_PER_SECOND),
            rules: plan.rules,
            heartbeat_millis: plan.heartbeat_millis,
            ..LocalPlan::new(&plan.muster, &plan.nats_server, dir, 3)
        });
        let LocalCluster { nodes: cluster, nats, public, .. } = local.await?;
        let burned = burn(dir, &public, plan.terminals + plan.newcomers, &|_| {}).await?;
        let began = Instant::now();
        import(&cluster.api, &burned).await?;
        let import = began.elapsed();
        let codes = issue_codes(&cluster.api, dir, plan.terminals + plan.newcomers).await?;
        cluster.settle().await?;

        let mut scripted = Vec::with_capacity(codes.len());
        for (terminal, code) in burned.terminals.iter().zip(codes) {
            let mut opened = ScriptedTerminal::open(terminal, &burned.lot_firmware, &public)?;
            opened.code = Some(code.parse()?);
            scripted.push(opened);
        }
        let newcomers = scripted.split_off(plan.terminals as usize);
        let newcomers = connect(plan, &nats, &users, newcomers, plan.newcomers as usize).await?;
        let before_connections = MemoryMark::now();
        let (terminals, workers) = connect(plan, &nats, &users, scripted, plan.connections).await?;
        Ok(Stage { cluster, terminals, workers, newcomers, before_connections, import, _nats: nats })
    }

    /// Restarts the nodes one by one, which refills the devices' rate limits. The terminals stay connected.
    pub async fn restart_nodes(&mut self) -> Result<()> {
        for node in self.cluster.ids().collect::<Vec<_>>() {
            self.cluster.stop(node).await?;
            self.cluster.launch().await?;
        }
        let cluster = &self.cluster;
        let all_ready = async || {
            let answers = cluster.api.get_from_each::<serde_json::Value>("/health/ready").await;
            Ok(answers.iter().all(|(_, answer)| answer.is_ok()).then_some(()))
        };
        wait::answer("all nodes are ready", TICKET_WITHIN, all_ready).await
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
        Ok(self.cluster.data_directory(first)?.join(nodes_storage::LOG_FOLDER))
    }
}

/// Distributes the terminals over the workers, and opens `connections` for them.
async fn connect(
    plan: &Plan,
    nats: &NatsServer,
    users: &[User],
    scripted: Vec<ScriptedTerminal>,
    connections: usize,
) -> Result<ConnectedTerminals> {
    let source = |worker: usize| if plan.gate { GATE } else { users[worker].name.as_str() };
    let mut terminals: Vec<Vec<Terminal>> = users.iter().map(|_| Vec::new()).collect();
    for (scripted, worker) in scripted.into_iter().zip((0..WORKERS).cycle()) {
        let over = terminals[worker].len() % connections_of(worker, connections);
        terminals[worker].push(Terminal::new(scripted, source(worker), over));
    }
    let url = nats.url();
    let connect = |worker: usize, number: usize| {
        let User { name, password, .. } = users[worker].clone();
        let options = match plan.gate {
            true => terminals[worker][number].scripted.login().options(),
            false => ConnectOptions::with_user_and_password(name, password),
        };
        connect_terminal(options, &url, nats.authority.as_deref())
    };
    let inbox = |worker: usize, number: usize| match plan.gate {
        true => format!("_INBOX_{}.>", terminals[worker][number].scripted.device),
        false => format!("*.{}.{number}.>", source(worker)),
    };
    let workers = open(connections, connect, inbox).await?;
    Ok((terminals, workers))
}

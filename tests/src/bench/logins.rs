//! Measures how long the gate takes to admit all terminals of a region after an outage, and what those that stayed
//! connected notice of it.
//!
//! ```text
//!   100 terminals that stay: a heartbeat a second ── verdicts: median and 99th percentile ── before ▸ meanwhile ──▶
//!   N that come back: wait as agents do ▸ connect ▸ sign the nonce ──▶ nats-server ──▶ one of the nodes
//! ```
//!
//! Those that come back share a few identities and send nothing after the login, so that the load generator needs
//! little of the cores that it shares with the servers.

use super::machine::Machine;
use super::processes::CpuMark;
use super::report::{millis, percentile};
use crate::gate::{GateStage, Terminal, signed};
use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64URL_NOPAD;
use rustix::process::{Resource, getrlimit};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use testbed::cluster::sales::issue_codes;
use testbed::fleet::Acknowledgement;
use testbed::fleet::task::{FleetPlan, Login, SimulatedFleet};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Identities of the terminals that come back.
const IDENTITIES: usize = 64;
/// Open files that the nats-server needs beside those of terminals.
const OTHER_FILES: usize = 250;
/// An agent gives up an attempt after this time.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(10);
const ALL_WITHIN: Duration = Duration::from_secs(300);
const ACTIVE_WITHIN: Duration = Duration::from_secs(60);

pub struct LoginsPlan {
    pub muster: PathBuf,
    pub nats_server: PathBuf,
    pub nodes: u64,
    /// Terminals that come back at once.
    pub logins: usize,
    /// Terminals that stay connected.
    pub staying: u32,
    /// How long verdicts are measured before.
    pub calm: Duration,
}

#[derive(Serialize)]
pub struct LoginsReport {
    #[serde(flatten)]
    pub machine: Machine,
    pub logins: usize,
    pub attempts: usize,
    /// Until half of them were admitted, nine tenths, and all.
    pub seconds: [f64; 3],
    /// Median and 99th percentile, for terminals that stayed connected.
    pub verdict_ms_before: [f64; 2],
    pub verdict_ms_meanwhile: [f64; 2],
    pub cpu_cores: BTreeMap<String, f64>,
    /// The counters of all nodes' gates.
    pub gate: BTreeMap<String, u64>,
}

/// A terminal that was admitted.
struct Admission {
    at: Instant,
    attempts: usize,
    _connection: TcpStream,
}

pub async fn run(plan: &LoginsPlan, say: &dyn Fn(&str)) -> Result<LoginsReport> {
    run_in(super::own_folder()?.path(), plan, say).await
}

/// As [`run`], with its files in this folder.
pub async fn run_in(dir: &Path, plan: &LoginsPlan, say: &dyn Fn(&str)) -> Result<LoginsReport> {
    let allowed = getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok());
    let allowed = allowed.unwrap_or(usize::MAX);
    ensure!(
        plan.logins + OTHER_FILES <= allowed,
        "{allowed} open files are allowed, too few for {} connections: raise `ulimit -n`",
        plan.logins
    );
    let machine = Machine::this();
    say("burning terminals and starting the nodes");
    let terminals = plan.staying + IDENTITIES as u32;
    let stage = GateStage::set_up(&plan.muster, &plan.nats_server, dir, plan.nodes, terminals).await?;
    let mut staying = start_staying(&stage, dir, plan.staying).await?;
    let terminals = (0..IDENTITIES).map(|number| stage.terminal(number)).collect::<Result<Vec<_>>>()?;
    // Activations must not fall into the measurement.
    let are_active = || Ok(staying.counters().activations >= u64::from(plan.staying));
    testbed::wait::until("all terminals are activated", ACTIVE_WITHIN, are_active).await?;
    let calm = Instant::now();
    sleep(plan.calm).await;

    say(&format!("{} terminals come back", plan.logins));
    let (began, cpu) = (Instant::now(), CpuMark::now());
    let admitted = come_back(stage.nats.address, Arc::new(terminals), plan.logins).await?;
    let (ended, cpu_cores) = (Instant::now(), cpu.cores_since());
    let verdicts = staying.end().await?.acknowledged;
    let mut after: Vec<Duration> = admitted.iter().map(|terminal| terminal.at - began).collect();
    after.sort_unstable();
    Ok(LoginsReport {
        machine,
        logins: admitted.len(),
        attempts: admitted.iter().map(|terminal| terminal.attempts).sum(),
        seconds: [0.5, 0.9, 1.0].map(|part| percentile(&after, part).as_secs_f64()),
        verdict_ms_before: waited(&verdicts, calm, began)?,
        verdict_ms_meanwhile: waited(&verdicts, began, ended)?,
        cpu_cores,
        gate: gate_counters(&stage).await,
    })
}

async fn start_staying(stage: &GateStage, dir: &Path, count: u32) -> Result<SimulatedFleet> {
    let codes = issue_codes(&stage.cluster.api, dir, count).await?;
    SimulatedFleet::start(FleetPlan {
        nats_url: stage.nats.url(),
        login: Login::Source(&stage.shop, "crowd"),
        cluster: &stage.keyring.public(),
        firmware: &stage.burned.lot_firmware,
        terminals: &stage.burned.terminals[IDENTITIES..],
        codes: &codes,
        flash: None,
    })
}

async fn come_back(
    server: SocketAddr,
    terminals: Arc<Vec<Terminal>>,
    count: usize,
) -> Result<Vec<Admission>> {
    let mut coming = JoinSet::new();
    for number in 0..count {
        let terminals = terminals.clone();
        coming.spawn(async move {
            let mut attempts = 0;
            loop {
                attempts += 1;
                sleep(back_off(attempts)).await;
                let attempt = log_in(server, &terminals[number % terminals.len()]);
                if let Ok(Ok(connection)) = timeout(ATTEMPT_WITHIN, attempt).await {
                    return Admission { at: Instant::now(), attempts, _connection: connection };
                }
            }
        });
    }
    timeout(ALL_WITHIN, coming.join_all()).await.context("some terminals were still refused after minutes")
}

/// As agents do: full jitter below 250 ms doubled with each attempt, at most 30 s.
fn back_off(attempt: usize) -> Duration {
    let bound = (250_u64 << attempt.min(10)).min(30_000);
    Duration::from_millis(getrandom::u64().unwrap_or_default() % bound)
}

/// A connection that was admitted.
async fn log_in(server: SocketAddr, terminal: &Terminal) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(server).await?;
    let mut lines = BufReader::new(&mut stream);
    let mut line = String::new();
    lines.read_line(&mut line).await?;
    let info: serde_json::Value = serde_json::from_str(line.strip_prefix("INFO ").context("no greeting")?)?;
    let nonce = info["nonce"].as_str().context("no nonce")?;
    let auth = signed(&terminal.device.to_string(), &terminal.key, nonce.as_bytes());
    let signature = BASE64URL_NOPAD.encode(&auth.signature.unwrap_or_default());
    let connect = serde_json::json!({
        "verbose": false, "pedantic": false, "user": auth.username, "nkey": auth.nkey, "sig": signature,
    });
    lines.get_mut().write_all(format!("CONNECT {connect}\r\nPING\r\n").as_bytes()).await?;
    loop {
        line.clear();
        ensure!(lines.read_line(&mut line).await? > 0, "the server closed the connection");
        match line.trim() {
            "PONG" => return Ok(stream),
            // The server asks, too, if it takes long.
            said => ensure!(!said.starts_with("-ERR"), "{said}"),
        }
    }
}

/// Median and 99th percentile of the time to the verdicts that came in this interval.
fn waited(verdicts: &[Acknowledgement], from: Instant, until: Instant) -> Result<[f64; 2]> {
    let within = verdicts.iter().filter(|verdict| (from..until).contains(&verdict.at));
    let mut waited: Vec<Duration> = within.map(|verdict| verdict.after).collect();
    ensure!(!waited.is_empty(), "terminals that stayed connected got no verdicts");
    waited.sort_unstable();
    Ok([0.5, 0.99].map(|part| millis(percentile(&waited, part))))
}

async fn gate_counters(stage: &GateStage) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for (name, count) in stage.cluster.statuses().await.into_iter().flat_map(|status| status.counters) {
        if name.starts_with("gate_") && count > 0 {
            *all.entry(name).or_default() += count;
        }
    }
    all
}

impl LoginsReport {
    #[must_use]
    pub fn text(&self) -> String {
        let LoginsReport { machine, logins, attempts, seconds: [half, most, all], .. } = self;
        let mut text = format!(
            "{machine}\n{logins} terminals came back at once: half were admitted after {half:.1} s, nine tenths after \
             {most:.1} s, all after {all:.1} s, with {:.1} attempts each\nverdicts for terminals that stayed connected:",
            *attempts as f64 / (*logins).max(1) as f64,
        );
        for (when, [median, late]) in
            [("before", self.verdict_ms_before), ("meanwhile", self.verdict_ms_meanwhile)]
        {
            let _ = write!(text, " p50 {median:.1} ms, p99 {late:.1} ms {when};");
        }
        let _ = write!(text, "\ncores:");
        for (process, cores) in &self.cpu_cores {
            let _ = write!(text, " {process} {cores:.2};");
        }
        let _ = write!(text, "\ngate: {:?}", self.gate);
        text
    }
}

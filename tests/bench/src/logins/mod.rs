//! Measures how long a region's terminals take to reconnect after an outage, and the effect on terminals that stay
//! connected.
//!
//! ```text
//!   100 connected terminals, one heartbeat/s each ── verdict latency: p50 and p99 ── before ▸ during ──▶
//!   N reconnecting, three runs: wait ▸ connect ▸ TLS ▸ sign the nonce ──▶ nats-server ──▶ one of the nodes
//! ```
//!
//! | Module | Purpose |
//! |---|---|
//! | `storm` | Reconnects terminals over real connections |
//! | `simulated` | Simulates a large region with the measured costs |
//! | `report` | Formats the results |

mod report;
mod simulated;
mod storm;

pub use report::{LoginsReport, Measured};

use super::machine::Machine;
use super::processes::CpuMark;
use super::report::{millis, percentile};
use anyhow::{Context as _, Result, ensure};
use ops_demo::cluster::LocalPlan;
use ops_demo::cluster::sales::issue_codes;
use ops_demo::fleet::Acknowledgement;
use ops_demo::fleet::task::{FleetPlan, Login, SimulatedFleet};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;
use simulated::Costs;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use storm::Region;
use tests_lab::auth_callout::CalloutStage;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// The number of identities that the reconnecting terminals share.
const IDENTITIES: usize = 64;
/// Open files that the nats-server needs beside those of terminals.
const OTHER_FILES: u64 = 250;
const ACTIVE_WITHIN: Duration = Duration::from_mins(1);

pub struct LoginsPlan {
    pub muster: PathBuf,
    pub nats_server: PathBuf,
    pub nodes: u64,
    /// Terminals that reconnect at the same time.
    pub logins: usize,
    /// The server's limit.
    pub logins_per_second: u32,
    /// Terminals that stay connected.
    pub staying: u32,
    /// How long verdict latency is measured before each reconnect storm.
    pub calm: Duration,
    /// Terminals of the simulated region.
    pub simulated: u64,
}

/// How terminals schedule their login attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Pacing {
    /// One after the other, at exactly the server's limit. No real terminals can do that.
    Perfect,
    /// With the reconnect spread that nodes announce to a region of this size.
    NewAgents,
    ReleasedAgents,
}

pub async fn run(plan: &LoginsPlan, say: &dyn Fn(&str)) -> Result<LoginsReport> {
    run_in(super::own_folder()?.path(), plan, say).await
}

/// As [`run`], with its files in this folder.
pub async fn run_in(dir: &Path, plan: &LoginsPlan, say: &dyn Fn(&str)) -> Result<LoginsReport> {
    allow_files(plan.logins as u64)?;
    let machine = Machine::this();
    say("burning terminals and starting the nodes");
    let cluster = LocalPlan {
        tls_logins_per_second: Some(plan.logins_per_second),
        ..LocalPlan::new(&plan.muster, &plan.nats_server, dir, plan.nodes)
    };
    let stage = CalloutStage::of(cluster, plan.staying + IDENTITIES as u32).await?;
    let (mut staying, _thread) = start_staying(&stage, dir, plan.staying).await?;
    let terminals = (0..IDENTITIES).map(|number| stage.terminal(number)).collect::<Result<_>>()?;
    let region = Region::new(&stage.nats, terminals, plan)?;
    // Activations must finish before the measurement starts.
    let are_active = || Ok(staying.counters().activations >= u64::from(plan.staying));
    ops_demo::wait::until("all terminals are activated", ACTIVE_WITHIN, are_active).await?;

    let mut runs = Vec::new();
    for pacing in [Pacing::Perfect, Pacing::NewAgents, Pacing::ReleasedAgents] {
        let calm = Instant::now();
        sleep(plan.calm).await;
        say(&format!("{} terminals come back: {pacing}", plan.logins));
        let (began, cpu) = (Instant::now(), CpuMark::now());
        let (admitted, mut connections) = region.come_back(pacing).await?;
        runs.push((pacing, admitted, [calm, began, Instant::now()], cpu.cores_since()));
        connections.shutdown().await;
        // The server must finish closing these connections before the next measurement starts.
        sleep(plan.calm / 2).await;
    }
    let verdicts = staying.end().await?.acknowledged;
    let mut measured = Vec::new();
    for (pacing, admitted, [calm, began, ended], cpu_cores) in runs {
        let after: Vec<Duration> = admitted.iter().map(|terminal| terminal.at - began).collect();
        let server = cpu_cores.iter().filter(|(process, _)| process.starts_with("nats-server"));
        let server_ms = server.map(|(_, cores)| cores * millis(ended - began)).sum::<f64>();
        measured.push(Measured {
            pacing,
            seconds: [0.5, 0.9, 1.0].map(|part| percentile(&after, part).as_secs_f64()),
            attempts_each: admitted.iter().map(|terminal| terminal.attempts as f64).sum::<f64>()
                / plan.logins as f64,
            server_ms_each: server_ms / plan.logins as f64,
            verdict_ms_before: waited(&verdicts, calm, began)?,
            verdict_ms_meanwhile: waited(&verdicts, began, ended)?,
            cpu_cores,
        });
    }
    let gate = gate_counters(&stage).await;
    say("simulating a large region");
    let costs = Costs::of(&measured).context("nothing was measured")?;
    Ok(LoginsReport {
        machine,
        logins: plan.logins,
        logins_per_second: plan.logins_per_second,
        simulated: simulated::cases(plan, costs),
        measured,
        costs,
        gate,
    })
}

/// Raises the limit of open files as far as this process may. The server inherits that.
pub(super) fn allow_files(logins: u64) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let most = maximum.unwrap_or(u64::MAX).saturating_sub(OTHER_FILES);
    ensure!(logins <= most, "the limit of open files (`ulimit -Hn`) allows {most} connections, not {logins}");
    Ok(())
}

/// Starts the terminals that stay connected. They run on their own thread, so that their verdicts do not queue behind
/// the storm's tasks. The thread exits when the sender is dropped.
async fn start_staying(
    stage: &CalloutStage,
    dir: &Path,
    count: u32,
) -> Result<(SimulatedFleet, oneshot::Sender<()>)> {
    let codes = issue_codes(&stage.cluster.api, dir, count).await?;
    let plan = FleetPlan {
        nats_url: stage.nats.url(),
        login: Login::Source(&stage.shop, "crowd"),
        cluster: &stage.keyring.public(),
        firmware: &stage.burned.lot_firmware,
        terminals: &stage.burned.terminals[IDENTITIES..],
        codes: &codes,
        flash: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (handle, (keep, ended)) = (runtime.handle().clone(), oneshot::channel());
    std::thread::spawn(move || runtime.block_on(ended));
    let _entered = handle.enter();
    Ok((SimulatedFleet::start_with_authority(plan, stage.nats.authority.clone())?, keep))
}

/// Median and 99th percentile of the time to the verdicts that were waited for in this interval.
fn waited(verdicts: &[Acknowledgement], from: Instant, until: Instant) -> Result<[f64; 2]> {
    let within = verdicts.iter().filter(|verdict| verdict.at >= from && verdict.at - verdict.after < until);
    let mut waited: Vec<Duration> = within.map(|verdict| verdict.after).collect();
    ensure!(!waited.is_empty(), "terminals that stayed connected got no verdicts");
    waited.sort_unstable();
    Ok([0.5, 0.99].map(|part| millis(percentile(&waited, part))))
}

async fn gate_counters(stage: &CalloutStage) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for (name, count) in stage.cluster.statuses().await.into_iter().flat_map(|status| status.counters) {
        if name.starts_with("gate_") && count > 0 {
            *all.entry(name).or_default() += count;
        }
    }
    all
}

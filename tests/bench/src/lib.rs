//! The benchmark: compares muster with other systems, in one run on one machine.
//!
//! ```text
//!   engines.rs     P-384 arithmetic, both engines, all cores
//!   echo.rs        (a) a bare NATS request and its echo           ─┐
//!   jetstream.rs   (b) JetStream R3 on files: default, sync always ├─ load.rs drives all of them alike:
//!   pipeline.rs    (d) the latter with a consumer (judge.rs) that  │  same client, connections, windows,
//!                      decrypts, validates and replies             │  payload bytes
//!   stage.rs       (c) three `muster node`s, real TLS              │
//!   terminals.rs       encrypts requests, decrypts replies        ─┘
//!   activations.rs, heartbeats.rs, failover.rs   the workloads for (c)
//!   fleet.rs       (c) in an open loop, with up to a million terminals that send once a minute
//!   connected.rs   (a), (b) and (c) with a TLS connection per terminal; open_loop.rs: at fixed rates
//!   baseline.rs    the fleets and the failover of another build, for comparison
//!   changes.rs     API writes, in one region and across regions
//!   servers.rs, plain_load.rs   shared by (a), (b) and (d)
//!   processes.rs   CPU and memory by process      log_bytes.rs   log size on disk
//!   open_files.rs  the connection limit set by file descriptors
//!   report.rs      JSON or table output; goals.rs: performance goals; machine.rs: hardware description
//!   chart.rs       the rates of muster and its peers, as a picture
//!   cost/          nats-server and the nodes at the real heartbeat rate: `muster-bench cost`
//!   alone.rs       only (c), for profiling: `muster-bench alone`
//!   detection.rs   (c) with all rules and without any: `muster-bench detection`
//!   back_test.rs   a back-test on one week of a million terminals: `muster-bench back-test`
//!   age/           the same jobs on a short and on a long history: `muster-bench age`
//!   restart.rs     restart time of a node with a large fleet, and queries.rs on it: `muster-bench restart`
//!   logins/        all terminals of a region log in through the auth callout at once: `muster-bench logins`
//!   authorizer/    `muster authorizer` versus an endpoint that always returns 200: `muster-bench authorizer`
//!   botnet/        paying terminals during an attack by zombies: `muster-bench botnet`
//!   nats_client.rs the terminals' NATS client in logins/ and botnet/
//!   replay/        log replay versus a JetStream consumer: `muster-bench replay`
//! ```
//!
//! Rounds are interleaved (a, b, d, c, a, b, d, c), so that other load on the machine affects all systems. Requests are
//! prepared before the measurement and replies are checked after it, so the load generator does little work during it,
//! and the same work for every system. All servers listen only on loopback.

mod activations;
pub mod age;
pub mod alone;
pub mod authorizer;
pub mod back_test;
mod baseline;
pub mod botnet;
mod changes;
mod chart;
mod connected;
pub mod cost;
pub mod detection;
mod echo;
mod engines;
mod failover;
mod fleet;
pub mod frauds;
mod goals;
mod heartbeats;
mod jetstream;
mod judge;
pub mod licenses;
mod load;
mod log_bytes;
pub mod logins;
mod machine;
mod nats_client;
mod open_files;
mod open_loop;
mod pipeline;
mod plain_load;
mod processes;
mod queries;
pub mod regions;
pub mod replay;
mod report;
pub mod restart;
mod servers;
mod stage;
mod table;
mod terminals;

pub use echo::respond;
pub use judge::judge;
pub use open_files::check as check_connections;
pub use report::Report;

use anyhow::{Context as _, Result};
use load::Pace;
use report::{Round, System};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The size of the measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    pub muster: PathBuf,
    /// Another build, with which the fleets and the failover are measured too.
    pub baseline: Option<PathBuf>,
    pub nats_server: PathBuf,
    pub terminals: u32,
    /// The interval that the cluster grants. Closed loops need the shortest one, since nodes enforce it.
    pub heartbeat_millis: u32,
    /// The number of NATS connections that the terminals share, which is the same for every system.
    pub connections: usize,
    /// Each terminal has its own connection with TLS, and logs in at the auth callout.
    pub gate: bool,
    /// Terminals of [`Part::Connected`].
    pub connected: u32,
    /// Further terminals, which activate while the others send heartbeats.
    pub newcomers: u32,
    /// The fleet sizes of [`Part::Fleet`].
    pub fleets: Vec<u32>,
    /// The size of the nodes' session-key cache in [`Part::Fleet`], if it is not the default.
    pub sessions_kept: Option<u32>,
    /// The parts to measure. Empty means all of them.
    pub only: Vec<Part>,
    pub windows: Vec<usize>,
    pub rounds: usize,
    /// How long each measurement sends.
    pub measure_for: Duration,
    /// How long each measurement of an open loop with TLS sends.
    pub open_loop_for: Duration,
    /// The most requests that one measurement prepares.
    pub requests_max: usize,
    /// How long each engine is measured.
    pub engine_for: Duration,
    pub resume_passes: usize,
    pub kills: usize,
    /// The clusters use the shipped rules and policies, as new ones do.
    pub rules: bool,
    /// A very small run, which tests the benchmark and says nothing about speed.
    pub smoke: bool,
}

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Log bytes and CPU time per heartbeat, with terminals that each send once a minute
    Fleet,
    /// Heartbeats with one TLS connection per terminal, concurrent activations, and the import
    Connected,
    /// Heartbeats over a few connections, activations, resumes and fail-over
    Windows,
    /// Only the failover of `windows`
    Failover,
    /// Writes through the operator API
    Changes,
    /// Log replay
    Fold,
}

/// The folder for a run's files, relative to the working directory.
const RUNS_FOLDER: &str = ".dev";
/// The window for which the goals are defined.
const GOAL_WINDOW: usize = 1024;

impl Plan {
    #[must_use]
    pub fn full(muster: PathBuf, nats_server: PathBuf) -> Self {
        Plan {
            muster,
            baseline: None,
            nats_server,
            terminals: 4_000,
            heartbeat_millis: 100,
            connections: load::WORKERS,
            gate: false,
            connected: 10_000,
            newcomers: 0,
            sessions_kept: None,
            fleets: vec![1_000, 10_000, 100_000, 1_000_000],
            only: Vec::new(),
            windows: vec![64, GOAL_WINDOW, 8192],
            rounds: 3,
            measure_for: Duration::from_secs(3),
            open_loop_for: Duration::from_secs(8),
            requests_max: 1_000_000,
            engine_for: Duration::from_secs(2),
            resume_passes: 3,
            kills: 20,
            rules: true,
            smoke: false,
        }
    }

    #[must_use]
    pub fn smoke(muster: PathBuf, nats_server: PathBuf) -> Self {
        Plan {
            terminals: 48,
            connections: 10,
            connected: 20,
            fleets: vec![240],
            open_loop_for: Duration::from_millis(300),
            windows: vec![64],
            rounds: 1,
            measure_for: Duration::from_millis(300),
            requests_max: 1_000,
            engine_for: Duration::from_millis(50),
            resume_passes: 1,
            kills: 1,
            smoke: true,
            ..Plan::full(muster, nats_server)
        }
    }

    /// This plan with the terminals of [`Part::Connected`].
    #[must_use]
    pub fn through_the_gate(&self) -> Self {
        Plan { gate: true, terminals: self.connected, connections: self.connected as usize, ..self.clone() }
    }

    /// The window of this plan for the goals.
    fn goal_window(&self) -> usize {
        if self.windows.contains(&GOAL_WINDOW) { GOAL_WINDOW } else { self.windows[0] }
    }
}

/// Measures everything. `say` reports the progress.
pub async fn run(plan: &Plan, say: &dyn Fn(&str)) -> Result<Report> {
    let mut report = Report::begin(plan);
    let has = |part| plan.only.is_empty() || plan.only.contains(&part);
    let baseline = plan.baseline.clone().map(|muster| Plan { muster, ..plan.clone() });
    for &terminals in plan.fleets.iter().filter(|_| has(Part::Fleet)) {
        report.fleets.push(fleet::measure(plan, terminals, own_folder()?.path(), say).await?);
        if let Some(baseline) = &baseline {
            say("the same with the baseline");
            let figures = fleet::measure(baseline, terminals, own_folder()?.path(), say).await?;
            report.baseline.get_or_insert_default().fleets.push(figures);
        }
    }
    if has(Part::Connected) {
        report.connected = Some(connected::measure(plan, own_folder()?.path(), say).await?);
    }
    if has(Part::Windows) {
        windows(plan, own_folder()?.path(), &mut report, say).await?;
    }
    if (has(Part::Windows) || has(Part::Failover)) && plan.kills > 0 {
        say(&format!("killing the leader {} times", plan.kills));
        report.failover = Some(failover::measure(plan, own_folder()?.path()).await?);
        if let Some(baseline) = &baseline {
            report.baseline.get_or_insert_default().failover =
                Some(failover::measure(baseline, own_folder()?.path()).await?);
        }
    }
    if has(Part::Changes) {
        say("operators' changes");
        report.changes = changes::measure(plan, own_folder()?.path()).await?;
    }
    if has(Part::Fold) {
        say("folding a log");
        report.folded_per_second = Some(replay::fold_rate(plan, own_folder()?.path())?);
    }
    report.conclude();
    Ok(report)
}

async fn windows(plan: &Plan, dir: &Path, report: &mut Report, say: &dyn Fn(&str)) -> Result<()> {
    say(&format!("burning {} terminals and starting three nodes", plan.terminals));
    let mut stage = stage::Stage::set_up(plan, dir).await?;
    say("activations, and P-384 arithmetic before and after");
    let before = engines::measure(plan.engine_for);
    let activations = activations::activate(&mut stage).await?;
    report.activated(activations, engines::mean(before, engines::measure(plan.engine_for)));
    say("resumes");
    report.resumes = activations::resume(&mut stage, plan.resume_passes).await?;

    say("starting the servers that it is compared with");
    let (mut echo, echo_processes) = echo::start(plan, &dir.join("echo")).await?;
    let default_servers = jetstream::Servers::start(plan, dir, false)?;
    let always_servers = jetstream::Servers::start(plan, dir, true)?;
    let mut default = default_servers.load(plan).await?;
    let mut always = always_servers.load(plan).await?;
    let mut pipeline = pipeline::Pipeline::start(&always_servers, plan, &dir.join("pipeline")).await?;
    for number in 1..=plan.rounds {
        for &window in &plan.windows {
            say(&format!("round {number} of {}, window {window}", plan.rounds));
            let pace = Pace::Window(window, plan.measure_for);
            let mut round = Round { number, window, systems: Default::default() };
            round.systems.insert(System::Echo, echo.measure(plan, pace).await?);
            round.systems.insert(System::JetStreamDefault, default.measure(plan, pace).await?);
            round.systems.insert(System::JetStreamAlways, always.measure(plan, pace).await?);
            round.systems.insert(System::Pipeline, pipeline.measure(plan, pace).await?);
            round.systems.insert(System::Muster, heartbeats::measure(&mut stage, plan, pace).await?);
            report.rounds.push(round);
        }
    }
    say("half load");
    let window = plan.goal_window();
    let pace = Pace::PerSecond(report.median_rate(System::Muster, window) / 2.0, plan.measure_for);
    report.half_load.insert(System::Echo, echo.measure(plan, pace).await?);
    report.half_load.insert(System::Muster, heartbeats::measure(&mut stage, plan, pace).await?);
    drop((echo, echo_processes, default, always, pipeline, default_servers, always_servers));
    Ok(())
}

fn own_folder() -> Result<tempfile::TempDir> {
    std::fs::create_dir_all(RUNS_FOLDER).with_context(|| format!("creating {RUNS_FOLDER}"))?;
    tempfile::Builder::new().prefix("bench-").tempdir_in(RUNS_FOLDER).context("a directory of its own")
}

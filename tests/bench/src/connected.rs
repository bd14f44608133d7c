//! Measures a production-like setup: each terminal has its own TLS connection, and muster's terminals log in through
//! the NATS auth callout.
//!
//! The systems run one after the other, because the load generator may not have enough file descriptors for all of
//! them.

use super::activations::{SessionRequests, seal_activation};
use super::load::{Pace, close, send};
use super::open_loop::{self, OpenLoopFigures};
use super::processes::MemoryMark;
use super::report::{Measurement, System, by_process, median};
use super::stage::Stage;
use super::{Plan, activations, echo, heartbeats, jetstream};
use crate::table::{Row, markdown};
use anyhow::Result;
use nodes_api::{Done, SetHeartbeatInterval};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;

/// The default heartbeat interval, from which the latency budget of routine heartbeats follows.
const DEFAULT_INTERVAL_MILLIS: u32 = 60_000;
/// One new terminal activates during the load for every this many terminals that send heartbeats.
const TERMINALS_PER_NEWCOMER: u32 = 25;

#[derive(Clone, Debug, Serialize)]
pub struct ConnectedFigures {
    pub connections: usize,
    pub window: usize,
    pub systems: BTreeMap<System, SystemFigures>,
    pub open_loop: OpenLoopFigures,
    /// How long the import of these terminals took.
    pub import_seconds: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct SystemFigures {
    pub rounds: Vec<Measurement>,
    /// The memory growth of each process per connection: after all logins, and after the load.
    pub kib_after_login: BTreeMap<String, f64>,
    pub kib_after_load: BTreeMap<String, f64>,
}

pub async fn measure(plan: &Plan, dir: &Path, say: &dyn Fn(&str)) -> Result<ConnectedFigures> {
    let newcomers = plan.connected.div_ceil(TERMINALS_PER_NEWCOMER).next_multiple_of(2);
    let plan = &Plan { newcomers, ..plan.through_the_gate() };
    let (connections, window, mut systems) = (plan.connections, plan.goal_window(), BTreeMap::new());
    let pace = Pace::Window(window, plan.measure_for);

    say(&format!("provisioning {connections} terminals, which log in and activate"));
    let mut stage = Stage::set_up(plan, dir).await?;
    let import_seconds =
        stage.import.as_secs_f64() * connections as f64 / f64::from(plan.terminals + newcomers);
    let memory = stage.before_connections.clone();
    let kib_after_login = memory.kib_each(connections);
    activations::activate(&mut stage).await?;
    let closed = rounds(plan, &memory, async || heartbeats::measure(&mut stage, plan, pace).await).await?;
    say("the same in an open loop");
    let mut open_loop = muster_in_open_loop(&mut stage, plan, closed.rate()).await?;
    systems.insert(System::Muster, SystemFigures { kib_after_login, ..closed });
    close(&mut stage.workers).await?;
    drop(stage);

    say(&format!("{connections} connections to JetStream"));
    let servers = jetstream::Servers::start(plan, dir, true)?;
    let mut load = servers.load(plan).await?;
    let memory = load.before_connections.clone();
    let closed = rounds(plan, &memory, async || load.measure(plan, pace).await).await?;
    let results =
        open_loop::measure(plan, closed.rate(), async |pace| load.measure(plan, pace).await).await?;
    open_loop.systems.insert(System::JetStreamAlways, results);
    systems.insert(System::JetStreamAlways, closed);
    close(&mut load.workers).await?;
    drop(servers);

    say(&format!("{connections} connections to the echo"));
    let (mut load, _processes) = echo::start(plan, &dir.join("echo")).await?;
    let memory = load.before_connections.clone();
    systems.insert(System::Echo, rounds(plan, &memory, async || load.measure(plan, pace).await).await?);
    close(&mut load.workers).await?;
    Ok(ConnectedFigures { connections, window, systems, open_loop, import_seconds })
}

/// The cluster gets the default interval, so that it batches as it would for a larger fleet. Each connection stands for
/// many terminals and exceeds a device's rate, so the nodes restart before each measurement to refill the burst limits.
async fn muster_in_open_loop(stage: &mut Stage, plan: &Plan, closed_loop: f64) -> Result<OpenLoopFigures> {
    let request = SetHeartbeatInterval {
        heartbeat_ms: DEFAULT_INTERVAL_MILLIS,
        by: None,
        reason: "benchmark".to_owned(),
    };
    let _: Done = stage.cluster.api.post("/v1/heartbeat-interval", &request).await?;
    // A verdict tells each terminal the new interval.
    heartbeats::measure(stage, plan, Pace::Window(plan.goal_window(), plan.measure_for)).await?;
    let results = open_loop::measure(plan, closed_loop, async |pace| {
        stage.restart_nodes().await?;
        heartbeats::measure(stage, plan, pace).await
    });
    let results = results.await?;

    stage.restart_nodes().await?;
    let (mut terminals, mut workers) = std::mem::take(&mut stage.newcomers);
    let requests =
        SessionRequests::seal(&mut terminals, (0, usize::MAX), &stage.hello().await?, seal_activation)?;
    let (lasts, highest) =
        (plan.open_loop_for, results.highest.as_ref().map_or(closed_loop, |m| m.per_second));
    let pace = Pace::PerSecond(f64::from(plan.newcomers) / lasts.as_secs_f64(), lasts);
    let activating = send(&mut workers, &requests.lists, pace);
    let (_, run) =
        heartbeats::measure_beside(stage, plan, Pace::PerSecond(highest / 2.0, lasts), activating).await?;
    let activations = Some(requests.open_answers(&mut terminals, run?));
    Ok(OpenLoopFigures { systems: BTreeMap::from([(System::Muster, results)]), activations })
}

async fn rounds(
    plan: &Plan,
    memory: &MemoryMark,
    mut send: impl AsyncFnMut() -> Result<Measurement>,
) -> Result<SystemFigures> {
    let (kib_after_login, mut rounds) = (memory.kib_each(plan.connections), Vec::new());
    // The first messages of a connection allocate its buffers.
    send().await?;
    for _ in 0..plan.rounds {
        rounds.push(send().await?);
    }
    Ok(SystemFigures { rounds, kib_after_login, kib_after_load: memory.kib_each(plan.connections) })
}

impl ConnectedFigures {
    /// The ratio of muster's median throughput to that of `to`.
    pub fn ratio(&self, to: System) -> f64 {
        let rate = |system| self.systems.get(&system).map(SystemFigures::rate);
        rate(System::Muster).zip(rate(to)).map_or(f64::NAN, |(muster, other)| muster / other)
    }

    /// The measurements in which every request should be answered, with their names.
    pub fn measurements(&self) -> impl Iterator<Item = (String, System, &Measurement)> {
        let closed = self.systems.iter().map(|(system, figures)| ("connected", *system, &figures.rounds[..]));
        let open = self
            .open_loop
            .systems
            .iter()
            .map(|(system, results)| ("open loop", *system, &results.steady[..]));
        let activations = ("activations beside load", System::Muster, self.open_loop.activations.as_slice());
        let all = closed.chain(open).chain([activations]);
        all.flat_map(|(name, system, rounds)| {
            rounds.iter().map(move |round| (name.to_owned(), system, round))
        })
    }

    pub fn table(&self) -> String {
        let ConnectedFigures { connections, window, import_seconds, .. } = self;
        let mut text = self.open_loop.table(*connections);
        text += &markdown(self.systems.iter().map(|(system, figures)| {
            let rates = Vec::from_iter(figures.rounds.iter().map(|round| format!("{:.0}", round.per_second)));
            Row::new(format!("{connections} connections with TLS, window {window}"), system.name())
                .number("per second", 0, figures.rate())
                .text("rounds", rates.join(", "))
                .number("p50 ms", 1, figures.median(|round| round.p50_ms))
                .number("p99 ms", 1, figures.median(|round| round.p99_ms))
                .number("muster to it", 2, self.ratio(*system))
                .text("µs of CPU each", by_process(&figures.micros_each()))
                .text("KiB a connection after login", by_process(&figures.kib_after_login))
                .text("after the load", by_process(&figures.kib_after_load))
        }));
        text + &format!("import of {connections} terminals: {import_seconds:.1} s\n\n")
    }
}

impl SystemFigures {
    fn rate(&self) -> f64 {
        self.median(|round| round.per_second)
    }

    fn median(&self, of: impl Fn(&Measurement) -> f64) -> f64 {
        median(self.rounds.iter().map(of).collect())
    }

    /// CPU time for one heartbeat, by process.
    fn micros_each(&self) -> BTreeMap<String, f64> {
        let processes = self.rounds.iter().flat_map(|round| round.cpu_cores.keys());
        let micros =
            |name| self.median(|round| round.cpu_cores.get(name).unwrap_or(&0.0) * 1e6 / round.per_second);
        processes.map(|name: &String| (name.clone(), micros(name))).collect()
    }
}

//! Measures the real case: each terminal has its own connection with TLS, and those of muster logged in at the gate.
//!
//! The systems run one after the other, because the load generator may not have enough open files for all of them.

use super::load::{Pace, close};
use super::processes::MemoryMark;
use super::report::{Measurement, System, by_process, median};
use super::stage::Stage;
use super::{Plan, activations, echo, heartbeats, jetstream};
use anyhow::Result;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

#[derive(Clone, Debug, Serialize)]
pub struct ConnectedFigures {
    pub connections: usize,
    pub window: usize,
    pub systems: BTreeMap<System, SystemFigures>,
    /// How long the import of these terminals took.
    pub import_seconds: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct SystemFigures {
    pub rounds: Vec<Measurement>,
    /// The growth of each process for one connection: after all logins, and after the load.
    pub kib_after_login: BTreeMap<String, f64>,
    pub kib_after_load: BTreeMap<String, f64>,
}

pub async fn measure(plan: &Plan, dir: &Path, say: &dyn Fn(&str)) -> Result<ConnectedFigures> {
    let plan = &plan.through_the_gate();
    let (connections, window, mut systems) = (plan.connections, plan.goal_window(), BTreeMap::new());
    let pace = Pace::Window(window, plan.measure_for);

    say(&format!("burning {connections} terminals, which log in at the gate and activate"));
    let mut stage = Stage::set_up(plan, dir).await?;
    let (import_seconds, memory) = (stage.import.as_secs_f64(), stage.before_connections.clone());
    let kib_after_login = memory.kib_each(connections);
    activations::activate(&mut stage).await?;
    let send = async || heartbeats::measure(&mut stage, plan, pace).await;
    systems.insert(System::Muster, SystemFigures { kib_after_login, ..rounds(plan, &memory, send).await? });
    close(&mut stage.workers).await?;
    drop(stage);

    say(&format!("{connections} connections to JetStream"));
    let servers = jetstream::Servers::start(plan, dir, true)?;
    let mut load = servers.load(plan).await?;
    let memory = load.before_connections.clone();
    systems.insert(
        System::JetStreamAlways,
        rounds(plan, &memory, async || load.measure(plan, pace).await).await?,
    );
    close(&mut load.workers).await?;
    drop(servers);

    say(&format!("{connections} connections to the echo"));
    let (mut load, _processes) = echo::start(plan, &dir.join("echo")).await?;
    let memory = load.before_connections.clone();
    systems.insert(System::Echo, rounds(plan, &memory, async || load.measure(plan, pace).await).await?);
    close(&mut load.workers).await?;
    Ok(ConnectedFigures { connections, window, systems, import_seconds })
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
    /// Of the median rates.
    pub fn ratio(&self, to: System) -> f64 {
        let rate = |system| Some(self.systems.get(&system)?.median(|round| round.per_second));
        rate(System::Muster).zip(rate(to)).map_or(f64::NAN, |(muster, other)| muster / other)
    }

    pub fn table(&self) -> String {
        let ConnectedFigures { connections, window, import_seconds, .. } = self;
        let mut text = format!(
            "| {connections} connections with TLS, window {window} | per second | rounds | p50 ms | p99 ms | muster to it \
             | µs of CPU each | KiB a connection after login | after the load |\n|---|---|---|---|---|---|---|---|---|\n"
        );
        for (system, figures) in &self.systems {
            let rates: Vec<_> =
                figures.rounds.iter().map(|round| format!("{:.0}", round.per_second)).collect();
            let _ = writeln!(
                text,
                "| {} | {:.0} | {} | {:.1} | {:.1} | {:.2} | {} | {} | {} |",
                system.name(),
                figures.median(|round| round.per_second),
                rates.join(", "),
                figures.median(|round| round.p50_ms),
                figures.median(|round| round.p99_ms),
                self.ratio(*system),
                by_process(&figures.micros_each()),
                by_process(&figures.kib_after_login),
                by_process(&figures.kib_after_load),
            );
        }
        text + &format!("\nimport of {connections} terminals: {import_seconds:.1} s\n\n")
    }
}

impl SystemFigures {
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

//! The cost of the whole system: one TLS connection for each terminal, one heartbeat a minute, and nats-server with the
//! settings that each version ships.

use super::goals::{self, Goal, at_least, at_most};
use super::load::{Pace, close};
use super::processes::CpuMark;
use super::report::median;
use super::stage::Stage;
use super::table::{Row, markdown};
use super::{Plan, activations, heartbeats, own_folder};
use anyhow::{Result, ensure};
use control::output::shell_word;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const INTERVAL_SECONDS: u32 = 60;
/// Go collects garbage at least every two minutes.
const LOAD_FOR: Duration = Duration::from_secs(150);
const LAUNCHER: &str = include_str!("../../../ops/deploy/run-nats-server");
/// The unit of version 0.3.0.
const BASELINE_LAUNCHER: &str = r#"GOGC=800 GOMEMLIMIT=3GiB exec "$@""#;

#[derive(Serialize)]
pub struct CostReport {
    connections: u32,
    /// This build, and then the baseline.
    versions: Vec<VersionCost>,
    goals: Vec<Goal>,
}

#[derive(Serialize)]
struct VersionCost {
    /// The growth of the resident size, at its highest.
    nats_kb_each: f64,
    nats_millis_per_login: f64,
    nats_cores: f64,
    node_cores: f64,
    activations_per_second: Vec<f64>,
}

pub async fn run(plan: &Plan, say: &dyn Fn(&str)) -> Result<CostReport> {
    let baseline = plan.baseline.clone().map(|muster| Plan { muster, ..plan.clone() });
    let plans = Vec::from_iter([plan].into_iter().chain(&baseline));
    let mut versions = Vec::new();
    for (plan, launcher) in plans.iter().zip([LAUNCHER, BASELINE_LAUNCHER]) {
        say(&format!("{} connections to {}", plan.connected, plan.muster.display()));
        versions.push(connected(plan, launcher).await?);
    }
    for round in 1..=plan.rounds {
        say(&format!("activations, round {round}"));
        for (plan, version) in plans.iter().zip(&mut versions) {
            let dir = own_folder()?;
            let measured = activations::activate(&mut Stage::set_up(plan, dir.path()).await?).await?;
            ensure!(measured.failed.is_empty(), "activations failed: {:?}", measured.failed);
            version.activations_per_second.push(measured.per_second);
        }
    }
    let ratio = |of: fn(&VersionCost) -> f64| {
        versions.get(1).map_or(f64::NAN, |baseline| of(&versions[0]) / of(baseline))
    };
    let goals = vec![
        at_most("nats-server's memory relative to the baseline", 0.6, ratio(|it| it.nats_kb_each)),
        at_most("nats-server's CPU for heartbeats relative to the baseline", 1.25, ratio(|it| it.nats_cores)),
        at_most(
            "nats-server's CPU for logins relative to the baseline",
            1.25,
            ratio(|it| it.nats_millis_per_login),
        ),
        at_least(
            "activations relative to the baseline",
            1.3,
            ratio(|it| median(it.activations_per_second.clone())),
        ),
    ];
    Ok(CostReport { connections: plan.connected, versions, goals })
}

async fn connected(plan: &Plan, launcher: &str) -> Result<VersionCost> {
    let dir = own_folder()?;
    let nats_server = std::path::absolute(dir.path().join("launcher"))?;
    let script = format!(
        "#!/bin/sh\nunset GOGC GOMEMLIMIT\nset -- {} \"$@\"\n{launcher}\n",
        shell_word(&plan.nats_server)
    );
    std::fs::write(&nats_server, script)?;
    std::fs::set_permissions(&nats_server, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
    let plan = &Plan { nats_server, heartbeat_millis: INTERVAL_SECONDS * 1_000, ..plan.through_the_gate() };
    let (started, cpu) = (Instant::now(), CpuMark::now());
    let mut stage = Stage::set_up(plan, dir.path()).await?;
    let login_seconds = sum(&cpu.cores_since(), "nats-server") * started.elapsed().as_secs_f64();
    activations::activate(&mut stage).await?;

    let (lasts, period) = if plan.smoke { (plan.measure_for, 1) } else { (LOAD_FOR, INTERVAL_SECONDS) };
    let memory = stage.before_connections.clone();
    let highest_kib = async {
        let mut highest = 0f64;
        for _ in 0..30 {
            tokio::time::sleep(lasts / 30).await;
            highest = highest.max(sum(&memory.kib_each(plan.connections), "nats-server"));
        }
        highest
    };
    let pace = Pace::PerSecond(f64::from(plan.terminals) / f64::from(period), lasts);
    let (load, kib) = heartbeats::measure_beside(&mut stage, plan, pace, highest_kib).await?;
    ensure!(load.answered > 0 && load.failed.is_empty(), "heartbeats failed: {:?}", load.failed);
    close(&mut stage.workers).await?;
    Ok(VersionCost {
        nats_kb_each: kib * 1.024,
        nats_millis_per_login: login_seconds * 1e3 / f64::from(plan.terminals),
        nats_cores: sum(&load.cpu_cores, "nats-server"),
        node_cores: sum(&load.cpu_cores, "node "),
        activations_per_second: Vec::new(),
    })
}

fn sum(by_process: &BTreeMap<String, f64>, program: &str) -> f64 {
    by_process.iter().filter(|(name, _)| name.starts_with(program)).map(|(_, value)| value).sum()
}

impl CostReport {
    #[must_use]
    pub fn text(&self) -> String {
        let rows = ["this build", "baseline"].into_iter().zip(&self.versions).map(|(name, cost)| {
            Row::new(format!("{} connections", self.connections), name)
                .number("nats-server: kB each", 1, cost.nats_kb_each)
                .number("ms for a login", 2, cost.nats_millis_per_login)
                .number("cores", 3, cost.nats_cores)
                .number("nodes: cores", 3, cost.node_cores)
                .text("activations per second", format!("{:.0?}", cost.activations_per_second))
        });
        markdown(rows) + &goals::table(&self.goals)
    }
}

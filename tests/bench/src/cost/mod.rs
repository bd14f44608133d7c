//! The cost of the whole system: one TLS connection for each terminal, one heartbeat a minute, and nats-server with the
//! shipped settings. It is the slope between two fleet sizes, so that fixed costs are not multiplied.
//!
//! The floor is nats-server with TLS connections that do nothing. All four runs are mostly idle, so they share the time.
//! Each has its own process, since one could not open enough files.

mod steady;

pub use steady::measure;

use super::Plan;
use super::goals::{self, Goal, at_most};
use super::machine::Machine;
use super::table::{Row, markdown};
use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use serde::Serialize;
use steady::{Cost, Task};
use tokio::process::Command;

const SIZES: [u32; 2] = [3_000, 18_000];
const SMOKE_SIZES: [u32; 2] = [4, 20];
const MILLION: f64 = 1e6;

#[derive(Serialize)]
pub struct CostReport {
    #[serde(flatten)]
    machine: Machine,
    muster: Series,
    floor: Series,
    goals: Vec<Goal>,
}

#[derive(Serialize)]
struct Series {
    measured: Vec<(u32, Cost)>,
    /// What a million more connections would add.
    million: Cost,
}

pub async fn run(plan: &Plan, say: &dyn Fn(&str)) -> Result<CostReport> {
    let sizes = if plan.smoke { SMOKE_SIZES } else { SIZES };
    say(&format!("{sizes:?} terminals, and as many idle connections"));
    let (muster, floor) = tokio::try_join!(series(plan, sizes, false), series(plan, sizes, true))?;
    let Cost { nats_megabytes, node_megabytes, nats_cores, node_cores, .. } = muster.million;
    let goals = vec![
        at_most("GB of memory for a million terminals", 55.0, (nats_megabytes + node_megabytes) / 1e3),
        at_most(
            "nats-server's memory relative to its floor",
            1.15,
            nats_megabytes / floor.million.nats_megabytes,
        ),
        at_most("cores for a million terminals", 3.0, nats_cores + node_cores),
    ];
    Ok(CostReport { machine: Machine::this(), muster, floor, goals })
}

async fn series(plan: &Plan, sizes: [u32; 2], is_floor: bool) -> Result<Series> {
    let costs = try_join_all(sizes.map(async |connections| {
        let (muster, nats_server) = (plan.muster.clone(), plan.nats_server.clone());
        let task = Task { muster, nats_server, connections, is_floor, smoke: plan.smoke };
        let mut command = Command::new(std::env::current_exe().context("finding this program")?);
        let output =
            command.args(["--cost", &serde_json::to_string(&task)?]).kill_on_drop(true).output().await?;
        ensure!(
            output.status.success(),
            "{connections} connections: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice::<Cost>(&output.stdout)?)
    }));
    let costs = costs.await?;
    let slope =
        |of: fn(&Cost) -> f64| (of(&costs[1]) - of(&costs[0])) * MILLION / f64::from(sizes[1] - sizes[0]);
    let million = Cost {
        nats_megabytes: slope(|it| it.nats_megabytes),
        nats_peak_megabytes: slope(|it| it.nats_peak_megabytes),
        nats_login_seconds: slope(|it| it.nats_login_seconds),
        nats_cores: slope(|it| it.nats_cores),
        node_megabytes: slope(|it| it.node_megabytes),
        node_cores: slope(|it| it.node_cores),
    };
    Ok(Series { measured: sizes.into_iter().zip(costs).collect(), million })
}

impl CostReport {
    #[must_use]
    pub fn text(&self) -> String {
        let tables =
            [("terminals", &self.muster), ("idle connections", &self.floor)].map(|(what, series)| {
                let measured = series.measured.iter().map(|(size, cost)| (size.to_string(), cost));
                markdown(measured.chain([("a million more".to_owned(), &series.million)]).map(
                    |(size, cost)| {
                        Row::new(what, size)
                            .number("nats-server: MB", 0, cost.nats_megabytes)
                            .number("MB while all reconnect", 0, cost.nats_peak_megabytes)
                            .number("CPU seconds for that", 1, cost.nats_login_seconds)
                            .number("cores", 3, cost.nats_cores)
                            .number("three nodes: MB", 0, cost.node_megabytes)
                            .number("their cores", 3, cost.node_cores)
                    },
                ))
            });
        format!("{}\n\n{}{}", self.machine, tables.join("\n"), goals::table(&self.goals))
    }
}

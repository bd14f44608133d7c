//! The open loop: distinct terminals that each send once a minute, whether or not the answers are late. It measures what an
//! operator pays for a heartbeat, in log and in CPU.

use super::load::Pace;
use super::machine::Machine;
use super::report::Measurement;
use super::stage::Stage;
use super::{Plan, activations, heartbeats};
use anyhow::{Result, ensure};
use control::output::{Table, thousands};
use serde::Serialize;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(60);
/// Terminals of each worker that share a ticket.
const ACTIVATED_AT_ONCE: usize = 250;
/// Terminals, and the goals for them: log bytes and microseconds of all nodes' CPU for a heartbeat.
const GOALS: [(u32, Option<f64>, Option<f64>); 4] = [
    (1_000, Some(100.0), None),
    (10_000, Some(30.0), Some(500.0)),
    (100_000, Some(22.0), Some(80.0)),
    (1_000_000, None, Some(25.0)),
];

#[derive(Serialize)]
pub struct FleetReport {
    #[serde(flatten)]
    machine: Machine,
    fleets: Vec<FleetFigures>,
}

#[derive(Serialize)]
struct FleetFigures {
    terminals: u32,
    /// CPU time of the three nodes together for one heartbeat, idle work included.
    node_micros_each: f64,
    heartbeats: Measurement,
}

pub async fn run(plan: &Plan, sizes: &[u32], say: &dyn Fn(&str)) -> Result<FleetReport> {
    let mut report = FleetReport { machine: Machine::this(), fleets: Vec::new() };
    for &terminals in sizes {
        say(&format!("provisioning and activating {} terminals", thousands(terminals)));
        // `heartbeats::measure` prepares half of `requests_max`: one heartbeat of each terminal.
        let (heartbeat_millis, requests_max) = (u32::try_from(INTERVAL.as_millis())?, 2 * terminals as usize);
        let (plan, dir) =
            (Plan { terminals, heartbeat_millis, requests_max, ..plan.clone() }, super::own_folder()?);
        let mut stage = Stage::set_up(&plan, dir.path()).await?;
        for first in (0..stage.terminals[0].len()).step_by(ACTIVATED_AT_ONCE) {
            require_answers(
                "activations",
                &activations::activate_some(&mut stage, first, ACTIVATED_AT_ONCE).await?,
            )?;
        }
        // The first heartbeat of a session is not routine.
        let first = heartbeats::measure(&mut stage, &plan, Pace::Window(256, 10 * INTERVAL)).await?;
        require_answers("first heartbeats", &first)?;

        let rate = f64::from(terminals) / INTERVAL.as_secs_f64();
        let lasts = if plan.smoke { Duration::from_secs(3) } else { INTERVAL / 2 };
        let heartbeats = heartbeats::measure(&mut stage, &plan, Pace::PerSecond(rate, lasts)).await?;
        require_answers("heartbeats", &heartbeats)?;
        let nodes = heartbeats.cpu_cores.iter().filter(|(process, _)| process.starts_with("node "));
        let node_micros_each = nodes.map(|(_, cores)| cores).sum::<f64>() * 1e6 / heartbeats.per_second;
        report.fleets.push(FleetFigures { terminals, node_micros_each, heartbeats });
    }
    Ok(report)
}

fn require_answers(what: &str, measured: &Measurement) -> Result<()> {
    ensure!(measured.answered > 0 && measured.failed.is_empty(), "{what} failed: {:?}", measured.failed);
    Ok(())
}

impl FleetReport {
    #[must_use]
    pub fn text(&self) -> String {
        let mut table = Table::with_head(&[
            "terminals",
            "heartbeats/s",
            "log bytes each",
            "node CPU each, µs",
            "p50, p99 in ms",
        ]);
        let judged = |value: f64, goal: Option<f64>| match goal {
            Some(goal) => {
                format!("{value:.1} (goal {goal}: {})", if value <= goal { "met" } else { "missed" })
            }
            None => format!("{value:.1}"),
        };
        for FleetFigures { terminals, node_micros_each, heartbeats } in &self.fleets {
            let (_, bytes, micros) = GOALS.into_iter().find(|goal| goal.0 == *terminals).unwrap_or_default();
            table.row([
                thousands(*terminals),
                format!("{:.0}", heartbeats.per_second),
                judged(heartbeats.log_bytes_each.unwrap_or(f64::NAN), bytes),
                judged(*node_micros_each, micros),
                format!("{:.0}, {:.0}", heartbeats.p50_ms, heartbeats.p99_ms),
            ]);
        }
        format!("{}\n{table}", self.machine)
    }
}

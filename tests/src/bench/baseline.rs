//! Compares the fleets and the failover with those of another build of `muster`, which is measured in the same run.

use super::fleet::{self, FleetFigures};
use super::goals::{Goal, at_most};
use super::report::{FailoverFigures, Report};
use serde::Serialize;

/// The goals are set for this fleet, against 0.2.0.
const GOAL_FLEET: u32 = 1_000_000;

#[derive(Clone, Debug, Default, Serialize)]
pub struct BaselineFigures {
    pub fleets: Vec<FleetFigures>,
    pub failover: Option<FailoverFigures>,
}

impl BaselineFigures {
    pub fn table(&self) -> String {
        let failover = self.failover.as_ref().map(FailoverFigures::line).unwrap_or_default();
        format!("\nThe baseline:\n\n{}{failover}", fleet::table(&self.fleets))
    }

    pub fn goals(&self, report: &Report) -> Vec<Goal> {
        let mut goals = Vec::new();
        for (own, other) in report.fleets.iter().zip(&self.fleets) {
            let name = |what| format!("{} terminals, {what}", own.terminals);
            goals.push(at_most(
                &name("idle CPU relative to the baseline"),
                0.6,
                own.idle_cores / other.idle_cores,
            ));
            if own.terminals == GOAL_FLEET {
                let megabytes = (own.node_memory_bytes as f64 - other.node_memory_bytes as f64) / 1e6;
                goals.push(at_most(
                    &name("CPU relative to the baseline"),
                    0.6,
                    own.node_micros_each / other.node_micros_each,
                ));
                goals.push(at_most(&name("MB of memory above the baseline"), 150.0, megabytes));
            }
        }
        if let Some((own, other)) = report.failover.as_ref().zip(self.failover.as_ref()) {
            goals.push(at_most(
                "median failover time relative to the baseline",
                1.05,
                own.p50_ms / other.p50_ms,
            ));
        }
        goals
    }
}

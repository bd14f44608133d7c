//! Defines the performance goals and evaluates a run against them.

use super::Plan;
use super::changes::{ChangeFigures, ROUND_TRIP_MS};
use super::connected::ConnectedFigures;
use super::report::{Measurement, Report, System};
use crate::bench::table::{Row, markdown};
use serde::Serialize;

/// Window sizes, and the throughput ratios to JetStream measured without the batching delay for routine heartbeats.
const CLOSED_LOOP_FLOORS: [(usize, f64); 3] = [(64, 0.43), (1024, 0.82), (8192, 1.49)];

/// A goal and its result.
#[derive(Clone, Debug, Serialize)]
pub struct Goal {
    pub goal: String,
    pub measured: f64,
    pub met: bool,
}

pub fn at_least(goal: &str, least: f64, measured: f64) -> Goal {
    Goal { goal: format!("{goal} at least {least}"), measured, met: measured >= least }
}

pub fn at_most(goal: &str, most: f64, measured: f64) -> Goal {
    Goal { goal: format!("{goal} at most {most}"), measured, met: measured <= most }
}

impl Goal {
    /// The result as text. A run with nonstandard sizes does not measure every goal.
    #[must_use]
    pub fn verdict(&self) -> &'static str {
        match (self.measured.is_nan(), self.met) {
            (true, _) => "not measured",
            (false, true) => "met",
            (false, false) => "missed",
        }
    }
}

pub fn table(goals: &[Goal]) -> String {
    let (absent, measured): (Vec<_>, Vec<_>) = goals.iter().partition(|goal| goal.measured.is_nan());
    let rows = measured.iter().map(|goal| {
        Row::new("goal", &goal.goal).number("measured", 2, goal.measured).text("result", goal.verdict())
    });
    let note =
        (!absent.is_empty()).then(|| format!("Goals that this run did not measure: {}\n", absent.len()));
    format!("\n{}{}", markdown(rows), note.unwrap_or_default())
}

impl Report {
    /// Evaluates the goals.
    pub fn conclude(&mut self, plan: &Plan) {
        let connected = |of: fn(&ConnectedFigures) -> f64| self.connected.as_ref().map_or(f64::NAN, of);
        let half = |of: fn(&Measurement) -> f64| self.half_load.get(&System::Muster).map_or(f64::NAN, of);
        let changes = |at: usize| self.changes.get(at).map_or(f64::NAN, ChangeFigures::least);
        let real = format!("{} connections with TLS, heartbeats to", plan.connected);
        let mut goals = super::fleet::goals(&self.fleets);
        goals.extend(self.baseline.iter().flat_map(|baseline| baseline.goals(self)));
        goals.extend(self.connected.as_ref().map(|c| c.open_loop.clone()).unwrap_or_default().goals());
        goals.extend(CLOSED_LOOP_FLOORS.map(|(window, least)| {
            let goal = format!("window {window}, no worse than without the latency budget: heartbeats to JetStream sync always");
            at_least(&goal, least, self.ratio(System::JetStreamAlways, window))
        }));
        goals.extend([
            at_least(
                &format!("{real} JetStream sync always"),
                1.0,
                connected(|c| c.ratio(System::JetStreamAlways)),
            ),
            at_least(&format!("{real} NATS echo"), 0.7, connected(|c| c.ratio(System::Echo))),
        ]);
        for (system, name, least) in [
            (System::JetStreamAlways, "JetStream sync always", 1.0),
            (System::Pipeline, "JetStream sync always with a consumer that judges", 2.0),
        ] {
            let goal = |&window| {
                at_least(&format!("window {window}, heartbeats to {name}"), least, self.ratio(system, window))
            };
            goals.extend(plan.windows.iter().map(goal));
        }
        goals.extend([
            at_most("half load, p50 in ms", 4.0, half(|m| m.p50_ms)),
            at_most("half load, p99 in ms", 10.0, half(|m| m.p99_ms)),
            at_most(
                "half load, bytes of log per heartbeat",
                24.0,
                half(|m| m.log_bytes_each.unwrap_or(f64::NAN)),
            ),
            at_least(
                "activations to the engine's arithmetic",
                0.8,
                self.activations.as_ref().map_or(f64::NAN, |figures| figures.to_engine),
            ),
            at_most(
                "kill -9 of the leader to the next verdict, p99 in ms",
                500.0,
                self.failover.as_ref().map_or(f64::NAN, |figures| figures.p99_ms),
            ),
            at_least("operators' changes a second in one region", 1_000.0, changes(0)),
            at_least(&format!("operators' changes a second, {ROUND_TRIP_MS} ms apart,"), 500.0, changes(1)),
            at_most(
                "seconds to import 100,000 terminals at the measured rate",
                30.0,
                connected(|c| c.import_seconds * 100_000.0 / c.connections as f64),
            ),
            at_least(
                "M heartbeats a second folded on one core",
                12.0,
                self.folded_per_second.unwrap_or(f64::NAN) / 1e6,
            ),
        ]);
        self.goals = goals;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_goal_that_was_not_measured_is_not_met() {
        let plan = Plan::smoke("muster".into(), "nats-server".into());
        let mut report = Report::begin(&plan);
        report.conclude(&plan);
        assert!(!report.goals.is_empty() && report.goals.iter().all(|goal| !goal.met), "{:?}", report.goals);
    }

    #[test]
    fn a_partial_run_prints_only_the_goals_that_it_measured() {
        let plan = Plan::smoke("muster".into(), "nats-server".into());
        let mut report = Report { folded_per_second: Some(13e6), ..Report::begin(&plan) };
        report.conclude(&plan);
        let text = report.table();
        assert!(!text.contains("NaN") && text.contains("| 13.00 | met |"), "{text}");
    }
}

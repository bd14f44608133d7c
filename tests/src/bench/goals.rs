//! The goals, and whether a run met them.

use super::report::{Measurement, Report, System, median};
use serde::Serialize;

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
    /// A run of other sizes leaves some goals without a figure.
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
    let rows =
        goals.iter().map(|goal| format!("| {} | {:.2} | {} |\n", goal.goal, goal.measured, goal.verdict()));
    format!("\n| goal | measured | |\n|---|---|---|\n{}", rows.collect::<String>())
}

impl Report {
    /// Evaluates the goals; those without a load of their own count at `window`.
    pub fn conclude(&mut self, window: usize) {
        let windows = || self.rounds.iter().map(|round| round.window);
        let (light, full) = (windows().min().unwrap_or(window), windows().max().unwrap_or(window));
        let echo = |of: fn(&Measurement) -> f64| self.half_load.get(&System::Echo).map_or(f64::NAN, of);
        let half = |of: fn(&Measurement) -> f64| self.half_load.get(&System::Muster).map_or(f64::NAN, of);
        let resumes = median(self.resumes.iter().map(|pass| pass.per_second).collect());
        self.goals = vec![
            at_least(
                "heartbeats to JetStream sync always with a consumer that judges",
                2.0,
                self.ratio(System::Pipeline, window),
            ),
            at_least(
                "light load, heartbeats to JetStream sync always",
                1.0,
                self.ratio(System::JetStreamAlways, light),
            ),
            at_least(
                "full load, heartbeats to JetStream sync always",
                1.0,
                self.ratio(System::JetStreamAlways, full),
            ),
            at_least("heartbeats to NATS echo", 0.5, self.ratio(System::Echo, window)),
            at_most("half load, p50 to that of echo", 3.0, half(|m| m.p50_ms) / echo(|m| m.p50_ms)),
            at_most("half load, p99 in ms", 10.0, half(|m| m.p99_ms)),
            at_least(
                "activations to the engine's arithmetic",
                0.9,
                self.activations.as_ref().map_or(f64::NAN, |figures| figures.to_engine),
            ),
            at_least("resumes to NATS echo", 0.3, resumes / self.median_rate(System::Echo, window)),
            at_most(
                "half load, bytes of log per heartbeat",
                24.0,
                half(|m| m.log_bytes_each.unwrap_or(f64::NAN)),
            ),
            at_most(
                "kill -9 of the leader to the next verdict, p99 in ms",
                1_000.0,
                self.failover.as_ref().map_or(f64::NAN, |figures| figures.p99_ms),
            ),
        ];
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Plan;

    #[test]
    fn a_goal_that_was_not_measured_is_not_met() {
        let plan = Plan::smoke("muster".into(), "nats-server".into());
        let mut report = Report::begin(&plan);
        report.conclude(64);
        assert!(!report.goals.is_empty() && report.goals.iter().all(|goal| !goal.met), "{:?}", report.goals);
    }
}

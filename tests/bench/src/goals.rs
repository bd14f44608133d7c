//! Defines the performance goals and evaluates a run against them.

use super::report::{Report, System};
use crate::table::{Row, markdown};
use serde::Serialize;

/// Window sizes, and the goal for the rate relative to JetStream with `sync_interval: always`.
const WINDOW_GOALS: [(usize, f64); 3] = [(64, 0.8), (1024, 1.3), (8192, 1.8)];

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
    pub fn conclude(&mut self) {
        let highest = self.connected.as_ref().map_or(f64::NAN, |figures| figures.open_loop.rate_ratio());
        let activations = self.activations.as_ref().map_or(f64::NAN, |figures| figures.to_engine);
        let mut goals =
            vec![at_least("highest rate with TLS, relative to JetStream sync always,", 1.1, highest)];
        goals.extend(WINDOW_GOALS.map(|(window, least)| {
            let goal = format!("window {window}, relative to JetStream sync always,");
            at_least(&goal, least, self.ratio(System::JetStreamAlways, window))
        }));
        goals.push(at_least("activations, relative to their arithmetic,", 0.75, activations));
        self.goals = goals;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Plan;

    #[test]
    fn a_goal_that_was_not_measured_is_not_met() {
        let plan = Plan::smoke("muster".into(), "nats-server".into());
        let mut report = Report::begin(&plan);
        report.conclude();
        assert!(!report.goals.is_empty() && report.goals.iter().all(|goal| !goal.met), "{:?}", report.goals);
    }

    #[test]
    fn a_partial_run_prints_only_the_goals_that_it_measured() {
        let text = table(&[at_least("one", 12.0, 13.0), at_least("other", 1.0, f64::NAN)]);
        assert!(!text.contains("NaN") && text.contains("| 13.00 | met |"), "{text}");
    }
}

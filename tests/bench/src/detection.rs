//! Measures the overhead of detection. It sends the same heartbeats alternately to a cluster with the shipped detection
//! rules and policies, and to one without them.

use super::goals::{Goal, at_most};
use super::load::Pace;
use super::report::{Measurement, median};
use super::stage::Stage;
use super::{Plan, activations, heartbeats};
use anyhow::{Result, ensure};
use nodes_api::RulesInForce;
use serde::Serialize;
use std::fmt::Write as _;
use std::time::Duration;

/// A new cluster adopts the shipped rules within this time.
const ADOPTED_WITHIN: Duration = Duration::from_secs(30);
/// The most that detection may reduce heartbeats per second, in percent.
const LOSS_MAX: f64 = 3.0;

/// Throughput in heartbeats/s, by round.
#[derive(Serialize)]
pub struct DetectionReport {
    pub window: usize,
    pub rule_count: usize,
    pub with_rules: Vec<f64>,
    pub without: Vec<f64>,
    /// The loss of median throughput, in percent.
    pub lost: f64,
    /// CPU time of all nodes per heartbeat, with and without rules. It shows the overhead wherever the bottleneck is.
    pub node_micros: [f64; 2],
    /// Cores used, which identify the bottleneck.
    pub node_cores: f64,
    pub generator_cores: f64,
    pub goal: Goal,
}

/// Measures `plan.rounds` times at the window of the goals. The clusters take turns in going first.
pub async fn run(plan: &Plan, say: &dyn Fn(&str)) -> Result<DetectionReport> {
    let dir = super::own_folder()?;
    let window = plan.goal_window();
    let mut stages = Vec::new();
    for rules in [true, false] {
        say(if rules { "starting a cluster with all rules" } else { "starting a cluster without rules" });
        let plan = Plan { rules, ..plan.clone() };
        let mut stage =
            Stage::set_up(&plan, &dir.path().join(if rules { "with" } else { "without" })).await?;
        activations::activate(&mut stage).await?;
        stages.push(stage);
    }
    let adopted = async || Ok(Some(in_force(&stages[0]).await?).filter(|rule_count| *rule_count > 0));
    let rule_count =
        ops_demo::wait::answer("the shipped scenarios are adopted", ADOPTED_WITHIN, adopted).await?;
    ensure!(in_force(&stages[1]).await? == 0, "the cluster without rules has some");
    let mut measured = [Vec::new(), Vec::new()];
    for round in 0..plan.rounds {
        say(&format!("round {} of {}, window {window}", round + 1, plan.rounds));
        for turn in 0..2 {
            let at = (round + turn) % 2;
            let pace = Pace::Window(window, plan.measure_for);
            measured[at].push(heartbeats::measure(&mut stages[at], plan, pace).await?);
        }
    }
    let each =
        |of: fn(&Measurement) -> f64| measured.each_ref().map(|all| all.iter().map(of).collect::<Vec<_>>());
    let [with_rules, without] = each(|one| one.per_second);
    let node_micros = each(|one| cores(one, "node ") * 1e6 / one.per_second).map(median);
    let node_cores = median(each(|one| cores(one, "node ")).concat());
    let generator_cores = median(each(|one| cores(one, "load generator")).concat());
    let lost = (1.0 - median(with_rules.clone()) / median(without.clone())) * 100.0;
    let goal = at_most("percent of the heartbeats a second that all rules cost:", LOSS_MAX, lost);
    Ok(DetectionReport {
        window,
        rule_count,
        with_rules,
        without,
        lost,
        node_micros,
        node_cores,
        generator_cores,
        goal,
    })
}

/// The cores used by the processes whose names start with `name`.
fn cores(measured: &Measurement, name: &str) -> f64 {
    measured.cpu_cores.iter().filter(|(process, _)| process.starts_with(name)).map(|(_, cores)| cores).sum()
}

async fn in_force(stage: &Stage) -> Result<usize> {
    let said: RulesInForce = stage.cluster.api.get("/v1/scenarios").await?;
    Ok(said.rules.len())
}

impl DetectionReport {
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = format!("window {}, heartbeats a second\n", self.window);
        for (what, rates) in [("with all rules", &self.with_rules), ("without", &self.without)] {
            let all: Vec<_> = rates.iter().map(|rate| format!("{rate:.0}")).collect();
            let _ = writeln!(text, "{what:<16}{:>9.0}   ({})", median(rates.clone()), all.join(", "));
        }
        let [with_rules, without] = self.node_micros;
        let _ = writeln!(
            text,
            "CPU of all nodes for a heartbeat: {with_rules:.1} µs with rules, {without:.1} µs without"
        );
        let _ = writeln!(
            text,
            "cores used: nodes {:.2}, load generator {:.2}",
            self.node_cores, self.generator_cores
        );
        let met = self.goal.verdict();
        let _ = write!(
            text,
            "lost {:.1} % with {} scenarios; the goal of {LOSS_MAX} % is {met}",
            self.lost, self.rule_count
        );
        text
    }
}

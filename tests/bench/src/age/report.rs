//! The costs of each job by the length of the history, and whether they stay within the goals.

use super::cost::Cost;
use super::expiry::Footprint;
use crate::goals::{self, Goal, at_most};
use crate::machine::Machine;
use crate::table::{Row, markdown};
use serde::Serialize;

/// The maximum cost of a job on the longest history, as a multiple of its cost on the shortest.
const RATIO_MAX: f64 = 2.0;
/// The maximum size of derived data, as a percentage of the longest log.
const DERIVED_PERCENT_MAX: f64 = 3.0;
/// The maximum growth of a node with a maximum age.
const EXPIRY_RATIO_MAX: f64 = 1.2;

#[derive(Serialize)]
pub struct AgeReport {
    #[serde(flatten)]
    machine: Machine,
    devices: u32,
    /// The shortest first.
    histories: Vec<History>,
    with_expiry: Vec<Footprint>,
    goals: Vec<Goal>,
}

/// The measurements on one log.
#[derive(Serialize)]
pub struct History {
    pub heartbeats: u64,
    pub log_bytes: u64,
    pub derived_bytes: u64,
    pub jobs: Vec<JobResult>,
}

#[derive(Serialize)]
pub struct JobResult {
    pub job: &'static str,
    /// None if it failed.
    pub cost: Option<Cost>,
}

impl History {
    fn cost(&self, job: &str) -> Option<Cost> {
        self.jobs.iter().find(|result| result.job == job)?.cost
    }

    #[must_use]
    pub fn derived_percent(&self) -> f64 {
        100.0 * self.derived_bytes as f64 / self.log_bytes as f64
    }
}

impl AgeReport {
    pub(super) fn of(machine: Machine, devices: u32, histories: Vec<History>) -> Self {
        let mut report =
            AgeReport { machine, devices, histories, with_expiry: Vec::new(), goals: Vec::new() };
        let worst =
            |job| report.ratios(job).map_or(f64::NAN, |ratios| ratios.into_iter().fold(0.0, f64::max));
        let mut goals: Vec<_> = report
            .jobs()
            .map(|job| at_most(&format!("{job}: the highest ratio"), RATIO_MAX, worst(job)))
            .collect();
        let derived = report.histories.last().map_or(f64::NAN, History::derived_percent);
        goals.push(at_most("derived data in percent of the longest log", DERIVED_PERCENT_MAX, derived));
        report.goals = goals;
        report
    }

    pub(super) fn add_expiry(&mut self, footprints: Vec<Footprint>) {
        let [early, late] = &footprints[..] else { return };
        let [time, memory, _] = late.restart.ratios_to(early.restart);
        let disk = late.disk_bytes as f64 / early.disk_bytes as f64;
        let state = late.state_bytes as f64 / early.state_bytes as f64;
        for (what, ratio) in [("disk", disk), ("state", state), ("memory", memory), ("restart time", time)] {
            let name = format!("with a maximum age, {what} on day {} to day {}", late.days, early.days);
            self.goals.push(at_most(&name, EXPIRY_RATIO_MAX, ratio));
        }
        self.with_expiry = footprints;
    }

    /// Whether every job ran to its end on every history.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.histories.iter().flat_map(|history| &history.jobs).all(|result| result.cost.is_some())
    }

    #[must_use]
    pub fn table(&self) -> String {
        let row = |name, cell: &dyn Fn(&History) -> String| {
            let row = self.histories.iter().fold(Row::new("job", name), |row, history| {
                row.text(
                    format!("{} heartbeats, {} MB", history.heartbeats, history.log_bytes / 1_000_000),
                    cell(history),
                )
            });
            let ratios = self.ratios(name).map(|ratios| ratios.map(|ratio| format!("{ratio:.1}")).join(", "));
            row.text("longest to shortest: time, memory, read", ratios.unwrap_or_default())
        };
        let jobs = self.jobs().map(|job| {
            row(job, &|history| history.cost(job).map_or("failed".to_owned(), |cost| cost.to_string()))
        });
        let derived = row("derived data", &|history| format!("{:.1} %", history.derived_percent()));
        let mut text =
            format!("{}; {} devices\n\n{}", self.machine, self.devices, markdown(jobs.chain([derived])));
        text += &markdown(self.with_expiry.iter().map(|it| {
            Row::new("day, with a maximum age", it.days)
                .number("MB of log written", 1, it.written_bytes as f64 / 1e6)
                .number("MB on disk", 1, it.disk_bytes as f64 / 1e6)
                .number("MB of state", 2, it.state_bytes as f64 / 1e6)
                .text("restart", it.restart)
        }));
        text + &goals::table(&self.goals)
    }

    fn jobs(&self) -> impl Iterator<Item = &'static str> {
        self.histories.first().into_iter().flat_map(|history| &history.jobs).map(|result| result.job)
    }

    fn ratios(&self, job: &str) -> Option<[f64; 3]> {
        Some(self.histories.last()?.cost(job)?.ratios_to(self.histories.first()?.cost(job)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_misses_its_goal_if_it_fails_or_one_cost_more_than_doubles() {
        let history = |read_bytes: [Option<u64>; 3]| {
            let cost = |read_bytes| Cost { seconds: 1.0, memory_bytes: 1, read_bytes };
            let jobs = ["a", "b", "c"]
                .into_iter()
                .zip(read_bytes)
                .map(|(job, read)| JobResult { job, cost: read.map(cost) });
            History { heartbeats: 1, log_bytes: 100, derived_bytes: 3, jobs: jobs.collect() }
        };
        let report = AgeReport::of(
            Machine::this(),
            1,
            vec![history([Some(10); 3]), history([Some(20), Some(21), None])],
        );
        assert_eq!(report.goals.iter().map(|goal| goal.met).collect::<Vec<_>>(), [true, false, false, true]);
        assert!(!report.is_complete());
    }
}

//! Formats the benchmark results as JSON or as a table, and reports which goals were met.

use super::Plan;
use super::baseline::BaselineFigures;
use super::changes::ChangeFigures;
use super::connected::ConnectedFigures;
use super::fleet::{self, FleetFigures};
use super::goals::{self, Goal};
use super::load::Run;
use super::machine::Machine;
use crate::table::{Row, markdown};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum System {
    Echo,
    JetStreamDefault,
    JetStreamAlways,
    Pipeline,
    Muster,
}

impl System {
    pub(super) const fn name(self) -> &'static str {
        match self {
            System::Echo => "NATS echo",
            System::JetStreamDefault => "JetStream R3, default sync",
            System::JetStreamAlways => "JetStream R3, sync always",
            System::Pipeline => "the same, opened, judged, answered",
            System::Muster => "muster",
        }
    }
}

/// One measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Measurement {
    /// Good answers per second, from the first request to the last answer.
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub sent: usize,
    pub answered: usize,
    /// Requests without a good answer, by error.
    pub failed: BTreeMap<String, u64>,
    /// Cores used, by process.
    pub cpu_cores: BTreeMap<String, f64>,
    /// The bytes of one node's log per heartbeat, with everything else in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_bytes_each: Option<f64>,
}

impl Measurement {
    /// `judge` checks every answer, with its worker and number.
    pub fn of(run: Run, mut judge: impl FnMut(usize, usize, &[u8]) -> Result<(), String>) -> Self {
        let Run { results: sent, cpu_cores } = run;
        let mut latencies = Vec::new();
        let mut failed: BTreeMap<String, u64> = BTreeMap::new();
        for (worker, list) in sent.iter().enumerate() {
            for (number, answer) in list.answers.iter().take(list.count).enumerate() {
                let judged = match answer {
                    Some(answer) => judge(worker, number, &answer.payload).map(|()| answer.after),
                    None => Err("no answer".to_owned()),
                };
                match judged {
                    Ok(after) => latencies.push(after),
                    Err(why) => *failed.entry(why).or_default() += 1,
                }
            }
        }
        latencies.sort_unstable();
        let began = sent.iter().map(|list| list.began).min();
        let ended = sent.iter().map(|list| list.ended).max();
        let elapsed = began.zip(ended).map_or(Duration::ZERO, |(began, ended)| ended.duration_since(began));
        Measurement {
            per_second: latencies.len() as f64 / elapsed.as_secs_f64().max(1e-9),
            p50_ms: millis(percentile(&latencies, 0.50)),
            p99_ms: millis(percentile(&latencies, 0.99)),
            sent: sent.iter().map(|list| list.count).sum(),
            answered: latencies.len(),
            failed,
            cpu_cores,
            log_bytes_each: None,
        }
    }

    /// CPU time of the selected processes for one answer.
    pub fn micros_each(&self, counts: impl Fn(&str) -> bool) -> f64 {
        let cores = self.cpu_cores.iter().filter(|(process, _)| counts(process)).map(|(_, cores)| cores);
        cores.sum::<f64>() * 1e6 / self.per_second
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct EngineFigures {
    pub engine: String,
    pub ecdh_micros: f64,
    pub verify_micros: f64,
    pub sign_micros: f64,
    /// ECDH, verify and sign together, on all cores.
    pub activations_per_second: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct ActivationFigures {
    pub measured: Measurement,
    /// The measured rate as a fraction of what the nodes' P-384 engine achieves on all cores.
    pub to_engine: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct FailoverFigures {
    pub kills: usize,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub all_ms: Vec<f64>,
}

impl FailoverFigures {
    pub(super) fn line(&self) -> String {
        format!(
            "leader killed to next verdict, {} kills: p50 {:.0} ms, p99 {:.0} ms\n",
            self.kills, self.p50_ms, self.p99_ms
        )
    }

    #[must_use]
    pub fn of(all_ms: Vec<f64>) -> Self {
        let mut sorted: Vec<_> = all_ms.iter().map(|millis| Duration::from_secs_f64(millis / 1e3)).collect();
        sorted.sort_unstable();
        let at = |part| if sorted.is_empty() { f64::NAN } else { millis(percentile(&sorted, part)) };
        FailoverFigures { kills: all_ms.len(), p50_ms: at(0.50), p99_ms: at(0.99), all_ms }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Round {
    pub number: usize,
    pub window: usize,
    pub systems: BTreeMap<System, Measurement>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    #[serde(flatten)]
    pub machine: Machine,
    pub smoke: bool,
    pub terminals: u32,
    pub connections: usize,
    pub payload_bytes: usize,
    pub fleets: Vec<FleetFigures>,
    pub engines: Vec<EngineFigures>,
    pub activations: Option<ActivationFigures>,
    pub resumes: Vec<Measurement>,
    pub rounds: Vec<Round>,
    /// Half of muster's median rate at the goals' window, sent steadily.
    pub half_load: BTreeMap<System, Measurement>,
    pub failover: Option<FailoverFigures>,
    pub connected: Option<ConnectedFigures>,
    pub changes: Vec<ChangeFigures>,
    /// Heartbeats per second that one core applies, with 100,000 devices.
    pub folded_per_second: Option<f64>,
    pub baseline: Option<BaselineFigures>,
    pub goals: Vec<Goal>,
}

impl Report {
    #[must_use]
    pub fn begin(plan: &Plan) -> Self {
        Report {
            machine: Machine::this(),
            smoke: plan.smoke,
            terminals: plan.terminals,
            connections: plan.connections,
            payload_bytes: protocol::envelope::heartbeat::HEARTBEAT_BYTES,
            fleets: Vec::new(),
            engines: Vec::new(),
            activations: None,
            resumes: Vec::new(),
            rounds: Vec::new(),
            half_load: BTreeMap::new(),
            failover: None,
            connected: None,
            changes: Vec::new(),
            folded_per_second: None,
            baseline: None,
            goals: Vec::new(),
        }
    }

    /// Records the activation results. The last of `engines` is the one that nodes use.
    pub fn activated(&mut self, measured: Measurement, engines: Vec<EngineFigures>) {
        let engine = engines.last().map_or(f64::NAN, |engine| engine.activations_per_second);
        self.activations = Some(ActivationFigures { to_engine: measured.per_second / engine, measured });
        self.engines = engines;
    }

    /// The median over the rounds.
    #[must_use]
    pub fn median_rate(&self, system: System, window: usize) -> f64 {
        self.median(system, window, |measured| measured.per_second)
    }

    fn median(&self, system: System, window: usize, of: impl Fn(&Measurement) -> f64) -> f64 {
        let rounds = self.rounds.iter().filter(|round| round.window == window);
        median(rounds.filter_map(|round| round.systems.get(&system)).map(of).collect())
    }

    /// The median of the ratios of each round, because other load in a round affects both.
    pub(super) fn ratio(&self, to: System, window: usize) -> f64 {
        let rounds = self.rounds.iter().filter(|round| round.window == window);
        let of = |round: &Round| {
            Some(round.systems.get(&System::Muster)?.per_second / round.systems.get(&to)?.per_second)
        };
        median(rounds.filter_map(of).collect())
    }

    /// The report as a table.
    #[must_use]
    pub fn table(&self) -> String {
        let smoke = if self.smoke { "; a smoke run shows nothing about speed" } else { "" };
        let mut text = format!("{}; payload {} bytes{smoke}\n\n", self.machine, self.payload_bytes);
        text += &fleet::table(&self.fleets);
        text.extend(self.connected.as_ref().map(ConnectedFigures::table));
        if !self.rounds.is_empty() {
            self.windows(&mut text);
        }
        for ChangeFigures { round_trip_ms, at_leader, at_follower } in &self.changes {
            for (node, Measurement { per_second, p99_ms, cpu_cores, .. }) in
                [("the leader", at_leader), ("a follower", at_follower)]
            {
                let _ = writeln!(
                    text,
                    "changes at {node}, {round_trip_ms} ms between nodes: {per_second:.0} per second, p99 {p99_ms:.0} ms; {}",
                    by_process(cpu_cores)
                );
            }
        }
        text.extend(self.failover.as_ref().map(FailoverFigures::line));
        text.extend(
            self.folded_per_second
                .map(|rate| format!("replay on one core: {:.1} M heartbeats/s\n", rate / 1e6)),
        );
        text.extend(self.baseline.as_ref().map(BaselineFigures::table));
        self.failures(&mut text);
        text + &goals::table(&self.goals)
    }

    fn windows(&self, text: &mut String) {
        let _ = writeln!(
            text,
            "{} terminals over {} connections without TLS:\n",
            self.terminals, self.connections
        );
        let mut runs = BTreeMap::<_, Vec<_>>::new();
        for round in &self.rounds {
            for (system, measured) in &round.systems {
                runs.entry((round.window, *system)).or_default().push(measured);
            }
        }
        let windows = runs.iter().map(|(&(window, system), runs)| {
            median_row(
                &window.to_string(),
                system,
                runs,
                (system != System::Muster).then(|| self.ratio(system, window)),
            )
        });
        let half = self
            .half_load
            .iter()
            .map(|(system, measured)| median_row("half load", *system, &[measured], None));
        *text += &markdown(windows.chain(half));
        *text += &markdown(self.engines.iter().map(|it| {
            Row::new("P-384 engine", &it.engine)
                .number("ECDH µs", 0, it.ecdh_micros)
                .number("verify µs", 0, it.verify_micros)
                .number("sign µs", 0, it.sign_micros)
                .number("activations' arithmetic per second, all cores", 0, it.activations_per_second)
        }));
        if let Some(ActivationFigures { measured, to_engine }) = &self.activations {
            let _ = writeln!(
                text,
                "activations: {:.0} per second, {to_engine:.2} of the arithmetic; {}",
                measured.per_second,
                by_process(&measured.cpu_cores)
            );
        }
        for pass in &self.resumes {
            let _ = writeln!(
                text,
                "resumes: {:.0} per second, p99 {:.1} ms; {}",
                pass.per_second,
                pass.p99_ms,
                by_process(&pass.cpu_cores)
            );
        }
    }

    /// Adds the failed requests.
    fn failures(&self, text: &mut String) {
        let rounds = self.rounds.iter().flat_map(|round| {
            round.systems.iter().map(move |(s, m)| (format!("window {}", round.window), *s, m))
        });
        let half = self.half_load.iter().map(|(s, m)| ("half load".to_owned(), *s, m));
        let resumes = self.resumes.iter().map(|m| ("resumes".to_owned(), System::Muster, m));
        let activations =
            self.activations.iter().map(|a| ("activations".to_owned(), System::Muster, &a.measured));
        let connected = self.connected.iter().flat_map(ConnectedFigures::measurements);
        let changes = self.changes.iter().flat_map(|figures| [&figures.at_leader, &figures.at_follower]);
        let changes = changes.map(|m| ("changes".to_owned(), System::Muster, m));
        let all = connected.chain(activations).chain(resumes).chain(rounds).chain(half).chain(changes);
        for (what, system, measured) in all {
            for (why, count) in &measured.failed {
                let _ =
                    writeln!(text, "{what}, {}: {count} of {} failed: {why}", system.name(), measured.sent);
            }
        }
    }
}

fn median_row(window: &str, system: System, runs: &[&Measurement], ratio: Option<f64>) -> Row {
    let of = |figure: fn(&Measurement) -> f64| median(runs.iter().copied().map(figure).collect());
    Row::new("window", window)
        .text("what", system.name())
        .number("per second", 0, of(|run| run.per_second))
        .number("p50 ms", 2, of(|run| run.p50_ms))
        .number("p99 ms", 2, of(|run| run.p99_ms))
        .number("muster to it", 2, ratio)
        .number("log bytes each", 1, of(|run| run.log_bytes_each.unwrap_or(f64::NAN)))
        .text("cores used", runs.last().map(|run| by_process(&run.cpu_cores)).unwrap_or_default())
}

pub(super) fn by_process(figures: &BTreeMap<String, f64>) -> String {
    figures
        .iter()
        .filter(|(_, figure)| figure.abs() >= 0.005)
        .map(|(name, figure)| format!("{name} {figure:.2}"))
        .collect::<Vec<_>>()
        .join(", ")
}

pub fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// The percentile `part` of the sorted values; zero if there are none.
pub fn percentile(sorted: &[Duration], part: f64) -> Duration {
    let at = (sorted.len() as f64 * part).ceil() as usize;
    sorted.get(at.saturating_sub(1)).copied().unwrap_or_default()
}

pub(super) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_values_that_were_measured() {
        let sorted: Vec<_> = (1..=100).map(Duration::from_millis).collect();
        assert_eq!(percentile(&sorted, 0.50), Duration::from_millis(50));
        assert_eq!(percentile(&sorted, 0.99), Duration::from_millis(99));
        assert_eq!(percentile(&sorted[..1], 0.99), Duration::from_millis(1));
        assert_eq!(percentile(&[], 0.5), Duration::ZERO);
    }
}

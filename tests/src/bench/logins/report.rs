//! Formats the results of a reconnect storm as JSON and as tables.

use super::Pacing;
use super::simulated::{Case, Costs, Simulated};
use crate::bench::machine::Machine;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

#[derive(Serialize)]
pub struct LoginsReport {
    #[serde(flatten)]
    pub machine: Machine,
    pub logins: usize,
    pub logins_per_second: u32,
    /// The perfectly paced run is the first.
    pub measured: Vec<Measured>,
    pub costs: Costs,
    pub simulated: Vec<Simulated>,
    /// The NATS auth callout counters of all nodes.
    pub gate: BTreeMap<String, u64>,
}

#[derive(Serialize)]
pub struct Measured {
    pub pacing: Pacing,
    /// The time until 50%, 90% and all of the terminals were admitted.
    pub seconds: [f64; 3],
    pub attempts_each: f64,
    /// The server's CPU time for each terminal.
    pub server_ms_each: f64,
    /// Median and 99th percentile, for terminals that stayed connected.
    pub verdict_ms_before: [f64; 2],
    pub verdict_ms_meanwhile: [f64; 2],
    pub cpu_cores: BTreeMap<String, f64>,
}

impl fmt::Display for Pacing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Pacing::Perfect => "perfectly paced",
            Pacing::NewAgents => "new agents",
            Pacing::ReleasedAgents => "released agents",
        })
    }
}

impl LoginsReport {
    #[must_use]
    pub fn text(&self) -> String {
        let LoginsReport {
            machine, logins, logins_per_second, costs: Costs { login_ms, shed_ms }, gate, ..
        } = self;
        let mut text = format!(
            "{machine}\n\n{logins} terminals, TLS, one server that takes {logins_per_second} logins a second:\n\n\
             | terminals | half are in | all are in | to perfectly paced | attempts each | server's CPU each | cores of all | \
             verdicts before, p50 / p99 | meanwhile |\n|---|---|---|---|---|---|---|---|---|\n"
        );
        let paced = self.measured.first().map_or(f64::NAN, |run| run.seconds[2]);
        for run in &self.measured {
            let Measured { pacing, seconds: [half, _, all], attempts_each, server_ms_each, .. } = run;
            let verdicts = |[median, late]: [f64; 2]| format!("{median:.0} / {late:.0} ms");
            let _ = writeln!(
                text,
                "| {pacing} | {half:.1} s | {all:.1} s | {:.2} | {attempts_each:.2} | {server_ms_each:.2} ms | {:.2} | {} | {} |",
                all / paced,
                run.cpu_cores.values().sum::<f64>(),
                verdicts(run.verdict_ms_before),
                verdicts(run.verdict_ms_meanwhile),
            );
        }
        let _ = writeln!(
            text,
            "\ngate: {gate:?}\n\nSimulated, with {login_ms:.2} ms a login and {shed_ms:.2} ms a shed attempt on servers with two cores:\n\n\
             | terminals | servers | after | all are in | to perfectly paced | attempts each |\n|---|---|---|---|---|---|"
        );
        for Simulated { case, seconds, attempts_each } in &self.simulated {
            let Case { terminals, servers, logins_per_second, outage_seconds, pacing } = *case;
            let after = match outage_seconds {
                0 => "a power cut".to_owned(),
                seconds => format!("{} min without servers", seconds / 60),
            };
            let paced = terminals as f64 / f64::from(servers * logins_per_second);
            let all = seconds
                .map_or("not within an hour |".to_owned(), |all| format!("{all:.0} s | {:.2}", all / paced));
            let _ =
                writeln!(text, "| {terminals} {pacing} | {servers} | {after} | {all} | {attempts_each:.2} |");
        }
        text
    }
}

//! Formats the results of a reconnect storm as JSON and as tables.

use super::Pacing;
use super::simulated::{Case, Costs, Simulated};
use crate::machine::Machine;
use crate::table::{Row, markdown};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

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
        let paced = self.measured.first().map_or(f64::NAN, |run| run.seconds[2]);
        let verdicts = |[median, late]: [f64; 2]| format!("{median:.0} / {late:.0} ms");
        let measured = markdown(self.measured.iter().map(|run| {
            Row::new("terminals", run.pacing)
                .number("seconds for half", 1, run.seconds[0])
                .number("for all", 1, run.seconds[2])
                .number("to perfectly paced", 2, run.seconds[2] / paced)
                .number("attempts each", 2, run.attempts_each)
                .number("ms of server CPU each", 2, run.server_ms_each)
                .number("cores of all", 2, run.cpu_cores.values().sum::<f64>())
                .text("verdicts before, p50 / p99", verdicts(run.verdict_ms_before))
                .text("meanwhile", verdicts(run.verdict_ms_meanwhile))
        }));
        let simulated = markdown(self.simulated.iter().map(|run| {
            let Case { terminals, servers, logins_per_second, outage_seconds, pacing } = run.case;
            let after = match outage_seconds {
                0 => "a power cut".to_owned(),
                seconds => format!("{} min without servers", seconds / 60),
            };
            let paced = terminals as f64 / f64::from(servers * logins_per_second);
            Row::new("terminals", format!("{terminals} {pacing}"))
                .text("servers", servers)
                .text("after", after)
                .text(
                    "all are in",
                    run.seconds.map_or("not within an hour".to_owned(), |all| format!("{all:.0} s")),
                )
                .number("to perfectly paced", 2, run.seconds.map(|all| all / paced))
                .number("attempts each", 2, run.attempts_each)
        }));
        format!(
            "{machine}\n\n{logins} terminals, TLS, one server that takes {logins_per_second} logins a second:\n\n{measured}\
             auth callout: {gate:?}\n\nSimulated, with {login_ms:.2} ms a login and {shed_ms:.2} ms a shed attempt on servers \
             with two cores:\n\n{simulated}"
        )
    }
}

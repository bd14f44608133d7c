//! Simulates a large region in virtual time. Terminals use the agent's own backoff code. The server is a model: it
//! starts a limited number of logins per second and sheds the rest, processes both kinds in order, and times out a
//! login that waits too long.
//!
//! A region's terminals are spread evenly over its servers, so one server represents all of them.

use super::{LoginsPlan, Measured, Pacing};
use edge_agent::machine::login_delay;
use events::spread::spread_millis;
use serde::Serialize;

const TICK_MILLIS: u64 = 10;
/// The server's time limit for a login.
const GIVES_UP_MILLIS: f64 = 2_000.0;
/// The virtual time at which the simulation ends.
const END_MILLIS: u64 = 3_600_000;
const SERVERS: u32 = 8;
const CORES: f64 = 2.0;
const OUTAGE_SECONDS: u64 = 900;

/// The server's CPU time, in milliseconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Costs {
    pub login_ms: f64,
    pub shed_ms: f64,
}

impl Costs {
    /// Derives the cost of a shed attempt from the extra cost of released agents over perfectly paced ones.
    pub(super) fn of(measured: &[Measured]) -> Option<Self> {
        let of = |pacing| measured.iter().find(|run| run.pacing == pacing);
        let (login_ms, released) = (of(Pacing::Perfect)?.server_ms_each, of(Pacing::ReleasedAgents)?);
        let shed_ms = (released.server_ms_each - login_ms).max(0.0) / (released.attempts_each - 1.0).max(1.0);
        Some(Costs { login_ms, shed_ms })
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Case {
    pub terminals: u64,
    pub servers: u32,
    /// The login rate limit of each server.
    pub logins_per_second: u32,
    /// How long the servers are down while the terminals retry. 0 models a power cut at the terminals.
    pub outage_seconds: u64,
    pub pacing: Pacing,
}

#[derive(Debug, Serialize)]
pub struct Simulated {
    #[serde(flatten)]
    pub case: Case,
    /// From the end of the outage until all are admitted; none if the simulation ends before.
    pub seconds: Option<f64>,
    /// Attempts per terminal after the end of the outage.
    pub attempts_each: f64,
}

/// Simulates the measured run, which shows how accurate the model is, and the large region.
pub(super) fn cases(plan: &LoginsPlan, costs: Costs) -> Vec<Simulated> {
    let regions = [
        (plan.logins as u64, 1, 0),
        (plan.simulated, SERVERS, 0),
        (plan.simulated, SERVERS, OUTAGE_SECONDS),
        (plan.simulated, 2 * SERVERS, 0),
    ];
    let logins_per_second = plan.logins_per_second;
    let cases = regions.into_iter().flat_map(|(terminals, servers, outage_seconds)| {
        [Pacing::NewAgents, Pacing::ReleasedAgents].map(|pacing| Case {
            terminals,
            servers,
            logins_per_second,
            outage_seconds,
            pacing,
        })
    });
    cases.map(|case| simulate(case, costs)).collect()
}

fn simulate(case: Case, costs: Costs) -> Simulated {
    let is_told = case.pacing == Pacing::NewAgents;
    let spread =
        if is_told { spread_millis(case.terminals, case.servers * case.logins_per_second) } else { 0 };
    let mut attempts = Attempts { due: Vec::new(), spread, servers: case.servers as usize, random: 1 };
    let (terminals, back) = (case.terminals / u64::from(case.servers), case.outage_seconds * 1_000);
    (0..terminals).for_each(|_| attempts.plan(1, 0));
    let (mut admitted, mut tried, mut begun, mut idle_at) = (0, 0_u64, 0, 0.0_f64);
    for now in (0..END_MILLIS).step_by(TICK_MILLIS as usize) {
        if now.is_multiple_of(1_000) {
            begun = 0;
        }
        for attempt in attempts.take(now) {
            if now < back {
                attempts.plan(attempt + 1, now + TICK_MILLIS);
                continue;
            }
            let is_begun = begun < case.logins_per_second;
            (tried, begun) = (tried + 1, begun + 1);
            idle_at = idle_at.max(now as f64) + if is_begun { costs.login_ms } else { costs.shed_ms } / CORES;
            if is_begun && idle_at - now as f64 <= GIVES_UP_MILLIS {
                admitted += 1;
            } else {
                attempts.plan(attempt + 1, idle_at as u64 + TICK_MILLIS);
            }
        }
        if admitted == terminals {
            break;
        }
    }
    let seconds = (admitted == terminals).then_some((idle_at - back as f64) / 1_000.0);
    Simulated { case, seconds, attempts_each: tried as f64 / terminals as f64 }
}

/// The attempts that terminals have planned.
struct Attempts {
    /// The numbers of the terminals that make an attempt in each tick.
    due: Vec<Vec<usize>>,
    spread: u32,
    servers: usize,
    random: u64,
}

impl Attempts {
    fn plan(&mut self, attempt: usize, now: u64) {
        // Knuth's generator; its high bits are random enough for attempt times.
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let tick = ((now + login_delay(attempt, self.spread, self.servers, self.random >> 24)) / TICK_MILLIS)
            as usize;
        self.due.resize_with(self.due.len().max(tick + 1), Vec::new);
        self.due[tick].push(attempt);
    }

    fn take(&mut self, now: u64) -> Vec<usize> {
        self.due.get_mut((now / TICK_MILLIS) as usize).map(std::mem::take).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COSTS: Costs = Costs { login_ms: 4.2, shed_ms: 0.2 };
    /// With perfect pacing, these terminals take 500 s to log in.
    const MILLION: Case = Case {
        terminals: 1_000_000,
        servers: 8,
        logins_per_second: 250,
        outage_seconds: 0,
        pacing: Pacing::NewAgents,
    };

    #[test]
    fn a_million_terminals_reconnect_nearly_as_fast_as_with_perfect_pacing() {
        for outage_seconds in [0, 200, OUTAGE_SECONDS] {
            let back = simulate(Case { outage_seconds, ..MILLION }, COSTS);
            assert!(back.seconds.is_some_and(|seconds| seconds < 1.3 * 500.0), "{back:?}");
            assert!(back.attempts_each < 1.2, "{back:?}");
        }
    }

    #[test]
    fn released_agents_need_a_server_that_sheds_load() {
        let region = Case { terminals: 19_500, servers: 1, pacing: Pacing::ReleasedAgents, ..MILLION };
        let seconds = |logins_per_second| {
            simulate(Case { logins_per_second, ..region }, COSTS).seconds.unwrap_or(f64::INFINITY)
        };
        assert!(seconds(250) < 2.0 * 78.0, "{}", seconds(250));
        assert!(seconds(1_000) > 2.0 * 78.0, "{}", seconds(1_000));
    }
}

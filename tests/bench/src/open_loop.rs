//! The open loop with a TLS connection for each terminal: server CPU time at a fixed rate, the highest sustained rate,
//! and the latency of activations beside that load.

use super::Plan;
use super::load::Pace;
use super::report::{Measurement, System, by_process, median};
use crate::table::{Row, markdown};
use anyhow::Result;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The rate per connection in the goals: 10,000 connections carry the load of 480,000 terminals that send once a
/// minute.
const PER_SECOND_AND_CONNECTION: f64 = 0.8;
/// A rate is sustained if every request is answered, and 99 % of them within this time.
const SUSTAINED_P99_MS: f64 = 1_000.0;
/// The search changes the rate by this factor until the outcome flips, and then bisects.
const SEARCH_FACTOR: f64 = 1.2;
const SEARCH_STEPS: usize = 5;

#[derive(Clone, Debug, Default, Serialize)]
pub struct OpenLoopFigures {
    pub systems: BTreeMap<System, OpenLoopResults>,
    /// Activations measured while muster runs at half of its highest rate.
    pub activations: Option<Measurement>,
}

#[derive(Clone, Debug, Serialize)]
pub struct OpenLoopResults {
    /// The rounds at the fixed rate.
    pub steady: Vec<Measurement>,
    /// The highest sustained rate that the search found.
    pub highest: Option<Measurement>,
}

/// Measures one system. The search for its highest rate starts at its `closed_loop` rate.
pub async fn measure(
    plan: &Plan,
    closed_loop: f64,
    mut send: impl AsyncFnMut(Pace) -> Result<Measurement>,
) -> Result<OpenLoopResults> {
    let mut steady = Vec::new();
    for _ in 0..plan.rounds {
        let rate = PER_SECOND_AND_CONNECTION * plan.connections as f64;
        steady.push(send(Pace::PerSecond(rate, plan.open_loop_for)).await?);
    }
    let (mut search, mut highest) = (RateSearch::default(), None);
    let mut rate = closed_loop;
    for _ in 0..if plan.smoke { 1 } else { SEARCH_STEPS } {
        let measured = send(Pace::PerSecond(rate, plan.open_loop_for)).await?;
        let is_sustained = measured.failed.is_empty() && measured.p99_ms < SUSTAINED_P99_MS;
        if is_sustained {
            highest = Some(measured);
        }
        rate = search.next(rate, is_sustained);
    }
    Ok(OpenLoopResults { steady, highest })
}

/// The search for the highest sustained rate. Each proposed rate is above all sustained rates, and below all rates that
/// were not sustained.
#[derive(Default)]
struct RateSearch {
    sustained: Option<f64>,
    too_high: Option<f64>,
}

impl RateSearch {
    fn next(&mut self, tried: f64, is_sustained: bool) -> f64 {
        *(if is_sustained { &mut self.sustained } else { &mut self.too_high }) = Some(tried);
        match (self.sustained, self.too_high) {
            (Some(low), Some(high)) => f64::midpoint(low, high),
            (Some(_), None) => tried * SEARCH_FACTOR,
            (None, _) => tried / SEARCH_FACTOR,
        }
    }
}

impl OpenLoopResults {
    fn median(&self, of: impl Fn(&Measurement) -> f64) -> f64 {
        median(self.steady.iter().map(of).collect())
    }

    /// CPU time of the NATS servers and nodes for one heartbeat.
    fn server_micros(&self) -> f64 {
        self.median(|round| {
            round.micros_each(|name| name.starts_with("node ") || name.starts_with("nats-server"))
        })
    }

    pub fn highest_rate(&self) -> f64 {
        self.highest.as_ref().map_or(f64::NAN, |measured| measured.per_second)
    }
}

impl OpenLoopFigures {
    pub fn table(&self, connections: usize) -> String {
        let mut text = markdown(self.systems.iter().map(|(system, results)| {
            Row::new(format!("{connections} connections with TLS, open loop"), system.name())
                .number("heartbeats/s", 0, results.median(|round| round.per_second))
                .number("p50 ms", 1, results.median(|round| round.p50_ms))
                .number("p99 ms", 1, results.median(|round| round.p99_ms))
                .number("µs of server CPU each", 1, results.server_micros())
                .text(
                    "cores used",
                    results.steady.last().map(|round| by_process(&round.cpu_cores)).unwrap_or_default(),
                )
                .number("highest rate with p99 under 1 s", 0, results.highest_rate())
        }));
        if let Some(Measurement { answered, p50_ms, p99_ms, .. }) = &self.activations {
            let _ = writeln!(
                text,
                "{answered} activations beside half of the highest rate: p50 {p50_ms:.1} ms, p99 {p99_ms:.1} ms"
            );
        }
        text + "\n"
    }

    /// Muster's highest rate, relative to JetStream's.
    pub fn rate_ratio(&self) -> f64 {
        self.highest_rate(System::Muster) / self.highest_rate(System::JetStreamAlways)
    }

    pub fn highest_rate(&self, system: System) -> f64 {
        self.systems.get(&system).map_or(f64::NAN, OpenLoopResults::highest_rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_approaches_the_limit_from_either_side() {
        for start in [800.0, 1_000.0, 1_300.0] {
            let (mut search, mut rate) = (RateSearch::default(), start);
            (0..SEARCH_STEPS).for_each(|_| rate = search.next(rate, rate <= 1_050.0));
            assert!((1_000.0..=1_050.0).contains(&search.sustained.unwrap()), "from {start}");
        }
    }
}

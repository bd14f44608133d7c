//! The figures of a run and its goals, as JSON and as tables.

use super::flood::FloodFigures;
use super::large_fleet::LargeFleetFigures;
use super::playback::{self, PlaybackFigures};
use super::revocation::{Percentiles, RevocationFigures};
use super::sessions::SessionRound;
use super::throughput::{CONNECTIONS, Throughput, ThroughputRound};
use crate::goals::{self, Goal, at_least, at_most};
use crate::machine::Machine;
use crate::report::median;
use crate::table::{Row, markdown};
use serde::Serialize;
use std::fmt;

/// A flood counts as ten times the players' traffic if the load generator reached this multiple.
const FLOOD_FACTOR_MIN: f64 = 9.5;

#[derive(Serialize)]
pub struct AuthorizerReport {
    #[serde(flatten)]
    pub(super) machine: Machine,
    pub(super) terminals: u32,
    /// Its version; none if it was not found. `throughput`, `flood` and `playback` are then empty.
    pub(super) nginx: Option<String>,
    pub(super) throughput: Vec<ThroughputRound>,
    pub(super) flood: Option<FloodFigures>,
    pub(super) sessions: Vec<SessionRound>,
    pub(super) revocation: RevocationFigures,
    pub(super) large_fleet: LargeFleetFigures,
    pub(super) baseline_large_fleet: Option<LargeFleetFigures>,
    pub(super) playback: Option<PlaybackFigures>,
    pub(super) goals: Vec<Goal>,
}

/// The median over the rounds. A ratio is taken within each round, because other load in a round affects both sides.
pub(super) fn median_of<T>(rounds: &[T], of: impl Fn(&T) -> f64) -> f64 {
    median(rounds.iter().map(of).collect())
}

impl AuthorizerReport {
    /// Evaluates the goals.
    pub(super) fn conclude(mut self) -> Self {
        let flood = self.flood.as_ref();
        let full_flood = flood.filter(|flood| flood.factor() >= FLOOD_FACTOR_MIN);
        let LargeFleetFigures { devices, peak_megabytes, restart_seconds, .. } = self.large_fleet;
        self.goals = vec![
            at_least(
                "requests/s through nginx, relative to an endpoint that always answers 200,",
                0.9,
                median_of(&self.throughput, |round| {
                    round.authorizer.per_second / round.always_200.per_second
                }),
            ),
            at_most("revocation to refusal, p99 in ms,", 1_000.0, self.revocation.from_request.p99_ms),
            at_least(
                "sessions/s, relative to the signature arithmetic,",
                0.7,
                median_of(&self.sessions, |round| round.authorizer.per_second / round.arithmetic.per_second),
            ),
            at_most(&format!("peak memory in MB with {devices} active devices"), 300.0, peak_megabytes),
            at_most(
                &format!("seconds to serve after a restart with {devices} devices"),
                5.0,
                restart_seconds,
            ),
            at_most(
                "legitimate requests that fail while zombies send ten times as many,",
                0.0,
                full_flood.map_or(f64::NAN, |flood| flood.player_failures as f64),
            ),
            at_most(
                "requests of a zombie that reach the service, relative to its limit,",
                1.0,
                flood.map_or(f64::NAN, |flood| flood.zombie_served_max as f64 / flood.zombie_limit),
            ),
        ];
        self.goals.extend(playback::goals(self.playback.as_ref()));
        self
    }

    #[must_use]
    pub fn text(&self) -> String {
        let mut parts = vec![self.machine.to_string()];
        parts.push(match &self.nginx {
            Some(version) => self.throughput_text(version),
            None => "nginx was not found (Debian: nginx), so requests/s, zombies and playback were NOT \
                     measured, and revocations were measured at the authorizer itself."
                .to_owned(),
        });
        parts.push(self.sessions_text());
        let RevocationFigures { revocations, from_request, from_response } = &self.revocation;
        parts.push(format!(
            "{revocations} revocations, time to the first refusal:\n  from the API request: {from_request}\n  \
             from the API response: {from_response}"
        ));
        parts.extend(self.flood.as_ref().map(ToString::to_string));
        parts.push(self.large_fleet.to_string());
        parts.extend(self.baseline_large_fleet.as_ref().map(|figures| format!("The baseline: {figures}")));
        parts.extend(self.playback.as_ref().map(ToString::to_string));
        parts.join("\n\n") + "\n" + goals::table(&self.goals).trim_end()
    }

    fn throughput_text(&self, version: &str) -> String {
        let rounds = &self.throughput;
        let mut text = format!(
            "Requests through {version}: {} devices, {CONNECTIONS} connections, median of {} rounds\n\n",
            self.terminals,
            rounds.len()
        );
        let row = |name: &str, side: fn(&ThroughputRound) -> &Throughput| {
            let of = |figure: fn(&Throughput) -> f64| median_of(rounds, |round| figure(side(round)));
            Row::new("auth endpoint", name)
                .number("requests/s", 0, of(|run| run.per_second))
                .number("p99 ms", 1, of(|run| run.p99_ms))
                .number("µs of CPU per request: endpoint", 1, of(|run| run.endpoint_micros))
                .number("nginx", 1, of(|run| run.nginx_micros))
                .number("load generator", 1, of(|run| run.generator_micros))
        };
        text += &markdown([
            row("muster authorizer", |round| &round.authorizer),
            row("always 200", |round| &round.always_200),
        ]);
        let cpu = |run: &Throughput| run.endpoint_micros + run.nginx_micros;
        let by_cpu = median_of(rounds, |round| cpu(&round.always_200) / cpu(&round.authorizer));
        let each = rounds.iter().map(|round| round.authorizer.per_second / round.always_200.per_second);
        format!("{text}Ratio in each round: {}. By CPU time of nginx and endpoint: {by_cpu:.2}", list(each))
    }

    fn sessions_text(&self) -> String {
        let of = |figure: fn(&SessionRound) -> f64| median_of(&self.sessions, figure);
        let each =
            self.sessions.iter().map(|round| round.authorizer.per_second / round.arithmetic.per_second);
        let cores = self.machine.cores;
        let row = |name, per_second, micros| {
            Row::new(format!("sessions, on {cores} threads"), name)
                .number("per second", 0, of(per_second))
                .number("µs of CPU per session", 0, of(micros))
        };
        let rows = [
            row(
                "muster authorizer: nonce and session request",
                |it| it.authorizer.per_second,
                |it| it.authorizer.cpu_micros,
            ),
            row(
                "two P-384 verifications and one P-256 signature",
                |it| it.arithmetic.per_second,
                |it| it.arithmetic.cpu_micros,
            ),
        ];
        format!(
            "{}Ratio in each round: {}. By CPU time: {:.2}",
            markdown(rows),
            list(each),
            of(|round| round.arithmetic.cpu_micros / round.authorizer.cpu_micros),
        )
    }
}

pub(super) fn list(ratios: impl Iterator<Item = f64>) -> String {
    ratios.map(|ratio| format!("{ratio:.2}")).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Percentiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms", self.p50_ms, self.p99_ms, self.max_ms)
    }
}

impl FloodFigures {
    fn factor(&self) -> f64 {
        self.zombies_per_second / self.players_per_second
    }
}

impl fmt::Display for FloodFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FloodFigures { players, players_per_second, player_statuses, player_latency, .. } = self;
        let FloodFigures { zombies, zombies_per_second, zombie_statuses, zombie_served_max, .. } = self;
        write!(
            f,
            "Flood of {:.1} s, with {:.1} times the players' traffic{}:\n  \
             {players} players: {players_per_second:.0} requests/s, by status {player_statuses:?}, {player_latency}\n  \
             {zombies} zombies: {zombies_per_second:.0} requests/s, by status {zombie_statuses:?}; \
             at most {zombie_served_max} of each served, limit {:.0}",
            self.seconds,
            self.factor(),
            if self.factor() < FLOOD_FACTOR_MIN { " (this machine could not send ten times)" } else { "" },
            self.zombie_limit,
        )
    }
}

impl fmt::Display for LargeFleetFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LargeFleetFigures { devices, cache_megabytes, restart_seconds, .. } = self;
        let LargeFleetFigures { idle_megabytes, active_megabytes, peak_megabytes, .. } = self;
        write!(
            f,
            "{devices} synthetic devices, with the cluster down:\n  \
             first allowed request {restart_seconds:.2} s after the start, from a cache of {cache_megabytes:.1} MB\n  \
             resident memory: {idle_megabytes:.0} MB idle, {active_megabytes:.0} MB after a check from each device with \
             its own session, {peak_megabytes:.0} MB at the peak"
        )
    }
}

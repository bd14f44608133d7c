//! The playback figures and their goals, as JSON and as tables.

use super::RELAY_CONNECTIONS;
use super::site::ProxyKind;
use super::transfer::Transfer;
use crate::authorizer::report::{list, median_of};
use crate::goals::{Goal, at_least, at_most, table};
use crate::machine::Machine;
use crate::report::median;
use crate::table::{Row, markdown};
use serde::Serialize;
use std::fmt;
use std::path::PathBuf;

/// The report of a run that measures only playback.
#[derive(Serialize)]
pub struct PlaybackReport {
    #[serde(flatten)]
    pub(super) machine: Machine,
    pub(super) nginx: String,
    pub(super) playback: PlaybackFigures,
    pub(super) goals: Vec<Goal>,
}

/// In both lists, muster is first and the baseline of the goals is second.
#[derive(Serialize)]
pub struct PlaybackFigures {
    pub(super) agent: PathBuf,
    pub(super) streams: usize,
    pub(super) local_proxy: Vec<LocalProxyFigures>,
    pub(super) relay: Vec<RelayFigures>,
}

#[derive(Serialize)]
pub struct LocalProxyFigures {
    pub proxy: ProxyKind,
    pub rounds: Vec<Transfer>,
    pub megabytes: f64,
}

#[derive(Serialize)]
pub struct RelayFigures {
    pub proxy: ProxyKind,
    pub rounds: Vec<Transfer>,
    pub reading_megabytes: f64,
    pub stalled_megabytes: f64,
}

impl PlaybackReport {
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}\n{}\n\n{}\n{}", self.machine, self.nginx, self.playback, table(&self.goals).trim_end())
    }
}

/// Without figures, the goals are reported as not measured.
pub fn goals(figures: Option<&PlaybackFigures>) -> Vec<Goal> {
    let of = |figure: fn(&PlaybackFigures) -> f64| figures.map_or(f64::NAN, figure);
    let streams = figures.map(|figures| format!("{} ", figures.streams)).unwrap_or_default();
    vec![
        at_least(
            "local proxy: throughput relative to nginx,",
            0.8,
            of(|all| median(all.throughput_ratios().collect())),
        ),
        at_most("local proxy: peak memory in MB at 40 Mbit/s,", 6.0, of(|all| all.local_proxy[0].megabytes)),
        at_most(
            "stream relay: CPU per byte relative to nginx,",
            1.25,
            of(|all| median(all.cpu_ratios().collect())),
        ),
        at_most(
            &format!("stream relay: peak memory in MB with {streams}reading or stalled clients,"),
            200.0,
            of(|all| all.relay[0].reading_megabytes.max(all.relay[0].stalled_megabytes)),
        ),
    ]
}

impl PlaybackFigures {
    fn throughput_ratios(&self) -> impl Iterator<Item = f64> {
        let rounds = self.local_proxy[0].rounds.iter().zip(&self.local_proxy[1].rounds);
        rounds.map(|(muster, nginx)| muster.megabytes_per_second / nginx.megabytes_per_second)
    }

    fn cpu_ratios(&self) -> impl Iterator<Item = f64> {
        let rounds = self.relay[0].rounds.iter().zip(&self.relay[1].rounds);
        rounds.map(|(muster, nginx)| muster.cpu_seconds_per_gigabyte / nginx.cpu_seconds_per_gigabyte)
    }
}

impl fmt::Display for PlaybackFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Local proxy ({}): one connection, without TLS\n", self.agent.display())?;
        let rows = self
            .local_proxy
            .iter()
            .map(|it| first_cells(it.proxy, &it.rounds).number("peak MB at 40 Mbit/s", 1, it.megabytes));
        writeln!(
            f,
            "{}Throughput ratio in each round: {}\n",
            markdown(rows),
            list(self.throughput_ratios())
        )?;
        writeln!(f, "Stream relay: {RELAY_CONNECTIONS} connections, then {} open streams\n", self.streams)?;
        let rows = self.relay.iter().map(|it| {
            first_cells(it.proxy, &it.rounds)
                .number("peak MB: clients reading", 0, it.reading_megabytes)
                .number("stalled", 0, it.stalled_megabytes)
        });
        write!(f, "{}CPU ratio in each round: {}", markdown(rows), list(self.cpu_ratios()))
    }
}

fn first_cells(proxy: ProxyKind, rounds: &[Transfer]) -> Row {
    let name = match proxy {
        ProxyKind::LocalProxy => "muster-agent proxy",
        ProxyKind::Relay => "muster authorizer",
        ProxyKind::Nginx => "nginx, default buffers (baseline)",
        ProxyKind::NginxLargeBuffer => "nginx, one 64 KiB buffer",
    };
    Row::new("proxy", name).number("MB/s", 0, median_of(rounds, |round| round.megabytes_per_second)).number(
        "CPU seconds per GB",
        2,
        median_of(rounds, |round| round.cpu_seconds_per_gigabyte),
    )
}

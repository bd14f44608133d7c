//! Formats the replay results as JSON or as a table, and reports which goals were met.

use super::ReplayPlan;
use super::fold::FoldFigures;
use super::reader::ReaderFigures;
use crate::goals::{self, Goal, at_least, at_most};
use crate::machine::Machine;
use crate::report::median;
use crate::table::{Row, markdown};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct ReplayReport {
    #[serde(flatten)]
    machine: Machine,
    smoke: bool,
    heartbeats: u64,
    batch: u32,
    messages: usize,
    pub sizes: Vec<SizeFigures>,
    pub goals: Vec<Goal>,
}

/// The measurements of one log. Lists have one number per round.
#[derive(Clone, Debug, Serialize)]
pub struct SizeFigures {
    pub devices: u32,
    pub made_in_seconds: f64,
    /// Bytes per second.
    pub plain: Vec<f64>,
    pub reader: Vec<ReaderFigures>,
    pub one_core: Vec<FoldFigures>,
    pub all_cores: Vec<FoldFigures>,
    /// Heartbeats per second.
    pub consumer: Option<f64>,
}

impl SizeFigures {
    #[must_use]
    pub fn of(devices: u32, made_in_seconds: f64) -> Self {
        let (plain, reader, one_core, all_cores) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        SizeFigures { devices, made_in_seconds, plain, reader, one_core, all_cores, consumer: None }
    }

    fn bytes_per_heartbeat(&self) -> f64 {
        median(self.reader.iter().map(|figures| figures.bytes_per_heartbeat).collect())
    }

    /// Heartbeats per second.
    fn plain(&self) -> f64 {
        median(self.plain.clone()) / self.bytes_per_heartbeat()
    }

    fn reader(&self) -> f64 {
        median(self.reader.iter().map(|figures| figures.heartbeats_per_second).collect())
    }

    fn one_core(&self) -> f64 {
        median(self.one_core.iter().map(|figures| figures.heartbeats_per_cpu_second).collect())
    }

    fn memory(&self) -> f64 {
        median(self.one_core.iter().map(|figures| figures.memory_bytes_per_device).collect())
    }

    fn hot_row(&self) -> f64 {
        self.one_core.first().map_or(f64::NAN, |figures| figures.hot_row_bytes as f64)
    }

    fn events_before_per_second(&self) -> f64 {
        median(self.one_core.iter().map(|f| f.events_before as f64 / f.seconds_before).collect())
    }

    /// Whether every replay of this log produced the same state.
    fn digests_agree(&self) -> bool {
        let mut folds = self.one_core.iter().chain(&self.all_cores).map(|figures| &figures.digest);
        let first = folds.next();
        first.is_some() && folds.all(|digest| Some(digest) == first)
    }
}

fn rate(figures: &[FoldFigures]) -> f64 {
    median(figures.iter().map(|figures| figures.heartbeats_per_second).collect())
}

impl ReplayReport {
    #[must_use]
    pub fn begin(plan: &ReplayPlan) -> Self {
        ReplayReport {
            machine: Machine::this(),
            smoke: plan.smoke,
            heartbeats: plan.heartbeats,
            batch: plan.batch,
            messages: plan.messages,
            sizes: Vec::new(),
            goals: Vec::new(),
        }
    }

    /// Evaluates the goals.
    pub fn conclude(&mut self) {
        let of = |devices: u32, figure: fn(&SizeFigures) -> f64| {
            self.sizes.iter().find(|size| size.devices == devices).map_or(f64::NAN, figure)
        };
        let million = 1_000_000.0;
        let agree = self.sizes.iter().all(SizeFigures::digests_agree);
        self.goals = vec![
            at_least(
                "M heartbeats/s on one core at 100,000 devices",
                12.0,
                of(100_000, SizeFigures::one_core) / million,
            ),
            at_least(
                "M heartbeats/s on one core at 1,000,000 devices",
                8.0,
                of(1_000_000, SizeFigures::one_core) / million,
            ),
            at_most(
                "cost of a heartbeat at 1,000,000 devices to that at 10,000",
                1.3,
                of(10_000, SizeFigures::one_core) / of(1_000_000, SizeFigures::one_core),
            ),
            at_most("bytes of a hot row", 160.0, of(1_000_000, SizeFigures::hot_row)),
            at_most(
                "bytes of memory per device, all in, at 1,000,000 devices",
                600.0,
                of(1_000_000, SizeFigures::memory),
            ),
            at_most("bytes of log per heartbeat", 24.0, of(1_000_000, SizeFigures::bytes_per_heartbeat)),
            at_least("all folds of a log give one digest", 1.0, f64::from(u8::from(agree))),
        ];
    }

    #[must_use]
    pub fn cores(&self) -> usize {
        self.machine.cores
    }

    /// Whether all replays of each log produced the same state.
    #[must_use]
    pub fn is_consistent(&self) -> bool {
        self.sizes.iter().all(SizeFigures::digests_agree)
    }

    /// The report as a table.
    #[must_use]
    pub fn table(&self) -> String {
        let smoke = if self.smoke { "; a smoke run shows nothing about speed" } else { "" };
        let mut text = format!(
            "{}; {} heartbeats, {} in an entry; {} of them in the JetStream{smoke}\n\nMillions of heartbeats a second; of one \
             core by its own time, so that others on the machine do not count:\n\n",
            self.machine, self.heartbeats, self.batch, self.messages
        );
        text += &markdown(self.sizes.iter().map(|size| {
            Row::new("devices", size.devices)
                .number("plain read", 1, size.plain() / 1e6)
                .number("read, checksum, decrypt", 1, size.reader() / 1e6)
                .number("replay, one core", 1, size.one_core() / 1e6)
                .number("replay, all cores", 1, rate(&size.all_cores) / 1e6)
                .number("JetStream consumer", 2, size.consumer.map(|rate| rate / 1e6))
                .number("to it", 0, size.consumer.map(|rate| size.one_core() / rate))
                .number("bytes per device", 0, size.memory())
                .number("hot row", 0, size.hot_row())
                .number("log bytes each", 1, size.bytes_per_heartbeat())
                .number("other events/s", 0, size.events_before_per_second())
        }));
        text + &goals::table(&self.goals)
    }
}

//! Counters for charts: hourly for two days, and daily for a year. The projector keeps them, so they are equal on every
//! node and in every replay.
//!
//! Heartbeats add no cost here. They are already counted per NATS user, and an hour's value is the difference since the
//! start of that hour. Devices are checked once an hour.

use super::State;
use super::cached_digest::EncodeError;
use super::pages::Pages;
use crate::vocabulary::SessionStart;
use events::ids::Slot;
pub(crate) use events::time::HOUR_MILLIS;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

pub(crate) const HOURS_OF_A_DAY: u64 = 24;

pub(crate) const HOURS_KEPT: u64 = 48;

pub(crate) const DAYS_KEPT: u64 = 366;

/// Regions that a bar distinguishes; others are counted together.
const REGIONS_MAX: usize = 32;

const OTHER_REGIONS: &str = "(others)";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Charts {
    /// The present hour, counted since 1970; 0 before the first entry.
    pub hour: u64,
    /// Each region's heartbeat total at the start of that hour.
    pub counted_before: BTreeMap<String, u64>,
    pub hours: Ring,
    pub days: Ring,
}

/// A ring buffer of bars, indexed by their number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ring(Pages<Bar>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bar {
    /// Counted since 1970, in hours or days.
    pub number: u64,
    pub regions: BTreeMap<String, RegionCount>,
    pub flags: BTreeMap<FlagKind, u32>,
    pub sessions: BTreeMap<SessionStart, u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegionCount {
    pub heartbeats: u64,
    pub silent: u32,
}

impl Ring {
    /// Returns the bar with this number, creating it if necessary.
    fn bar(&mut self, number: u64, kept: u64) -> Option<&mut Bar> {
        while self.0.len() < kept as usize {
            self.0.push(Bar::default());
        }
        let bar = self.0.get_mut((number % kept) as u32)?;
        if bar.number != number {
            *bar = Bar { number, ..Bar::default() };
        }
        Some(bar)
    }

    /// Bars that are not older than `kept`, the oldest first.
    pub(crate) fn newest(&self, now: u64, kept: u64) -> impl Iterator<Item = &Bar> {
        let mut bars: Vec<_> =
            self.0.iter().filter(|bar| bar.number > 0 && bar.number + kept > now).collect();
        bars.sort_by_key(|bar| bar.number);
        bars.into_iter()
    }
}

impl Charts {
    pub(crate) fn digest(&self) -> Result<[u8; 32], EncodeError> {
        let now = postcard::to_vec(&(self.hour, &self.counted_before))?;
        let (hours, days) = (self.hours.0.digest()?, self.days.0.digest()?);
        Ok(Sha256::new().chain_update(now).chain_update(hours).chain_update(days).finalize().into())
    }

    /// Whether the current hour has ended.
    pub(crate) fn is_over(&self, now: Timestamp) -> bool {
        now.as_millis() / HOUR_MILLIS > self.hour
    }

    pub(crate) fn count_flag(&mut self, kind: FlagKind) {
        self.count(|bar| *bar.flags.entry(kind).or_default() += 1);
    }

    pub(crate) fn count_session(&mut self, start: SessionStart) {
        self.count(|bar| *bar.sessions.entry(start).or_default() += 1);
    }

    fn count(&mut self, add: impl Fn(&mut Bar)) {
        let (hour, day) = (self.hour, self.hour / HOURS_OF_A_DAY);
        self.hours.bar(hour, HOURS_KEPT).map(&add);
        self.days.bar(day, DAYS_KEPT).map(&add);
    }

    /// Closes the current hour with the counts at its end, and starts the hour of `now`.
    fn advance(&mut self, now: Timestamp, found: RegionCounts) {
        let (hour, day) = (self.hour, self.hour / HOURS_OF_A_DAY);
        if hour > 0 {
            let regions = self.since_it_began(&found);
            if let Some(bar) = self.days.bar(day, DAYS_KEPT) {
                for (region, ended) in &regions {
                    let of_day = bar.regions.entry(region.clone()).or_default();
                    of_day.heartbeats += ended.heartbeats;
                    of_day.silent = of_day.silent.max(ended.silent);
                }
            }
            if let Some(bar) = self.hours.bar(hour, HOURS_KEPT) {
                bar.regions = regions;
            }
        }
        self.hour = now.as_millis() / HOUR_MILLIS;
        self.counted_before = found.heartbeats;
        // An hour without events has a bar too.
        self.count(|_| {});
    }

    pub(crate) fn since_it_began(&self, found: &RegionCounts) -> BTreeMap<String, RegionCount> {
        let regions = found.heartbeats.iter().map(|(region, counted)| {
            let before = self.counted_before.get(region).copied().unwrap_or_default();
            let silent = found.silent.get(region).copied().unwrap_or_default();
            (region.clone(), RegionCount { heartbeats: counted.saturating_sub(before), silent })
        });
        regions.collect()
    }
}

/// Counts of the fleet by region.
#[derive(Default)]
pub(crate) struct RegionCounts {
    /// The heartbeat totals of NATS users since they were first seen.
    pub heartbeats: BTreeMap<String, u64>,
    pub silent: BTreeMap<String, u32>,
}

impl State {
    pub(crate) fn advance_charts(&mut self) {
        let found = RegionCounts {
            heartbeats: self.counted_by_region(),
            silent: self.silent_by_region(Slot(0), u32::MAX),
        };
        self.charts.advance(self.stamp, found);
    }

    pub(crate) fn counted_by_region(&self) -> BTreeMap<String, u64> {
        let mut counted = BTreeMap::new();
        for source in self.sources.iter() {
            add(&mut counted, source.name.region().unwrap_or(""), source.heartbeats);
        }
        counted
    }

    /// Counts silent devices among the `count` slots starting at `from`, by the region that they last connected from.
    pub(crate) fn silent_by_region(&self, from: Slot, count: u32) -> BTreeMap<String, u32> {
        let mut by_source: BTreeMap<u32, u32> = BTreeMap::new();
        for handle in self.handles_from(from, count) {
            let row = self.row(handle);
            if self.is_silent(handle, row) {
                *by_source.entry(row.source).or_default() += 1;
            }
        }
        let mut silent = BTreeMap::new();
        for (source, count) in by_source {
            let region = self.sources.get(source).and_then(|source| source.name.region()).unwrap_or("");
            add(&mut silent, region, count);
        }
        silent
    }
}

fn add<T: Copy + std::ops::AddAssign>(regions: &mut BTreeMap<String, T>, region: &str, count: T) {
    let is_full = regions.len() >= REGIONS_MAX && !regions.contains_key(region);
    let region = if is_full { OTHER_REGIONS } else { region };
    match regions.get_mut(region) {
        Some(counted) => *counted += count,
        None => {
            regions.insert(region.to_owned(), count);
        }
    }
}

//! The breakers of lots and regions: they stop automation that restricts a large share of one of them, even if it is
//! a small share of the fleet.

use super::breaker::Breaker;
use crate::apply::step::Step;
use crate::changes::Change;
use crate::state::State;
use crate::state::row::NO_SOURCE;
use crate::view::{BreakerPeriod, BreakerView, FlagSubject};
use events::ids::{LotId, Slot, SourceId};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A part of the fleet that has a breaker of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FleetPart {
    Lot(LotId),
    Region(String),
}

impl std::fmt::Display for FleetPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FleetPart::Lot(lot) => write!(f, "lot {lot}"),
            FleetPart::Region(region) => write!(f, "region {region}"),
        }
    }
}

/// The breaker of one part; only parts with restrictions are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartBreaker {
    breaker: Breaker,
    /// Devices of the part at the first restriction after an hour without one.
    devices: u32,
}

/// The view of one part for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PartView {
    pub part: FleetPart,
    pub open: bool,
    /// Devices that automation restricted within `period`, and the limit.
    pub restricted: u32,
    pub limit: u32,
    /// The period whose limit stopped automation; the hour if none did.
    #[serde(default)]
    pub period: BreakerPeriod,
    /// When automation goes on by itself; zero if it is not stopped.
    #[serde(default)]
    pub until: Timestamp,
}

pub(crate) type Parts = BTreeMap<FleetPart, PartBreaker>;

impl State {
    pub(super) fn parts_of(&self, slot: Slot) -> Vec<FleetPart> {
        let lot = self.records.get(slot).map(|record| FleetPart::Lot(record.factory.lot));
        let source = self.rows.get(slot).map(|row| row.source).filter(|&source| source != NO_SOURCE);
        let region =
            source.and_then(|source| self.region_of_source(source)).map(|r| FleetPart::Region(r.to_owned()));
        lot.into_iter().chain(region).collect()
    }

    /// The region of a source and, if it is a single terminal at the gate, the lot of that one.
    pub(super) fn parts_of_source(&self, source: &SourceId) -> Vec<FleetPart> {
        let device = FlagSubject::Source(source.clone()).device();
        let record = device.and_then(|device| self.records.get(self.slot_of(&device)?));
        let lot = record.map(|record| FleetPart::Lot(record.factory.lot));
        let region = source.region().map(|region| FleetPart::Region(region.to_owned()));
        lot.into_iter().chain(region).collect()
    }

    fn region_of_source(&self, source: u32) -> Option<&str> {
        self.sources.get(source)?.name.region()
    }

    /// Whether a part that the device belongs to was stopped.
    #[must_use]
    pub(crate) fn part_is_stopped(&self, slot: Slot) -> bool {
        // Nearly always there are none.
        !self.reactions.parts.is_empty() && self.any_is_stopped(&self.parts_of(slot))
    }

    pub(super) fn any_is_stopped(&self, parts: &[FleetPart]) -> bool {
        parts.iter().any(|part| self.reactions.parts.get(part).is_some_and(|part| part.breaker.is_open()))
    }

    /// Whether any breaker is open: that of the fleet, or of a part.
    #[must_use]
    pub(crate) fn is_stopped(&self) -> bool {
        self.breaker.is_open() || self.reactions.parts.values().any(|part| part.breaker.is_open())
    }

    /// Counts the devices of a part. For a region it reads every device of the fleet, once in a window.
    fn devices_of(&self, part: &FleetPart) -> u32 {
        if let Some(trial) = &self.trial {
            return trial.fleet.part(part);
        }
        match part {
            FleetPart::Lot(lot) => self.lots.get(lot).map_or(0, |lot| lot.devices),
            FleetPart::Region(region) => {
                let sources = 0..u32::try_from(self.sources.len()).unwrap_or(u32::MAX);
                let of_region: Vec<bool> =
                    sources.map(|source| self.region_of_source(source) == Some(region)).collect();
                let is_there = |source: u32| of_region.get(source as usize).copied().unwrap_or(false);
                u32::try_from(self.rows.iter().filter(|row| is_there(row.source)).count()).unwrap_or(u32::MAX)
            }
        }
    }

    pub(crate) fn part_views(&self) -> impl Iterator<Item = PartView> + '_ {
        let all = self.reactions.parts.keys().filter_map(|part| self.part_view(part));
        all.filter(|view| view.open || view.restricted > 0)
    }

    pub(super) fn part_view(&self, part: &FleetPart) -> Option<PartView> {
        let PartBreaker { breaker, devices } = self.reactions.parts.get(part)?;
        let BreakerView { open, restricted, limit, period, until, .. } =
            breaker.view(self.stamp, &self.limits_of(*devices));
        Some(PartView { part: part.clone(), open, restricted, limit, period, until })
    }
}

impl Step<'_> {
    /// Whether automation may take something from one more of each of these parts; if not, it stops for the full one.
    pub(super) fn parts_allow(&mut self, parts: &[FleetPart]) -> bool {
        for part in parts {
            let has_rested = |view: PartView| self.state.has_level(11) && !view.open && view.restricted == 0;
            if self.state.part_view(part).is_none_or(has_rested) {
                let devices = self.state.devices_of(part);
                self.state.reactions.parts.entry(part.clone()).or_default().devices = devices;
            }
        }
        !parts.iter().any(|part| self.stop_if_full(part))
    }

    pub(super) fn count_in_parts(&mut self, parts: &[FleetPart]) {
        let now = self.now;
        for part in parts {
            if let Some(part) = self.state.reactions.parts.get_mut(part) {
                part.breaker.restricted(now);
            }
        }
    }

    /// True if automation is stopped for this part now.
    fn stop_if_full(&mut self, part: &FleetPart) -> bool {
        let limits =
            self.state.limits_of(self.state.reactions.parts.get(part).map_or(0, |part| part.devices));
        let Some(PartBreaker { breaker, .. }) = self.state.reactions.parts.get_mut(part) else {
            return false;
        };
        if !breaker.open_if_full(self.now, &limits) {
            return breaker.is_open();
        }
        let BreakerView { restricted, limit, period, .. } = breaker.view(self.now, &limits);
        self.changed(Change::PartStopped { part: part.clone(), restricted, limit, period });
        true
    }

    /// Forgets restrictions that left the longest period; true if automation continues in a part.
    pub(crate) fn pass_part_windows(&mut self) -> bool {
        if self.state.reactions.parts.is_empty() {
            return false;
        }
        // The windows are the same for parts of every size.
        let (now, limits) = (self.now, self.state.limits());
        let mut resumed = Vec::new();
        self.state.reactions.parts.retain(|part, PartBreaker { breaker, .. }| {
            if breaker.pass_time(now, &limits) {
                resumed.push(part.clone());
            }
            !breaker.is_unused()
        });
        self.resume_parts(resumed)
    }

    /// Resets all parts, after a person checked them.
    pub(crate) fn reset_parts(&mut self) -> bool {
        let parts = std::mem::take(&mut self.state.reactions.parts).into_iter();
        self.resume_parts(parts.filter(|(_, part)| part.breaker.is_open()).map(|(part, _)| part).collect())
    }

    /// True if there are any.
    fn resume_parts(&mut self, parts: Vec<FleetPart>) -> bool {
        let any = !parts.is_empty();
        parts.into_iter().for_each(|part| self.changed(Change::PartResumed { part }));
        any
    }
}

//! Counts automated steps against the circuit breakers of the fleet, of lots and of regions. A lot or a region is
//! called a *part*. Its breaker stops automation that restricts a large share of that part, even if that is a small
//! share of the fleet.

use crate::apply::changes::Change;
use crate::apply::outcome::Decline;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::breaker::{Limits, PartBreaker, PeriodCount};
use crate::state::escalation::EscalationKey;
use crate::state::row::NO_SOURCE;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{BreakerPeriod, FleetPart};
use events::ids::{Slot, SourceId};
use events::time::DAY_MILLIS;

impl WorkingState {
    pub(crate) fn parts_of(&self, slot: Slot) -> Vec<FleetPart> {
        let lot = self.records.get(slot).map(|record| FleetPart::Lot(record.factory.lot));
        let source = self.rows.get(slot).map(|row| row.source).filter(|&source| source != NO_SOURCE);
        let region =
            source.and_then(|source| self.region_of_source(source)).map(|r| FleetPart::Region(r.to_owned()));
        lot.into_iter().chain(region).collect()
    }

    /// The parts that a NATS user belongs to: its region and, for a single terminal behind the auth callout, that
    /// terminal's lot.
    pub(crate) fn parts_of_source(&self, source: &SourceId) -> Vec<FleetPart> {
        let device = FlagSubject::Source(source.clone()).device();
        let record = device.and_then(|device| self.records.get(self.slot_of(&device)?));
        let lot = record.map(|record| FleetPart::Lot(record.factory.lot));
        let region = source.region().map(|region| FleetPart::Region(region.to_owned()));
        lot.into_iter().chain(region).collect()
    }

    fn region_of_source(&self, source: u32) -> Option<&str> {
        self.sources.get(source)?.name.region()
    }

    /// Whether the circuit breaker of the device's lot or region is open.
    pub(crate) fn part_is_stopped(&self, slot: Slot) -> bool {
        // Fast path: there is almost never a breaker for a part.
        !self.reactions.parts.is_empty() && self.any_is_stopped(&self.parts_of(slot))
    }

    pub(crate) fn any_is_stopped(&self, parts: &[FleetPart]) -> bool {
        parts.iter().any(|part| self.reactions.parts.get(part).is_some_and(|part| part.breaker.is_open()))
    }

    /// Whether any breaker is open: that of the fleet, or of a part.
    pub(crate) fn is_stopped(&self) -> bool {
        self.breaker.is_open() || self.reactions.parts.values().any(|part| part.breaker.is_open())
    }

    /// Counts the devices of a part. For a region this scans the whole fleet, once per window.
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

    /// The limits for this number of devices. Before feature level 11 there is only an hourly limit.
    pub(crate) fn limits_of(&self, devices: u32) -> Limits {
        use BreakerPeriod::{Day, Hour, Week};
        let settings = &self.settings.breaker;
        let hourly = settings.limit(devices);
        Limits {
            periods: if self.has_level(features::LONG_BREAKER_WINDOWS) {
                &[Hour, Day, Week]
            } else {
                &[Hour]
            },
            windows: [0, DAY_MILLIS, 7 * DAY_MILLIS].map(|millis| settings.window_ms.max(millis)),
            most: [1, settings.day_factor, settings.week_factor].map(|factor| hourly.saturating_mul(factor)),
        }
    }

    /// The limits for the whole fleet.
    pub(crate) fn limits(&self) -> Limits {
        self.limits_of(self.fleet_size())
    }
}

impl Step<'_> {
    /// Whether each of these parts allows one more restriction. If not, opens the circuit breaker of the part that is
    /// at its limit.
    pub(crate) fn parts_allow(&mut self, parts: &[FleetPart]) -> bool {
        for part in parts {
            let has_rested = |PartBreaker { breaker, .. }: &PartBreaker| {
                let count = breaker.deciding_count(self.now, &self.state.limits());
                self.state.has_level(features::LONG_BREAKER_WINDOWS)
                    && !breaker.is_open()
                    && count.restricted == 0
            };
            if self.state.reactions.parts.get(part).is_none_or(has_rested) {
                let devices = self.state.devices_of(part);
                self.state.reactions.parts.entry(part.clone()).or_default().devices = devices;
            }
        }
        !parts.iter().any(|part| self.stop_if_full(part))
    }

    pub(crate) fn count_in_parts(&mut self, parts: &[FleetPart]) {
        let now = self.now;
        for part in parts {
            if let Some(part) = self.state.reactions.parts.get_mut(part) {
                part.breaker.restricted(now);
            }
        }
    }

    /// Opens this part's circuit breaker if it is at its limit. Returns true if automation is now stopped for the part.
    fn stop_if_full(&mut self, part: &FleetPart) -> bool {
        let limits =
            self.state.limits_of(self.state.reactions.parts.get(part).map_or(0, |part| part.devices));
        let Some(PartBreaker { breaker, .. }) = self.state.reactions.parts.get_mut(part) else {
            return false;
        };
        if !breaker.open_if_full(self.now, &limits) {
            return breaker.is_open();
        }
        let PeriodCount { period, restricted, limit } = breaker.deciding_count(self.now, &limits);
        self.changed(Change::PartStopped { part: part.clone(), restricted, limit, period });
        true
    }

    /// Drops restrictions older than the longest period. Returns true if automation resumes in a part.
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

    /// Resets all parts, after an operator checked them.
    pub(crate) fn reset_parts(&mut self) -> bool {
        let parts = std::mem::take(&mut self.state.reactions.parts).into_iter();
        self.resume_parts(parts.filter(|(_, part)| part.breaker.is_open()).map(|(part, _)| part).collect())
    }

    /// Reports that automation resumed in these parts. Returns true if the list is not empty.
    fn resume_parts(&mut self, parts: Vec<FleetPart>) -> bool {
        let any = !parts.is_empty();
        parts.into_iter().for_each(|part| self.changed(Change::PartResumed { part }));
        any
    }
}

/// Counts a step against the breakers of the fleet and of these parts, unless one of them blocks it.
pub(crate) fn pass_breakers(
    step: &mut Step<'_>,
    key: &EscalationKey,
    parts: &[FleetPart],
) -> Result<(), Decline> {
    let is_full = !step.state.breaker.is_open() && !step.parts_allow(parts);
    if is_full || pass_breaker(step).is_err() {
        step.report_if_held(key);
        return Err(Decline::BreakerOpen);
    }
    step.count_in_parts(parts);
    Ok(())
}

/// A command that exceeds a limit opens the circuit breaker: automation stops and operators are notified.
pub(crate) fn pass_breaker(step: &mut Step<'_>) -> Result<(), Decline> {
    let limits = step.state.limits();
    if step.state.breaker.open_if_full(step.now, &limits) {
        step.breaker_opened();
    }
    if step.state.breaker.is_open() {
        return Err(Decline::BreakerOpen);
    }
    step.state.breaker.restricted(step.now);
    Ok(())
}

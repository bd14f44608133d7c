//! Records the fleet's size in notes, because back-tests need it for the circuit breaker.

use crate::apply::decide::ban::SHARED_BY_MAX;
use crate::apply::detect::notes::Note;
use crate::apply::detect::trial::Fleet;
use crate::apply::projector::Projector;
use crate::state::source::Source;
use events::time::{DAY_MILLIS, Timestamp};
use std::collections::BTreeMap;

impl Projector {
    /// Counts the fleet; reads every device.
    #[must_use]
    pub fn fleet(&self) -> Fleet {
        let state = &self.state;
        // For each NATS user: its devices, and those that currently use it.
        let mut by_source = vec![(0, 0); state.sources.len()];
        for row in state.rows.iter() {
            if let Some((devices, users)) = by_source.get_mut(row.source as usize) {
                *devices += 1;
                *users += usize::from(state.uses_its_source(row));
            }
        }
        let is_shared = |(_, (_, users)): &(&Source, &(u32, usize))| *users > SHARED_BY_MAX;
        let shared = state.sources.iter().zip(&by_source).filter(is_shared);
        let shared = shared.map(|(source, _)| source.name.clone()).collect();
        let mut regions = BTreeMap::<String, u32>::new();
        for (source, (devices, _)) in state.sources.iter().zip(by_source) {
            if let Some(region) = source.name.region() {
                *regions.entry(region.to_owned()).or_default() += devices;
            }
        }
        Fleet {
            devices: u32::try_from(state.rows.len()).unwrap_or(u32::MAX),
            lots: state.lots.iter().map(|(lot, known)| (*lot, known.devices)).collect(),
            regions,
            shared,
        }
    }
}

/// Notes how large the fleet is: once a day, and whenever it grew by a sixteenth.
#[derive(Default)]
pub struct FleetWatch {
    noted: Option<(Timestamp, u32)>,
}

impl FleetWatch {
    /// Inserts a fleet-size note before an entry's notes, if one is due. `fold` is the projector after that entry.
    pub fn add_to(&mut self, notes: &mut Vec<Note>, fold: &Projector) {
        let (now, devices) = (fold.state.stamp, fold.state.fleet_size());
        let is_known = |(at, known): (Timestamp, u32)| {
            now.millis_since(at) < DAY_MILLIS && devices <= known + known / 16
        };
        if !notes.is_empty() && !self.noted.is_some_and(is_known) {
            self.noted = Some((now, devices));
            notes.insert(0, Note::Fleet(Box::new(fold.fleet())));
        }
    }
}

//! A read-only copy of the state, from which a snapshot or a digest is made while apply continues.
//!
//! It is cheap: it shares every page of devices, codes and flags with the projector (copy on write), and omits the index,
//! which is rebuilt when the snapshot is read.

#[cfg(test)]
pub(crate) mod tests;

use super::snapshot::encode;
use crate::apply::projector::Projector;
use crate::state::State;
use crate::state::row::Row;
use crate::state::session::Session;
use events::ids::{Epoch, SourceId};
use events::vocabulary::shared::Legitimacy;
use std::collections::{BTreeMap, BTreeSet};

/// The state at one index, to be encoded elsewhere.
pub struct FrozenState {
    pub(crate) state: State,
}

impl Projector {
    /// Takes a copy to make a snapshot of.
    #[must_use]
    pub fn freeze(&self) -> FrozenState {
        FrozenState { state: self.state.stored.clone() }
    }
}

/// How many secrets the state keeps under each key-encryption key, by its number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WrappedCounts {
    /// Devices' pre-shared keys and lots' tamper keys.
    pub device: BTreeMap<u32, u64>,
    /// Resumption secrets of all epochs that are kept.
    pub session: BTreeMap<u32, u64>,
    /// Terminals whose current or next session needs this key.
    pub speaking: BTreeMap<u32, u64>,
}

/// Terminals of one region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegionTerminals {
    /// Terminals seen within the last few heartbeat intervals.
    pub heard: u64,
    /// Terminals for which [`crate::DeviceView::is_silent`] is true.
    pub silent: u64,
}

impl FrozenState {
    #[must_use]
    pub fn wrapped_under(&self) -> WrappedCounts {
        let mut under = WrappedCounts::default();
        for record in self.state.records.iter().filter(|record| record.factory.has_keys()) {
            *under.device.entry(record.factory.pre_shared_key.key()).or_default() += 1;
            for standing in record.sessions().flat_map(Session::all) {
                *under.session.entry(standing.link().resumption.key()).or_default() += 1;
            }
            let alive = record.sessions().flat_map(|own| own.current.iter().chain(own.pending.iter()));
            for key in alive.map(|link| link.resumption.key()).collect::<BTreeSet<_>>() {
                *under.speaking.entry(key).or_default() += 1;
            }
        }
        for lot in self.state.lots.values() {
            *under.device.entry(lot.tamper_key.key).or_default() += 1;
        }
        under
    }

    /// Terminals that should send heartbeats, by the region from which they last connected. Customers without an active
    /// license unplug their terminals, so these do not count as silent.
    #[must_use]
    pub fn terminals_by_region(&self) -> BTreeMap<String, RegionTerminals> {
        let mut by_source: BTreeMap<u32, RegionTerminals> = BTreeMap::new();
        let is_served = |row: &Row| {
            row.epoch != Epoch::NONE && !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired)
        };
        for (handle, row) in self.state.rows_with_handles().filter(|(_, row)| is_served(row)) {
            let counted = by_source.entry(row.source).or_default();
            match self.state.is_silent(handle, row) {
                true => counted.silent += u64::from(row.is_licensed()),
                false => counted.heard += 1,
            }
        }
        let mut regions: BTreeMap<String, RegionTerminals> = BTreeMap::new();
        for (source, RegionTerminals { heard, silent }) in by_source {
            let region = self.state.sources.get(source).and_then(|source| source.name.region()).unwrap_or("");
            let counted = regions.entry(region.to_owned()).or_default();
            (counted.heard, counted.silent) = (counted.heard + heard, counted.silent + silent);
        }
        regions
    }

    /// Silent terminals whose NATS user is banned, by that NATS user.
    #[must_use]
    pub fn silent_by_ban(&self) -> BTreeMap<SourceId, u64> {
        let state = &self.state;
        let banned = state.sources.numbered().filter(|(_, source)| state.bans.get(&source.name).is_some());
        let mut banned: BTreeMap<u32, _> =
            banned.map(|(at, source)| (at, (source.name.clone(), 0))).collect();
        if !banned.is_empty() {
            for (handle, row) in state.rows_with_handles() {
                banned.entry(row.source).and_modify(|(_, count)| {
                    *count += u64::from(state.is_silent(handle, row) && row.is_licensed())
                });
            }
        }
        banned.into_values().filter(|(_, count)| *count > 0).collect()
    }

    /// The same bytes that [`Projector::to_snapshot`] would have given at that moment.
    #[must_use]
    pub fn to_snapshot(&self) -> Vec<u8> {
        encode(&self.state)
    }
}

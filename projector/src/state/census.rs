//! Counts active devices per NATS user, region, lot and reseller. The periodic scan for silent devices (a *round*) does
//! the counting, so that heartbeats do not have to. The index counts devices per address.

use super::State;
use super::handle::DeviceHandle;
use super::networks::Network;
use events::ids::{LotId, Slot};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A device is active for this long after its last heartbeat.
const ACTIVE_MILLIS: u64 = 7 * 86_400_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Census {
    /// The result of the last complete round. `sources` is indexed by NATS user.
    pub sources: Vec<u32>,
    pub regions: BTreeMap<String, u32>,
    pub lots: BTreeMap<LotId, u32>,
    pub resellers: BTreeMap<String, u32>,
    under_way: RoundCounts,
}

/// What this round has counted so far; the lists are by index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RoundCounts {
    sources: Vec<u32>,
    batches: Vec<u32>,
    lots: BTreeMap<LotId, u32>,
}

impl State {
    /// Called when the scan visits a device.
    pub(crate) fn count_if_active(&mut self, handle: DeviceHandle) {
        let row = &self.rows[handle];
        let record = &self.records[handle];
        let is_heard =
            row.last_heard > Timestamp::ZERO && self.stamp.millis_since(row.last_heard) < ACTIVE_MILLIS;
        if !is_heard || matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired) {
            return;
        }
        let counts = &mut self.additions.census.under_way;
        *counts.lots.entry(record.factory.lot).or_default() += 1;
        if self.sources.get(row.source).is_some() {
            add_one(&mut counts.sources, row.source);
        }
        if let Some(code) = record.license.and_then(|at| self.codes.get(self.licenses.get(at)?.code)) {
            add_one(&mut counts.batches, code.batch);
        }
    }

    /// Called when the scan has visited every device.
    pub(crate) fn close_census(&mut self) {
        let RoundCounts { sources, batches, lots } = std::mem::take(&mut self.additions.census.under_way);
        let regions = sums(self.sources.iter().map(|source| source.name.region()), &sources);
        let resellers = sums(self.code_batches.iter().map(|batch| Some(batch.reseller.as_str())), &batches);
        self.additions.census =
            Census { sources, regions, lots, resellers, under_way: RoundCounts::default() };
    }

    /// Counts all devices at once, and also counts those that the current round has already visited.
    pub(crate) fn begin_census(&mut self) {
        self.handles().for_each(|handle| self.count_if_active(handle));
        self.close_census();
        self.handles_in(Slot(0)..self.round.next).for_each(|handle| self.count_if_active(handle));
    }

    /// The number of devices whose latest connection came from each network.
    pub(crate) fn count_addresses(&self) -> BTreeMap<Network, u32> {
        let known = self.rows.iter().map(|row| *row.places.here()).filter(|here| *here != Network::default());
        let mut networks: Vec<_> = known.collect();
        networks.sort_unstable();
        let count = |same: &[Network]| (same[0], u32::try_from(same.len()).unwrap_or(u32::MAX));
        networks.chunk_by(|one, next| one == next).map(count).collect()
    }
}

fn add_one(counts: &mut Vec<u32>, at: u32) {
    let at = at as usize;
    if counts.len() <= at {
        counts.resize(at + 1, 0);
    }
    counts[at] += 1;
}

/// Adds the counts that have the same name.
fn sums<'a>(names: impl Iterator<Item = Option<&'a str>>, counts: &[u32]) -> BTreeMap<String, u32> {
    let mut sums = BTreeMap::<&str, u32>::new();
    for (name, count) in names.zip(counts) {
        if let (Some(name), 1..) = (name, count) {
            *sums.entry(name).or_default() += count;
        }
    }
    sums.into_iter().map(|(name, sum)| (name.to_owned(), sum)).collect()
}

//! Facts about a device that only detection rules use. They take no memory until one is known.

use super::State;
use super::handle::DeviceHandle;
use super::level::Since;
use events::time::{HOUR_MILLIS, MINUTE_MILLIS};
use events::vocabulary::network::NetworkFacts;
use serde::{Deserialize, Serialize};

/// After changing its provider, a device needs this many hours to settle on a new network. With two days, changes to new
/// networks alone cannot fill the bucket of `country-hopping`.
const SETTLES_HOURS: u32 = 48;
/// The same for a return to its previous network, which is typical of fixed lines. Quicker changes add up.
const SETTLES_AFTER_RETURN_HOURS: u32 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredFacts {
    /// They describe the address from which the device connected last.
    pub network: NetworkFacts,
    /// Corrects the online time for heartbeats that were sent at earlier intervals.
    online_offset_minutes: i32,
    /// Until this hour since 1970, another change of provider suggests a mobile terminal.
    #[serde(with = "Since::<15>")]
    settles_at_hour: u32,
}

impl State {
    pub(crate) fn facts_at(&self, handle: DeviceHandle) -> StoredFacts {
        self.additions.device_facts.get(handle.slot()).copied().unwrap_or_default()
    }

    pub(crate) fn set_network_facts(&mut self, handle: DeviceHandle, network: NetworkFacts) {
        self.set_facts(handle, StoredFacts { network, ..self.facts_at(handle) });
    }

    /// Records a change of provider or country, and returns whether the device had settled after the earlier ones.
    pub(crate) fn change_provider(&mut self, handle: DeviceHandle, is_return: bool) -> bool {
        let facts = self.facts_at(handle);
        let now = u32::try_from(self.stamp.as_millis() / HOUR_MILLIS).unwrap_or(u32::MAX);
        let added = if is_return { SETTLES_AFTER_RETURN_HOURS } else { SETTLES_HOURS };
        let left = facts.settles_at_hour.saturating_sub(now);
        let settles_at_hour = now.saturating_add(left.saturating_add(added).min(SETTLES_HOURS));
        self.set_facts(handle, StoredFacts { settles_at_hour, ..facts });
        left == 0
    }

    pub(crate) fn forget_provider_changes(&mut self, handle: DeviceHandle) {
        self.set_facts(handle, StoredFacts { settles_at_hour: 0, ..self.facts_at(handle) });
    }

    /// Each heartbeat counts as one interval, so that a heartbeat needs no further work.
    pub(crate) fn online_hours(&self, handle: DeviceHandle) -> u32 {
        let minutes = self.minutes_at_interval(handle, self.heartbeat_millis);
        (minutes.saturating_add(self.facts_at(handle).online_offset_minutes).max(0) / 60).unsigned_abs()
    }

    /// Called before the heartbeat interval changes.
    pub(crate) fn keep_online_times(&mut self, new_interval: u32) {
        for handle in self.handles() {
            let mut facts = self.facts_at(handle);
            let shift = self.minutes_at_interval(handle, self.heartbeat_millis)
                - self.minutes_at_interval(handle, new_interval);
            facts.online_offset_minutes = facts.online_offset_minutes.saturating_add(shift);
            self.set_facts(handle, facts);
        }
    }

    fn minutes_at_interval(&self, handle: DeviceHandle, interval: u32) -> i32 {
        let heartbeats = self.row(handle).heartbeats;
        i32::try_from(heartbeats.saturating_mul(interval.into()) / MINUTE_MILLIS).unwrap_or(i32::MAX)
    }

    fn set_facts(&mut self, handle: DeviceHandle, facts: StoredFacts) {
        if facts == self.facts_at(handle) {
            return;
        }
        let all = &mut self.additions.device_facts;
        while all.len() <= handle.slot().index() {
            all.push(StoredFacts::default());
        }
        if let Some(stored) = all.get_mut(handle.slot()) {
            *stored = facts;
        }
    }
}

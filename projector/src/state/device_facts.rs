//! Facts about a device that only detection rules use. They take no memory until one is known.

use super::State;
use events::ids::Slot;
use events::time::MINUTE_MILLIS;
use events::vocabulary::network::NetworkFacts;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredFacts {
    /// They describe the address from which the device connected last.
    pub network: NetworkFacts,
    /// Corrects the online time for heartbeats that were sent at earlier intervals.
    online_offset_minutes: i32,
}

impl State {
    pub(crate) fn facts_at(&self, slot: Slot) -> StoredFacts {
        self.additions.device_facts.get(slot).copied().unwrap_or_default()
    }

    pub(crate) fn set_network_facts(&mut self, slot: Slot, network: NetworkFacts) {
        self.set_facts(slot, StoredFacts { network, ..self.facts_at(slot) });
    }

    /// Each heartbeat counts as one interval, so that a heartbeat needs no further work.
    pub(crate) fn online_hours(&self, slot: Slot) -> u32 {
        let minutes = self.minutes_at_interval(slot, self.heartbeat_millis);
        (minutes.saturating_add(self.facts_at(slot).online_offset_minutes).max(0) / 60).unsigned_abs()
    }

    /// Called before the heartbeat interval changes.
    pub(crate) fn keep_online_times(&mut self, new_interval: u32) {
        for slot in 0..Slot::try_from(self.rows.len()).unwrap_or(Slot::MAX) {
            let mut facts = self.facts_at(slot);
            let shift = self.minutes_at_interval(slot, self.heartbeat_millis)
                - self.minutes_at_interval(slot, new_interval);
            facts.online_offset_minutes = facts.online_offset_minutes.saturating_add(shift);
            self.set_facts(slot, facts);
        }
    }

    fn minutes_at_interval(&self, slot: Slot, interval: u32) -> i32 {
        let heartbeats = self.rows.get(slot).map_or(0, |row| row.heartbeats);
        i32::try_from(heartbeats.saturating_mul(interval.into()) / MINUTE_MILLIS).unwrap_or(i32::MAX)
    }

    fn set_facts(&mut self, slot: Slot, facts: StoredFacts) {
        if facts == self.facts_at(slot) {
            return;
        }
        let all = &mut self.additions.device_facts;
        while all.len() <= slot as usize {
            all.push(StoredFacts::default());
        }
        if let Some(stored) = all.get_mut(slot) {
            *stored = facts;
        }
    }
}

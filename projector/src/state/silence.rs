//! When a terminal must speak again, and the search for those that did not.

use super::State;
use super::row::{Row, marks};
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use serde::{Deserialize, Serialize};

/// A terminal that missed more heartbeats than this is silent.
const MISSED_MAX: u64 = 3;

/// How far the round has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Round {
    pub next: Slot,
    pub at: Timestamp,
    /// The time of the entry before this one, while timers are due; afterwards that of this one.
    pub last_entry: Timestamp,
    /// The cluster was down before this time.
    pub listens_since: Timestamp,
}

/// The last change of the heartbeat interval; all zero if there was none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IntervalChange {
    pub at: Timestamp,
    /// The longest interval that a terminal may still follow if it was not heard since, in milliseconds.
    pub longest_before: u32,
}

impl State {
    /// The interval to expect of a terminal that is granted `granted`, and was last heard at `heard`.
    pub(crate) fn expected_interval(&self, granted: u32, heard: Timestamp) -> u64 {
        let change = &self.additions.interval_change;
        u64::from(if heard <= change.at { granted.max(change.longest_before) } else { granted })
    }

    /// How long the terminal in a device's row waits between heartbeats.
    pub(crate) fn interval_of(&self, slot: Slot) -> u32 {
        self.rows.get(slot).map_or(self.heartbeat_millis, |row| self.interval_in(slot, row))
    }

    /// As [`State::interval_of`], of the terminal in `row`, which may be another one with the device's identity.
    pub(crate) fn interval_in(&self, slot: Slot, row: &Row) -> u32 {
        if !row.has(marks::THROTTLED) {
            return self.heartbeat_millis;
        }
        let throttle = self.records.get(slot).and_then(|record| record.incidents.throttle);
        throttle.map_or(self.heartbeat_millis, |throttle| throttle.interval_millis.max(self.heartbeat_millis))
    }

    /// Whether it was heard before, is neither revoked nor retired, and missed [`MISSED_MAX`] heartbeats.
    pub(crate) fn is_silent(&self, slot: Slot, row: &Row) -> bool {
        let is_served = !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired);
        let was_heard = row.epoch != 0 && row.last_heard != Timestamp::ZERO;
        let patience = self.expected_interval(self.interval_in(slot, row), row.last_heard) * MISSED_MAX;
        is_served && was_heard && self.stamp.millis_since(row.last_heard) > patience
    }
}

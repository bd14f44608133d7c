//! Computes when a terminal's next heartbeat is due, and tracks the scan for silent terminals.

use super::State;
use super::handle::DeviceHandle;
use super::row::{Row, marks};
use events::ids::{Epoch, Slot};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use serde::{Deserialize, Serialize};

/// A terminal that missed more heartbeats than this is silent.
const MISSED_MAX: u64 = 3;

/// The progress of the scan for silent devices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Round {
    pub next: Slot,
    pub at: Timestamp,
    /// While timers are processed, the time of the previous entry. Afterward, the time of the current entry.
    pub last_entry: Timestamp,
    /// When the cluster's last outage ended.
    pub listens_since: Timestamp,
}

/// The latest changes of the heartbeat interval, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IntervalChanges(Vec<IntervalChange>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct IntervalChange {
    at: Timestamp,
    old_millis: u32,
    new_millis: u32,
}

impl IntervalChanges {
    const KEPT: usize = 16;

    pub(crate) fn record(&mut self, at: Timestamp, old_millis: u32, new_millis: u32) {
        if self.0.len() == Self::KEPT {
            // Keeping the longer interval can delay the detection of silence, but never causes a false positive.
            let oldest = self.0.remove(0);
            self.0[0].old_millis = self.0[0].old_millis.max(oldest.old_millis);
        }
        self.0.push(IntervalChange { at, old_millis, new_millis });
    }
}

impl State {
    /// The longest heartbeat interval that a terminal last seen at `heard` may be using. `throttle` is that terminal's
    /// own minimum interval, or 0.
    ///
    /// A verdict that was in flight may have carried a later interval, so later changes count too, but only those that were
    /// made before the terminal was silent.
    pub(crate) fn expected_interval(&self, throttle: u32, heard: Timestamp) -> u64 {
        let changes = &self.additions.interval_changes.0;
        let later = &changes[changes.partition_point(|change| change.at < heard)..];
        let when_heard = later.first().map_or(self.heartbeat_millis, |change| change.old_millis);
        later.iter().fold(when_heard.max(throttle).into(), |interval, change| {
            let was_silent = change.at.millis_since(heard) > MISSED_MAX * interval;
            if was_silent { interval } else { interval.max(change.new_millis.into()) }
        })
    }

    /// How long the terminal in a device's row waits between heartbeats.
    pub(crate) fn interval_of(&self, handle: DeviceHandle) -> u32 {
        self.interval_in(handle, self.row(handle))
    }

    /// Like [`State::interval_of`], of the terminal in `row`, which may be another one with the device's identity.
    pub(crate) fn interval_in(&self, handle: DeviceHandle, row: &Row) -> u32 {
        self.throttle_in(handle, row).max(self.heartbeat_millis)
    }

    /// The interval that a throttle imposes on the terminal in `row`, or 0.
    pub(crate) fn throttle_in(&self, handle: DeviceHandle, row: &Row) -> u32 {
        if !row.has(marks::THROTTLED) {
            return 0;
        }
        let throttle = self.record(handle).incidents.throttle;
        throttle.map_or(0, |throttle| throttle.interval_millis)
    }

    /// Whether it was heard before, is neither revoked nor retired, and missed [`MISSED_MAX`] heartbeats.
    pub(crate) fn is_silent(&self, handle: DeviceHandle, row: &Row) -> bool {
        let is_served = !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired);
        let was_heard = row.epoch != Epoch::NONE && row.last_heard != Timestamp::ZERO;
        let patience = self.expected_interval(self.throttle_in(handle, row), row.last_heard) * MISSED_MAX;
        is_served && was_heard && self.stamp.millis_since(row.last_heard) > patience
    }
}

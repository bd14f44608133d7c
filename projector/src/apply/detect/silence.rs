//! Detects silent devices. A periodic scan (a *round*) checks each device in turn, so that routine heartbeats need no
//! timers.

use super::legacy;
use crate::apply::step::Step;
use crate::rules::signal::{Signal, SignalKind, minutes_between};
use crate::state::handle::DeviceHandle;
use crate::state::row::{Row, marks};
use events::ids::Slot;
use events::spread::spread_millis;
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::SPREADS_LOGINS;
use events::vocabulary::shared::Legitimacy;

/// The duration of a round over all devices, in milliseconds.
const ROUND_MILLIS: u64 = 10 * 60_000;

/// A device is silent after this many intervals without a heartbeat, and half an hour at least.
const INTERVALS: u64 = 30;

const SILENCE_MILLIS_MIN: u64 = 30 * 60_000;

/// A working cluster writes an entry at least once a second. After a longer pause than this, in milliseconds, the
/// cluster itself was down, so its devices were not silent.
const CLUSTER_DOWN_MILLIS: u64 = 5 * 60_000;

impl Step<'_> {
    /// Advances the scan by the number of devices that have become due since the last call.
    pub(crate) fn look_for_silence(&mut self) {
        let last_entry = std::mem::replace(&mut self.state.round.last_entry, self.now);
        self.note_pause(last_entry);
        if self.now.millis_since(last_entry) >= CLUSTER_DOWN_MILLIS {
            self.state.round.listens_since = self.now;
        }
        let devices = self.state.rows.len() as u64;
        let elapsed = self.now.millis_since(self.state.round.at).min(ROUND_MILLIS);
        let due = devices * elapsed / ROUND_MILLIS;
        // A back-test gets no heartbeats. Its notes list the devices that went silent.
        if due == 0 || self.state.trial.is_some() {
            return;
        }
        self.state.round.at = self.now;
        for _ in 0..due {
            let slot = self.state.round.next;
            self.state.round.next = if u64::from(slot) + 1 < devices { slot + 1 } else { Slot(0) };
            let Some(handle) = self.state.stored_handle(slot) else { continue };
            self.advance_census(handle);
            if self.fell_silent(handle, self.state.row(handle)) {
                self.signal_silence(handle);
            }
        }
    }

    /// Counts a device that the round has checked. The census ends with the round.
    fn advance_census(&mut self, handle: DeviceHandle) {
        if legacy::counts_no_active_devices(self.state) {
            return;
        }
        self.state.count_if_active(handle);
        if self.state.round.next == Slot(0) {
            self.state.close_census();
        }
    }

    fn fell_silent(&self, handle: DeviceHandle, row: &Row) -> bool {
        let interval = self.state.expected_interval(self.state.throttle_in(handle, row), row.last_heard);
        let after = (INTERVALS * interval).max(SILENCE_MILLIS_MIN);
        let unheard = self.now.millis_since(row.last_heard.max(self.state.round.listens_since));
        row.last_heard > Timestamp::ZERO
            && !row.has(marks::SILENT)
            && unheard >= after
            && unheard >= after + self.longest_wait(handle)
            && !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired)
    }

    /// The longest that a terminal may have delayed its login. The log does not record the jitter window that the
    /// terminal was given, so this uses the longest window that a node can announce.
    fn longest_wait(&self, handle: DeviceHandle) -> u64 {
        if legacy::ignores_login_delays(self.state) {
            return 0;
        }
        let link = self.state.record(handle).session.current.as_ref();
        let waits = link.is_some_and(|link| link.abilities & SPREADS_LOGINS != 0);
        if waits { spread_millis(self.state.rows.len() as u64, 1).into() } else { 0 }
    }

    fn signal_silence(&mut self, handle: DeviceHandle) {
        let row = self.state.row_mut(handle);
        row.set(marks::SILENT, true);
        let (directed, last_heard) = (row.has(marks::DIRECTED), row.last_heard);
        let record = self.state.record(handle);
        let license = record.license.and_then(|license| self.state.licenses.get(license));
        let minutes = license.map(|license| minutes_between(license.created_at, last_heard));
        let signal = Signal::of_device(SignalKind::Silent, record.factory.device);
        self.signal(Signal { directed, minutes, ..signal });
    }

    /// Ends a device's silence when a message arrives. `before` is the time of its previous message.
    pub(crate) fn end_silence(&mut self, handle: DeviceHandle, before: Timestamp) {
        let row = self.state.row_mut(handle);
        if !row.has(marks::SILENT) {
            return;
        }
        row.set(marks::SILENT, false);
        let device = self.state.device_at(handle);
        let minutes = Some(minutes_between(before, self.now));
        self.signal(Signal { minutes, ..Signal::of_device(SignalKind::HeardAgain, device) });
    }
}

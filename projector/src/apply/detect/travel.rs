//! Detects devices that move between regions. A move is a signal only if the former region still has traffic, because
//! all terminals of a failed region move.
//!
//! ```text
//!   eu → us ─▶ pending ─┬─ back to eu: eu is up, and the device connects from both ─▶ signal
//!                       ├─ 5 minutes later, eu had traffic meanwhile ───────────────▶ signal
//!                       └─ eu was silent ───────────────────────────────────────────▶ nothing
//! ```

use crate::apply::step::Step;
use crate::rules::signal::{Signal, SignalKind, minutes_between};
use crate::state::handle::DeviceHandle;
use crate::state::moves::{Move, PENDING_MAX};
use crate::state::row::NO_SOURCE;
use crate::state::source::Source;
use crate::state::timers::Timer;
use events::ids::{DeviceId, RegionName};
use events::time::Timestamp;

/// The delay, in milliseconds, before checking whether the former region still has traffic.
const SETTLES_MILLIS: u64 = 5 * 60_000;

/// Messages from the former region within this time after the move may only have been delayed, in milliseconds.
const DELAY_MILLIS_MAX: u64 = 60_000;

impl Step<'_> {
    /// Handles a device that changed its NATS user. `heard` is the time of its last message as the previous one.
    pub(crate) fn note_source(&mut self, handle: DeviceHandle, before: u32, after: u32, heard: Timestamp) {
        if before == after || before == NO_SOURCE {
            return;
        }
        let (Some(from), Some(to)) = (self.region_of(before), self.region_of(after)) else { return };
        let device = self.state.device_at(handle);
        if from == to {
            return;
        }
        let minutes = minutes_between(heard, self.now);
        if let Some(earlier) =
            self.state.moves_seen.pending.remove(&handle.slot()).filter(|earlier| earlier.from == to)
        {
            self.signal_move(device, earlier);
        }
        if self.state.moves_seen.pending.len() < PENDING_MAX {
            self.state.moves_seen.pending.insert(handle.slot(), Move { from, at: self.now, minutes });
            self.state.timers.set(self.now.plus_millis(SETTLES_MILLIS), Timer::MoveSettles, handle.slot());
        }
    }

    pub(crate) fn settle_move(&mut self, handle: DeviceHandle) {
        let settles = |moved: &Move| moved.at.plus_millis(SETTLES_MILLIS) <= self.now;
        if !self.state.moves_seen.pending.get(&handle.slot()).is_some_and(settles) {
            return;
        }
        let Some(moved) = self.state.moves_seen.pending.remove(&handle.slot()) else { return };
        let since = moved.at.plus_millis(DELAY_MILLIS_MAX);
        let of_region = |source: &&Source| source.name.region() == Some(moved.from.as_str());
        let lives = self.state.sources.iter().filter(of_region).any(|source| source.last_heard > since);
        if lives {
            self.signal_move(self.state.device_at(handle), moved);
        }
    }

    fn signal_move(&mut self, device: DeviceId, moved: Move) {
        let signal = Signal::of_device(SignalKind::Moved, device);
        self.signal(Signal { from: Some(moved.from), minutes: Some(moved.minutes), ..signal });
    }

    fn region_of(&self, source: u32) -> Option<RegionName> {
        self.state.sources.get(source)?.name.region()?.parse().ok()
    }
}

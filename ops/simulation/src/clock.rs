//! Virtual time. It moves to the next planned event once all events of the present moment are done.

use events::time::Timestamp;
use platform::fake_clock::FakeClock;

pub(crate) const SECOND: u64 = 1_000;
pub(crate) const MINUTE: u64 = 60 * SECOND;
pub(crate) const HOUR: u64 = 60 * MINUTE;
pub(crate) const DAY: u64 = 24 * HOUR;

/// The start time of every simulation.
const START: Timestamp = Timestamp::from_millis(1_800_000_000_000);

/// The clock of all nodes of a world, `millis` after the fleet began.
pub(crate) fn world_clock(millis: u64) -> FakeClock {
    let clock = FakeClock::stopped_at(START);
    clock.advance(millis);
    clock
}

/// A terminal's own clock, which may be wrong. Without a battery it is reset at each power cut.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WallClock {
    said: u64,
    at: u64,
}

impl WallClock {
    pub fn right(millis: u64) -> Self {
        WallClock { said: START.as_millis() + millis, at: millis }
    }

    /// A clock that shows `said` at the world's time `millis`.
    pub fn set(said: u64, millis: u64) -> Self {
        WallClock { said, at: millis }
    }

    pub fn now(self, millis: u64) -> Timestamp {
        Timestamp::from_millis(self.said + millis.saturating_sub(self.at))
    }
}

/// The true time at the world's time `millis`.
pub(crate) fn at(millis: u64) -> Timestamp {
    START.plus_millis(millis)
}

//! Virtual time. It moves to the next planned event once all events of the present moment are done.

use events::time::Timestamp;
use nodes_common::clock::Clock;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) const SECOND: u64 = 1_000;
pub(crate) const MINUTE: u64 = 60 * SECOND;
pub(crate) const HOUR: u64 = 60 * MINUTE;
pub(crate) const DAY: u64 = 24 * HOUR;

/// The start time of every simulation.
const START: Timestamp = Timestamp::from_millis(1_800_000_000_000);

/// The clock of all nodes of a world.
#[derive(Default)]
pub(crate) struct WorldClock(AtomicU64);

impl WorldClock {
    pub fn new(millis: u64) -> Self {
        WorldClock(AtomicU64::new(millis))
    }

    /// Milliseconds since the fleet began.
    pub fn millis(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn set(&self, millis: u64) {
        self.0.store(millis, Ordering::Relaxed);
    }
}

impl Clock for WorldClock {
    fn now(&self) -> Timestamp {
        START.plus_millis(self.millis())
    }

    fn monotonic_millis(&self) -> u64 {
        self.millis()
    }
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

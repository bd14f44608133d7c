//! The clock of tests and simulations.

use crate::clock::{Clock, SystemClock};
use events::time::Timestamp;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// By default it starts in 1970, and moves only when it is advanced.
#[derive(Default)]
pub struct FakeClock {
    start: Timestamp,
    /// Adds the real time that has passed.
    real: Option<SystemClock>,
    advanced_millis: AtomicU64,
    ahead_millis: AtomicI64,
    is_synchronized: AtomicBool,
}

impl FakeClock {
    #[must_use]
    pub fn stopped_at(start: Timestamp) -> Self {
        FakeClock { start, ..FakeClock::default() }
    }

    #[must_use]
    pub fn running_from(start: Timestamp) -> Self {
        FakeClock { real: Some(SystemClock::new()), ..FakeClock::stopped_at(start) }
    }

    /// Starts at the system's time.
    #[must_use]
    pub fn running() -> Self {
        FakeClock::running_from(SystemClock::new().now())
    }

    /// Moves both clocks forward, as if the time had passed.
    pub fn advance(&self, millis: u64) {
        self.advanced_millis.fetch_add(millis, Ordering::SeqCst);
    }

    /// Sets the sum of all advances.
    pub fn advance_to(&self, millis: u64) {
        self.advanced_millis.store(millis, Ordering::SeqCst);
    }

    /// Makes the wall clock wrong by this much.
    pub fn set_ahead(&self, millis: i64) {
        self.ahead_millis.store(millis, Ordering::SeqCst);
    }

    pub fn set_synchronized(&self) {
        self.is_synchronized.store(true, Ordering::SeqCst);
    }

    /// Sets the wall clock, in milliseconds since 1970.
    pub fn jump_to(&self, millis: u64) {
        self.ahead_millis
            .fetch_add(millis.wrapping_sub(self.now().as_millis()).cast_signed(), Ordering::SeqCst);
    }
}

impl Clock for FakeClock {
    fn now(&self) -> Timestamp {
        let right = self.start.plus_millis(self.monotonic_millis());
        Timestamp::from_millis(
            right.as_millis().saturating_add_signed(self.ahead_millis.load(Ordering::SeqCst)),
        )
    }

    fn monotonic_millis(&self) -> u64 {
        self.real.as_ref().map_or(0, Clock::monotonic_millis) + self.advanced_millis.load(Ordering::SeqCst)
    }

    fn is_synchronized(&self) -> bool {
        self.is_synchronized.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_clocks_advance_together_and_only_the_wall_clock_jumps() {
        let clock = FakeClock::stopped_at(Timestamp::from_millis(500));
        clock.advance(30);
        assert_eq!((clock.now().as_millis(), clock.monotonic_millis()), (530, 30));
        clock.jump_to(7);
        assert_eq!((clock.now().as_millis(), clock.monotonic_millis()), (7, 30));
    }
}

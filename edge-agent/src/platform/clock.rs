//! Reads the monotonic and wall clocks for the agent.

use super::boot_clock::Instant;
use crate::machine::Now;
use events::time::Timestamp;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Monotonic time since this process started, including standby, and the terminal's wall time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: Instant,
}

impl Clock {
    #[must_use]
    pub fn start() -> Self {
        Clock { started: Instant::now() }
    }

    #[must_use]
    pub fn now(&self) -> Now {
        Now { monotonic_millis: self.started.elapsed().as_millis() as u64, wall: wall_time() }
    }

    /// The instant at which [`Now::monotonic_millis`] will be `millis`.
    #[must_use]
    pub fn instant_at(&self, millis: u64) -> Instant {
        self.started + Duration::from_millis(millis)
    }
}

fn wall_time() -> Timestamp {
    Timestamp::from_millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}

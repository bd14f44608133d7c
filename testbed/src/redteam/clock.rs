//! A clock that can be moved forward, to simulate hours. All nodes of the suite's cluster use it.

use events::time::Timestamp;
use nodes_common::clock::{Clock, SystemClock};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The system's clocks, and how far they were moved forward.
#[derive(Default)]
pub struct AdvancingClock {
    system: SystemClock,
    ahead_millis: AtomicU64,
}

impl AdvancingClock {
    /// Moves both clocks forward, as if the time had passed.
    pub fn pass(&self, time: Duration) {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.ahead_millis.fetch_add(millis, Ordering::Relaxed);
    }

    fn ahead(&self) -> u64 {
        self.ahead_millis.load(Ordering::Relaxed)
    }
}

impl Clock for AdvancingClock {
    fn now(&self) -> Timestamp {
        self.system.now().plus_millis(self.ahead())
    }

    fn monotonic_millis(&self) -> u64 {
        self.system.monotonic_millis() + self.ahead()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_clocks_go_forward_together() {
        let clock = AdvancingClock::default();
        let (wall, monotonic) = (clock.now(), clock.monotonic_millis());
        clock.pass(Duration::from_secs(3_600));
        assert!(clock.now() >= wall.plus_millis(3_600_000));
        assert!(clock.monotonic_millis() >= monotonic + 3_600_000);
    }
}

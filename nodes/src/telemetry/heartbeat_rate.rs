//! Measures recent heartbeat throughput, in log time.

use events::time::Timestamp;
use std::collections::VecDeque;

/// The measurement window, or one heartbeat interval if that is longer.
const WINDOW_MILLIS_MIN: u64 = 60_000;
/// Samples per window.
const READINGS: u64 = 60;

/// Samples of the projector's heartbeat count, oldest first.
#[derive(Debug, Default)]
pub struct HeartbeatRate {
    readings: VecDeque<(Timestamp, u64)>,
    last: (Timestamp, u64),
}

impl HeartbeatRate {
    /// Notes the count after an entry.
    pub fn note(&mut self, now: Timestamp, count: u64, interval_millis: u32) {
        let window = WINDOW_MILLIS_MIN.max(interval_millis.into());
        // Exclude the time before the first heartbeat, and any period in which the cluster was stalled.
        if count == 0 || now.millis_since(self.last.0) > window {
            self.readings.clear();
        }
        self.last = (now, count);
        if self.readings.back().is_none_or(|(at, _)| now.millis_since(*at) >= window / READINGS) {
            self.readings.push_back(self.last);
        }
        while self.readings.get(1).is_some_and(|(at, _)| now.millis_since(*at) >= window) {
            self.readings.pop_front();
        }
    }

    /// Returns the number of recent heartbeats, and the length of their window in milliseconds.
    #[must_use]
    pub fn recent(&self) -> (u64, u64) {
        let ((since, before), (now, count)) =
            (self.readings.front().copied().unwrap_or(self.last), self.last);
        (count.saturating_sub(before), now.millis_since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_covers_the_last_minute_or_the_elapsed_time_if_shorter() {
        let (mut rate, mut second, mut count) = (HeartbeatRate::default(), 1_800_000_840, 0);
        let mut after = |pause: u64, seconds: u64, each: u64| {
            second += pause;
            for _ in 0..seconds {
                (second, count) = (second + 1, count + each);
                rate.note(Timestamp::from_millis(1000 * second), count, 1_000);
            }
            let (heartbeats, millis) = rate.recent();
            heartbeats * 1000 / millis.max(1)
        };
        assert_eq!(after(0, 40, 0), 0);
        assert_eq!(after(0, 20, 200), 200, "terminals began twenty seconds ago");
        assert_eq!(after(0, 60, 50), 50);
        assert_eq!(after(600, 10, 200), 200, "the cluster was down for ten minutes");
        assert_eq!(after(0, 60, 0), 0);
    }
}

//! Timer coalescing for periodic tasks.
//!
//! Most checks take less CPU time than waking the process for them. These timers all count from the same instant, so
//! tasks whose periods are multiples of each other share one wake-up, and their messages to a peer share one packet.

use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep_until};

static ORIGIN: LazyLock<Instant> = LazyLock::new(|| std::time::Instant::now().into());

/// Sleeps until the next multiple of `period`, which may be very soon. It is not suitable for a backoff.
pub fn next(period: Duration) -> Sleep {
    sleep_until(latest(*ORIGIN, Instant::now(), period) + period)
}

/// Ticks immediately, and then at each multiple of `period`.
#[must_use]
pub fn every(period: Duration) -> Interval {
    let mut ticks = interval_at(latest(*ORIGIN, Instant::now(), period), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

fn latest(origin: Instant, now: Instant, period: Duration) -> Instant {
    now - Duration::from_nanos_u128(now.duration_since(origin).as_nanos() % period.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_that_start_at_different_times_have_the_same_ticks() {
        let (origin, millis) = (Instant::now(), Duration::from_millis);
        let tick =
            |(now, period)| (latest(origin, origin + millis(now), millis(period)) - origin).as_millis();
        assert_eq!(
            [(3_000, 250), (3_249, 250), (3_999, 1_000), (3_250, 250)].map(tick),
            [3_000, 3_000, 3_000, 3_250]
        );
    }
}

//! Slows down all requests after the authorizer has rate limited one, because refused requests count toward the
//! `flood` flag. A pause alone is not enough: the waiting requests would be sent, and refused, together. They are
//! therefore spaced by an interval that doubles with each pause and shrinks with each request.

use crate::platform::boot_clock::{Instant, sleep_until};
use parking_lot::Mutex;
use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Is within the default request limit of every version of the authorizer.
const INTERVAL_FIRST: Duration = Duration::from_millis(50);
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Pacing ends below this interval, or after `IDLE_RESET` without a request.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
const IDLE_RESET: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Throttle {
    pace: Mutex<Option<Pace>>,
    /// Serves waiting requests in order.
    queue: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy)]
struct Pace {
    next_at: Instant,
    interval: Duration,
    is_paused: bool,
}

impl Throttle {
    /// Returns when the caller may send a request.
    pub async fn wait(&self) {
        let _first_in_line = self.queue.lock().await;
        while let Err(next_at) = self.take_turn() {
            sleep_until(next_at).await;
        }
    }

    fn take_turn(&self) -> Result<(), Instant> {
        let mut pace = self.pace.lock();
        let Some(Pace { next_at, interval, .. }) = *pace else { return Ok(()) };
        let now = Instant::now();
        if now < next_at {
            return Err(next_at);
        }
        let continues = interval >= INTERVAL_MIN && now < next_at + IDLE_RESET;
        *pace = continues.then(|| Pace {
            next_at: now + interval,
            interval: interval - interval / 100,
            is_paused: false,
        });
        Ok(())
    }

    pub fn refused(&self, retry_after: Option<Duration>) {
        let mut pace = self.pace.lock();
        let interval = match *pace {
            None => INTERVAL_FIRST,
            // The request was already in flight when the pause began.
            Some(Pace { is_paused: true, interval, .. }) => interval,
            Some(Pace { interval, .. }) => (interval * 2).min(INTERVAL_MAX),
        };
        let next_at = Instant::now() + retry_after.unwrap_or_default().clamp(PAUSE_MIN, PAUSE_MAX);
        *pace = Some(Pace { next_at, interval, is_paused: true });
    }
}

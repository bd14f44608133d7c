//! A rate limiter with bursts. It uses the generic cell rate algorithm (GCRA), which stores one number per client.

use events::time::Timestamp;

#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    interval_micros: u64,
    burst_micros: u64,
}

/// The time at which a client's bucket is full again, in microseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket(u64);

impl Rate {
    pub(super) fn new(count: u32, per_seconds: u64, burst: u32) -> Self {
        let interval_micros = (per_seconds * 1_000_000).div_ceil(u64::from(count.max(1)));
        Rate { interval_micros, burst_micros: interval_micros * u64::from(burst) }
    }
}

impl Bucket {
    /// How far the bucket is from full. If the clock was set back, the bucket is refilled, so that the client is not
    /// locked out.
    fn used(self, rate: Rate, now: Timestamp) -> u64 {
        let used = self.0.saturating_sub(now.as_millis().saturating_mul(1000));
        if used > rate.burst_micros + 1_000_000 { 0 } else { used }
    }

    pub(super) fn is_empty(self, rate: Rate, now: Timestamp) -> bool {
        !self.has_more_than(0, rate, now)
    }

    pub(super) fn has_more_than(self, requests: u32, rate: Rate, now: Timestamp) -> bool {
        self.used(rate, now) + (u64::from(requests) + 1) * rate.interval_micros <= rate.burst_micros
    }

    pub(super) fn is_full(self, rate: Rate, now: Timestamp) -> bool {
        self.used(rate, now) == 0
    }

    /// Consumes one request from the bucket. Returns false if the limit is reached.
    pub(super) fn take(&mut self, rate: Rate, now: Timestamp) -> bool {
        let has_room = !self.is_empty(rate, now);
        if has_room {
            self.0 = now.as_millis().saturating_mul(1000) + self.used(rate, now) + rate.interval_micros;
        }
        has_room
    }
}

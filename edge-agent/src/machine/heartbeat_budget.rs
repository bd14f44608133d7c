//! A token bucket that keeps early heartbeats within the cluster's rate limit (protocol.md 5.10).

/// The cluster allows a burst of 32.
const BURST: u64 = 24;
/// So many heartbeats need no pause. That covers a few attempts to play, and the renewals that follow each of them.
const BURST_WITHOUT_PAUSE: u64 = 14;
/// Each further one adds this to the pause, so a player that keeps retrying drains the bucket slowly.
const PAUSE_PER_TOKEN_MILLIS: u64 = 2_000;

/// Times are monotonic milliseconds, and `interval` is the granted heartbeat interval.
#[derive(Default)]
pub(super) struct HeartbeatBudget {
    last_sent: u64,
    full_at: u64,
}

impl HeartbeatBudget {
    /// Counts a heartbeat, whether early or regular.
    pub fn spend(&mut self, interval: u64, now: u64) {
        let refill = refill_millis(interval);
        // The cap matters after the cluster has shortened the interval.
        self.full_at = (self.full_at.max(now) + refill).min(now + BURST * refill);
        self.last_sent = now;
    }

    pub fn next_allowed(&self, interval: u64) -> u64 {
        let refill = refill_millis(interval);
        let missing = (self.full_at - self.last_sent).div_ceil(refill);
        let has_token_at = self.full_at.saturating_sub((BURST - 1) * refill);
        has_token_at
            .max(self.last_sent + missing.saturating_sub(BURST_WITHOUT_PAUSE) * PAUSE_PER_TOKEN_MILLIS)
    }
}

/// Slightly longer than the cluster's, which is half of the interval.
fn refill_millis(interval: u64) -> u64 {
    interval * 11 / 20
}

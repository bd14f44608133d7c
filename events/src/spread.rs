//! Computes the jitter window (`spread`) over which a region's terminals log in after an outage (protocol.md 5.15).

/// The longest that a terminal waits, even if the cluster sends a larger value.
pub const SPREAD_MILLIS_MAX: u32 = 20 * 60_000;

/// The login rate that a two-core nats-server sustains while it still delivers verdicts in time.
pub const LOGINS_PER_SECOND: u32 = 250;

/// Terminals pick their login times at random, so the rate varies from second to second. At this percentage of the
/// servers' limit, it rarely exceeds the limit.
const PERCENT_OF_LIMIT: u64 = 85;

/// The jitter window for `terminals`, if their servers together sustain `logins_per_second`.
#[must_use]
pub fn spread_millis(terminals: u64, logins_per_second: u32) -> u32 {
    let millis = terminals.saturating_mul(100_000) / (u64::from(logins_per_second.max(1)) * PERCENT_OF_LIMIT);
    millis.min(SPREAD_MILLIS_MAX.into()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_fleet_reconnects_at_once_and_no_fleet_waits_longer_than_the_limit() {
        assert_eq!(spread_millis(100, LOGINS_PER_SECOND), 470);
        assert_eq!(spread_millis(1_000_000, 8 * LOGINS_PER_SECOND), 588_235);
        assert_eq!(spread_millis(u64::MAX, 0), SPREAD_MILLIS_MAX);
    }
}

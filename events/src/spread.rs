//! Over how long the terminals of a region spread their logins after an outage (protocol.md 5.15).

/// No terminal waits longer for its turn, whatever it is told.
pub const SPREAD_MILLIS_MAX: u32 = 20 * 60_000;

/// The logins a second that a nats-server with two cores takes, and still passes on verdicts in time.
pub const LOGINS_PER_SECOND: u32 = 250;

/// Terminals choose their moments at random, so some seconds get more logins than others. At this share of the
/// servers' limit few seconds exceed it.
const PERCENT_OF_LIMIT: u64 = 85;

/// The spread for so many terminals, if their servers together take so many logins a second.
#[must_use]
pub fn spread_millis(terminals: u64, logins_per_second: u32) -> u32 {
    let millis = terminals.saturating_mul(100_000) / (u64::from(logins_per_second.max(1)) * PERCENT_OF_LIMIT);
    millis.min(SPREAD_MILLIS_MAX.into()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_fleet_is_back_at_once_and_no_fleet_waits_longer_than_the_limit() {
        assert_eq!(spread_millis(100, LOGINS_PER_SECOND), 470);
        assert_eq!(spread_millis(1_000_000, 8 * LOGINS_PER_SECOND), 588_235);
        assert_eq!(spread_millis(u64::MAX, 0), SPREAD_MILLIS_MAX);
    }
}

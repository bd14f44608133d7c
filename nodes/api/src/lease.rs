//! The shortest lease with which a terminal can renew its license token in time.

use events::limits::{RENEWALS_PER_LEASE, RESUME_INTERVAL_MILLIS_MIN};
use events::span::in_words;

/// Refuses a lease with which license tokens would expire before a terminal can renew them. A terminal renews at a
/// heartbeat, and the cluster limits the rate of renewals.
pub fn check_lease(lease_seconds: u32, heartbeat_millis: u32) -> Result<(), String> {
    let interval_millis = u64::from(heartbeat_millis);
    let (needed_seconds, limit) = if interval_millis < RESUME_INTERVAL_MILLIS_MIN {
        (RENEWALS_PER_LEASE * RESUME_INTERVAL_MILLIS_MIN / 1_000, "the renewal rate limit allows")
    } else {
        ((2 * interval_millis).div_ceil(1_000), "two heartbeat intervals")
    };
    if u64::from(lease_seconds) >= needed_seconds {
        return Ok(());
    }
    let (lease, needed) = (in_words(lease_seconds.into()), in_words(needed_seconds));
    Err(format!(
        "a lease of {lease} is shorter than {limit} ({needed}), so paid terminals would stop; choose a longer one"
    ))
}

//! Staggers NATS logins over a time window, the *spread* (protocol.md 5.15).
//!
//! ```text
//!  start, or the connection is lost
//!  ├── a random part of the spread ──▶ │ a few quick attempts │── the whole spread ──▶ │ a few quick attempts │ …
//! ```
//!
//! The pause between two rounds is fixed. Each terminal therefore keeps its offset, and a region's logins are evenly
//! distributed whenever its servers come back.

use super::Machine;
use super::now::Now;
use super::phase::Phase;

/// The mean delay at maximum backoff. If the spread is shorter than this, the backoff alone staggers the fleet.
pub const SHORT_SPREAD_MILLIS: u64 = 15_000;
/// A round tries every server, plus this many extra attempts: a server that sheds a login accepts it a moment later.
const MORE_ATTEMPTS: usize = 3;
const QUICK_REFUSALS: u32 = 40;
const REFUSAL_STEP_MILLIS: u64 = 30_000;
const REFUSAL_MILLIS_MAX: u64 = 600_000;

/// The delay in milliseconds before login attempt number `attempt` (from 1) at one of `servers`. With a spread of 0,
/// this equals the backoff of released agents.
#[must_use]
pub fn login_delay(attempt: usize, spread_millis: u32, servers: usize, random: u64) -> u64 {
    let back_off = |attempt: usize| (250_u64 << attempt.min(10)).min(30_000);
    let spread = u64::from(spread_millis);
    match attempt.saturating_sub(1) % (servers + MORE_ATTEMPTS) {
        _ if attempt <= 1 => random % spread.max(back_off(1)),
        _ if spread <= SHORT_SPREAD_MILLIS => random % back_off(attempt),
        0 => spread,
        failed => random % back_off((failed + 1).saturating_sub(servers) + 1),
    }
}

/// The minimum delay in milliseconds after this many refused logins in a row. It starts to grow after about ten minutes.
#[must_use]
pub fn refusal_delay(refusals: u32, random: u64) -> u64 {
    let mean =
        (u64::from(refusals.saturating_sub(QUICK_REFUSALS)) * REFUSAL_STEP_MILLIS).min(REFUSAL_MILLIS_MAX);
    mean * 4 / 5 + random % (mean * 2 / 5).max(1)
}

impl Machine {
    /// The login spread that currently applies to this terminal. It is 0 if a customer may be waiting: the terminal
    /// needs or has a code, is restricted, shows a case, or its lease would expire before its turn to log in.
    #[must_use]
    pub fn spread_millis(&self, now: Now) -> u32 {
        let saved = &self.core.saved;
        let has_code = matches!(&self.phase, Phase::Hello(hello) if hello.has_code())
            || saved.activation.as_ref().is_some_and(|activation| activation.has_code);
        if saved.spread_millis == 0 || has_code || saved.code_asked || saved.case.is_some() {
            return 0;
        }
        if self.core.trust.is_catching_up(now) {
            return 0;
        }
        let last_turn = self.known_time(now).plus_millis(saved.spread_millis.into());
        if self.license(now).is_ok_and(|claims| claims.expires > last_turn) { saved.spread_millis } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exclusive upper bound of the delay.
    fn bound(attempt: usize, spread_millis: u32, servers: usize) -> u64 {
        (1..).find(|&random| login_delay(attempt, spread_millis, servers, random) != random).unwrap()
    }

    #[test]
    fn without_a_spread_or_in_a_small_fleet_the_backoff_matches_released_agents() {
        for spread in [0, 470] {
            let bounds = [1, 2, 3, 6, 7, 500].map(|attempt| bound(attempt, spread, 1));
            assert_eq!(bounds, [500, 1_000, 2_000, 16_000, 30_000, 30_000]);
        }
    }

    #[test]
    fn a_terminal_tries_every_server_in_its_login_slot_and_keeps_its_offset_for_the_next_round() {
        let bounds = [1, 2, 3, 4, 5, 7].map(|attempt| bound(attempt, 90_000, 2));
        assert_eq!(bounds, [90_000, 500, 1_000, 2_000, 4_000, 500]);
        assert_eq!([6, 11].map(|attempt| login_delay(attempt, 90_000, 2, 17)), [90_000; 2]);
    }
}

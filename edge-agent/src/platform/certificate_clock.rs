//! The clock used to validate server certificates. A terminal without a clock battery boots in 1970, when no
//! certificate is valid yet. However, the last authenticated time on flash is a lower bound for the real time.
//!
//! In order of preference, this clock uses:
//!
//! 1. The terminal's clock, if it is later than the known time, but not implausibly so.
//! 2. The known time: the authenticated time floor, plus the monotonic time since.
//! 3. The modification time of the pinned files, if the terminal has never reached the cluster and its clock was never
//!    set.
//!
//! The later time wins, so an old floor cannot make an expired certificate valid on a terminal with a correct clock.

use super::boot_clock::Instant;
use crate::machine::StateSummary;
use events::time::Timestamp;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A clock that is this far ahead of the known time must be wrong, because no terminal stays switched off for that
/// long.
const ABSURDLY_LATE_MILLIS: u64 = 10 * 365 * 86_400_000;
/// A clock before 2024-01-01 was never set.
const EARLIEST_SET_CLOCK: Timestamp = Timestamp::from_millis(1_704_067_200_000);

/// A shared handle: the agent updates the known time, and all TLS clients read it.
#[derive(Clone, Debug)]
pub struct CertificateClock {
    started: Instant,
    /// The known time at `started`, in milliseconds; zero if it is unknown.
    known: Arc<AtomicU64>,
    /// Set while `known` comes from replaced keys, whose thief could have advanced it until no certificate is valid.
    is_suspect: Arc<AtomicBool>,
    /// When the image was written; zero if unknown.
    image_written: Timestamp,
}

impl CertificateClock {
    /// Creates a clock with the lower bound `known`, which is zero if the time is unknown.
    #[must_use]
    pub fn knowing(known: Timestamp) -> Self {
        let clock = CertificateClock {
            started: Instant::now(),
            known: Arc::default(),
            is_suspect: Arc::default(),
            image_written: Timestamp::ZERO,
        };
        clock.learn(known);
        clock
    }

    /// Creates the clock for a boot that has no authenticated reply yet. It starts from the time on flash, or else from
    /// the modification time of the image's files.
    #[must_use]
    pub fn of_boot(image: [&Path; 2], state: Option<&StateSummary>) -> Self {
        let reached = state.map_or(Timestamp::ZERO, |state| state.time_floor.max(state.time_reached));
        let image_written = image.into_iter().filter_map(written).max().unwrap_or(Timestamp::ZERO);
        let known =
            if reached > Timestamp::ZERO || wall() >= EARLIEST_SET_CLOCK { reached } else { image_written };
        let clock = CertificateClock { image_written, ..CertificateClock::knowing(known) };
        clock.set_suspect(state.is_some_and(|state| state.is_time_suspect));
        clock
    }

    /// When the suspicion ends, the clock forgets its lower bound, so call [`CertificateClock::learn`] next.
    pub fn set_suspect(&self, is_suspect: bool) {
        if self.is_suspect.swap(is_suspect, Ordering::Relaxed) && !is_suspect {
            self.known.store(0, Ordering::Relaxed);
        }
    }

    /// While the lower bound is suspect, the time that a terminal without a state would use.
    pub(super) fn alternative(&self) -> Option<UnixTime> {
        let time = Some(wall()).filter(|wall| *wall >= EARLIEST_SET_CLOCK).unwrap_or(self.image_written);
        self.is_suspect
            .load(Ordering::Relaxed)
            .then(|| UnixTime::since_unix_epoch(Duration::from_millis(time.as_millis())))
    }

    /// Raises the lower bound to `at_least`.
    pub fn learn(&self, at_least: Timestamp) {
        // An agent with no saved time counts from zero until its first authenticated reply.
        if at_least < EARLIEST_SET_CLOCK {
            return;
        }
        let at_start = at_least.as_millis().saturating_sub(self.uptime());
        self.known.fetch_max(at_start, Ordering::Relaxed);
    }

    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.judge(wall())
    }

    fn judge(&self, wall: Timestamp) -> Timestamp {
        let known = match self.known.load(Ordering::Relaxed) {
            0 => return wall,
            known => Timestamp::from_millis(known.saturating_add(self.uptime())),
        };
        let runs = (known..=known.plus_millis(ABSURDLY_LATE_MILLIS)).contains(&wall);
        if runs { wall } else { known }
    }

    fn uptime(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }
}

impl TimeProvider for CertificateClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.now().as_millis())))
    }
}

fn wall() -> Timestamp {
    timestamp(SystemTime::now())
}

fn timestamp(time: SystemTime) -> Timestamp {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    Timestamp::from_millis(since.as_millis() as u64)
}

fn written(file: &Path) -> Option<Timestamp> {
    Some(timestamp(std::fs::metadata(file).ok()?.modified().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: u64 = 365 * 86_400_000;

    fn year(year: u64) -> Timestamp {
        Timestamp::from_millis((year - 1970) * YEAR)
    }

    /// Allows for the time that the test takes.
    fn is_about(found: Timestamp, expected: Timestamp) -> bool {
        found.millis_since(expected).max(expected.millis_since(found)) < 600_000
    }

    #[test]
    fn a_reset_clock_is_replaced_by_the_time_floor_and_a_working_clock_is_not() {
        let clock = CertificateClock::knowing(year(2030));
        assert!(is_about(clock.judge(year(1970)), year(2030)));
        assert_eq!(clock.judge(year(2031)), year(2031), "the floor makes no old certificate count");
        assert!(is_about(clock.judge(year(2099)), year(2030)), "a clock from another century");
        clock.learn(year(2032));
        clock.learn(year(2029));
        assert!(is_about(clock.judge(year(1970)), year(2032)), "it never goes back");
    }

    #[test]
    fn without_a_time_floor_the_terminal_uses_its_own_clock() {
        assert_eq!(CertificateClock::knowing(Timestamp::ZERO).judge(year(1970)), year(1970));
    }
}

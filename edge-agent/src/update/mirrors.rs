//! Chooses which of an offer's URLs to try next, and decides when a download has failed. Pure.
//!
//! ```text
//!  sent new bytes                  ─▶ retry the same URL, and reset all counters
//!  sent nothing new                ─▶ try the next; too many of these in a row fail the download
//!  unreachable, or replies "later" ─▶ try the next; not a fault of the image, so this may last for days
//!  sent a complete but wrong file  ─▶ never use it again; the download fails when no URL is left
//! ```

use crate::platform::boot_clock::Instant;
use protocol::update::UpdateFailure;
use std::time::Duration;

/// The maximum number of consecutive attempts, across all URLs, that deliver too few new bytes.
pub(super) const EMPTY_TRIES_MAX: u32 = 12;
/// The maximum number of consecutive attempts in which the server is unreachable or answers "later". They take about
/// two days.
const UNREACHABLE_TRIES_MAX: u32 = 1_152;
/// The longest pause that a server can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(6);

pub(super) struct Mirrors {
    places: Vec<Mirror>,
    /// The index of the current URL.
    at: usize,
    empty: u32,
    /// How many of the attempts without progress found a file of the wrong size.
    other_size: u32,
    unreachable: u32,
    some_are_away: bool,
}

#[derive(Clone, Copy, Default)]
struct Mirror {
    not_before: Option<Instant>,
    is_wrong: bool,
}

/// The result of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptResult {
    /// The attempt delivered new bytes.
    Something,
    Nothing,
    OtherSize,
    /// The server was unreachable, or answered "later".
    Away(Option<Duration>),
}

impl Mirrors {
    pub fn new(places: usize) -> Self {
        let places = vec![Mirror::default(); places];
        Mirrors { places, at: 0, empty: 0, other_size: 0, unreachable: 0, some_are_away: false }
    }

    /// The URL to use next, and the earliest time for it; none if all sent wrong bytes.
    pub fn next(&mut self, now: Instant) -> Option<(usize, Option<Instant>)> {
        let count = self.places.len();
        let in_turn = (0..count).map(|step| (self.at + step) % count);
        let usable = in_turn.filter(|&place| !self.places[place].is_wrong);
        let wait = |place: &usize| self.places[*place].not_before.filter(|at| *at > now);
        let place = usable.min_by_key(|place| wait(place))?;
        let until = wait(&place);
        self.at = place;
        Some((place, until))
    }

    /// Records an attempt. Returns why the download has failed, or `None` if it continues.
    pub fn judge(&mut self, met: AttemptResult, now: Instant) -> Option<UpdateFailure> {
        match met {
            AttemptResult::Something => (self.empty, self.other_size, self.unreachable) = (0, 0, 0),
            AttemptResult::Nothing => (self.empty, self.unreachable) = (self.empty + 1, 0),
            AttemptResult::OtherSize => {
                (self.empty, self.other_size, self.unreachable) = (self.empty + 1, self.other_size + 1, 0);
            }
            AttemptResult::Away(after) => {
                (self.unreachable, self.some_are_away) = (self.unreachable + 1, true);
                self.places[self.at].not_before = after.map(|after| now + after.min(RETRY_AFTER_MAX));
            }
        }
        if met != AttemptResult::Something {
            self.turn();
        }
        if self.empty < EMPTY_TRIES_MAX && self.unreachable < UNREACHABLE_TRIES_MAX {
            return None;
        }
        // One captive portal page or stale mirror does not prove that the offer is wrong, but the same result from all
        // servers does.
        let nothing_else = self.other_size == self.empty && !self.some_are_away;
        Some(if nothing_else { UpdateFailure::Size } else { UpdateFailure::Download })
    }

    /// Records that this URL served the whole file in one piece, and that it is not the signed artifact.
    pub fn is_wrong(&mut self, place: usize) {
        self.places[place].is_wrong = true;
    }

    /// Moves on to the next URL.
    pub fn turn(&mut self) {
        self.at = (self.at + 1) % self.places.len().max(1);
    }

    /// Consecutive attempts without new bytes. The pause grows with their number.
    pub fn failed_attempts(&self) -> u32 {
        self.empty.saturating_add(self.unreachable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    #[test]
    fn a_mirror_that_asks_for_a_delay_is_skipped_while_another_is_tried() {
        let (mut mirrors, now) = (Mirrors::new(2), Instant::now());
        assert_eq!(mirrors.next(now), Some((0, None)));
        assert_eq!(mirrors.judge(AttemptResult::Away(Some(MINUTE)), now), None);
        for _ in 0..3 {
            assert_eq!(mirrors.next(now), Some((1, None)), "the first one is left alone");
            assert_eq!(mirrors.judge(AttemptResult::Away(None), now), None);
        }
        assert_eq!(mirrors.next(now), Some((1, None)));
        assert_eq!(mirrors.judge(AttemptResult::Away(Some(2 * MINUTE)), now), None);
        let (_, until) = mirrors.next(now).unwrap();
        assert_eq!(until, Some(now + MINUTE), "whoever may be asked first");
        assert_eq!(mirrors.next(now + 3 * MINUTE).unwrap().1, None);
    }

    #[test]
    fn a_retry_delay_requested_by_a_server_is_capped() {
        let (mut mirrors, now) = (Mirrors::new(1), Instant::now());
        assert_eq!(mirrors.next(now), Some((0, None)));
        assert_eq!(mirrors.judge(AttemptResult::Away(Some(Duration::MAX)), now), None);
        assert_eq!(mirrors.next(now), Some((0, Some(now + RETRY_AFTER_MAX))));
    }

    #[test]
    fn a_mirror_that_served_wrong_bytes_is_excluded_and_the_download_fails_once_all_are() {
        let (mut mirrors, now) = (Mirrors::new(2), Instant::now());
        mirrors.is_wrong(0);
        assert_eq!(mirrors.next(now), Some((1, None)));
        mirrors.is_wrong(1);
        assert_eq!(mirrors.next(now), None);
    }

    #[test]
    fn a_download_ends_after_days_without_progress_and_a_dozen_failed_attempts() {
        let now = Instant::now();
        let tries = |met: AttemptResult| {
            let mut mirrors = Mirrors::new(1);
            (1..).find_map(|tries| mirrors.judge(met, now).map(|failure| (tries, failure))).unwrap()
        };
        assert_eq!(tries(AttemptResult::Nothing), (EMPTY_TRIES_MAX, UpdateFailure::Download));
        assert_eq!(tries(AttemptResult::OtherSize), (EMPTY_TRIES_MAX, UpdateFailure::Size));
        assert_eq!(tries(AttemptResult::Away(None)), (UNREACHABLE_TRIES_MAX, UpdateFailure::Download));
    }
}

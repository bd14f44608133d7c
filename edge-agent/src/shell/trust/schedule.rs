//! Decides when to request the bundle from one source. Pure. Times are monotonic milliseconds.

use crate::machine::Settings;

pub const DAY_MILLIS: u64 = 24 * 3_600_000;

/// The longest pause between two attempts that may be futile: by default 2 hours, or 12 on a metered link.
pub fn longest_pause(settings: &Settings) -> u64 {
    settings.backoff_max * if settings.is_metered { 144 } else { 24 }
}

/// Exponential backoff, with up to a quarter added as jitter.
pub fn pause(first: u64, doublings: u32, longest: u64, random: u64) -> u64 {
    let pause = first.saturating_mul(1 << doublings.min(32)).min(longest);
    pause + random % (pause / 4).max(1)
}

pub struct Schedule {
    first_pause: u64,
    longest_pause: u64,
    attempts: u32,
    pub last_attempt: u64,
    not_before: u64,
    /// The source must be asked, even if the session works.
    pub is_unchecked: bool,
    /// Its last bundle was refused, so asking again soon would only waste traffic.
    pub was_refused: bool,
}

impl Schedule {
    pub fn new(first_pause: u64, settings: &Settings) -> Self {
        Schedule {
            first_pause,
            longest_pause: longest_pause(settings),
            attempts: 0,
            last_attempt: 0,
            not_before: 0,
            is_unchecked: true,
            was_refused: false,
        }
    }

    /// The time of the next request, if a bundle is needed from `needed_from` on.
    pub fn due(&self, needed_from: Option<u64>) -> Option<u64> {
        self.is_unchecked.then_some(0).or(needed_from).map(|from| from.max(self.not_before))
    }

    pub fn record_attempt(&mut self, now: u64, random: u64) {
        self.not_before = now + pause(self.first_pause, self.attempts, self.longest_pause, random);
        (self.last_attempt, self.attempts) = (now, self.attempts.saturating_add(1));
    }

    pub fn check_now(&mut self) {
        (self.is_unchecked, self.attempts, self.not_before) = (true, 0, 0);
    }

    /// Asks again at most `pause` after the last attempt.
    pub fn check_within(&mut self, pause: u64) {
        if !self.was_refused {
            (self.is_unchecked, self.not_before) = (true, self.not_before.min(self.last_attempt + pause));
        }
    }

    /// Ends the backoff while no bundle is needed.
    pub fn relax(&mut self) {
        if !self.is_unchecked && !self.was_refused {
            (self.attempts, self.not_before) = (0, self.last_attempt + self.first_pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_that_is_always_refused_is_requested_only_a_few_times_a_day() {
        for (is_metered, expected) in [(false, 12), (true, 2)] {
            let mut schedule = Schedule::new(5_000, &Settings { is_metered, ..Settings::default() });
            let mut on_second_day = 0;
            for now in (0..2 * DAY_MILLIS).step_by(60_000) {
                schedule.check_within(60_000);
                if schedule.due(Some(0)).is_some_and(|due| due <= now) {
                    schedule.record_attempt(now, 0);
                    (schedule.is_unchecked, schedule.was_refused) = (false, true);
                    on_second_day += now / DAY_MILLIS;
                }
            }
            assert_eq!(on_second_day, expected);
        }
    }
}

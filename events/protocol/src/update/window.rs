//! When a rollout's terminals may install. The caller passes the local time.

use events::vocabulary::rollout::UpdateWindow;

const MINUTES_OF_A_DAY: i64 = 1_440;
const MINUTES_OF_A_WEEK: i64 = 7 * MINUTES_OF_A_DAY;

/// The minutes until one of the windows opens. Returns 0 if one is open, or if there are no windows. `local` is the
/// local time, in minutes since 1970-01-01 00:00.
#[must_use]
pub fn minutes_until_open(windows: &[UpdateWindow], local: i64) -> u32 {
    if windows.is_empty() || windows.iter().any(|window| is_open(window, local)) {
        return 0;
    }
    let begins = |window: &UpdateWindow| {
        let today = local.div_euclid(MINUTES_OF_A_DAY);
        let days = (today..=today + 7).filter(|day| begins_on(window, *day));
        let at = days.map(|day| day * MINUTES_OF_A_DAY + i64::from(window.from_minute));
        at.filter(|at| *at > local).min()
    };
    // A window without days is never open, so the wait is a week.
    let wait = windows.iter().filter_map(begins).min().map_or(MINUTES_OF_A_WEEK, |at| at - local);
    u32::try_from(wait).unwrap_or(u32::MAX)
}

fn is_open(window: &UpdateWindow, local: i64) -> bool {
    let (day, minute) = (local.div_euclid(MINUTES_OF_A_DAY), local.rem_euclid(MINUTES_OF_A_DAY));
    let (from, until) = (i64::from(window.from_minute), i64::from(window.until_minute));
    if from < until {
        return begins_on(window, day) && (from..until).contains(&minute);
    }
    begins_on(window, day) && minute >= from || begins_on(window, day - 1) && minute < until
}

/// Day 0, 1970-01-01, was a Thursday; bit 0 is Monday.
fn begins_on(window: &UpdateWindow, day: i64) -> bool {
    window.days & 1 << (day + 3).rem_euclid(7) != 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR: i64 = 60;
    /// 2026-12-21, a Monday, 00:00.
    const MONDAY: i64 = 20_808 * MINUTES_OF_A_DAY;

    fn window(from: u16, until: u16, days: u8) -> UpdateWindow {
        UpdateWindow { from_minute: from * 60, until_minute: until * 60, days }
    }

    #[test]
    fn an_overnight_window_spans_midnight_and_belongs_to_its_start_day() {
        let nights = [window(22, 6, 0b001_1111)];
        assert_eq!(minutes_until_open(&nights, MONDAY + 21 * HOUR), 60);
        assert_eq!(minutes_until_open(&nights, MONDAY + 23 * HOUR), 0);
        assert_eq!(
            minutes_until_open(&nights, MONDAY + 5 * 24 * HOUR + HOUR),
            0,
            "Saturday 01:00, begun on Friday"
        );
        let sunday_morning = MONDAY - 23 * HOUR;
        assert_eq!(minutes_until_open(&nights, sunday_morning), 45 * 60, "until Monday 22:00");
        assert_eq!(minutes_until_open(&[], MONDAY), 0);
    }

    proptest! {
        #[test]
        fn after_the_returned_wait_a_window_is_open_and_not_before(
            from in 0u16..1440, until in 0u16..=1440, days in 1u8..128, at in 0i64..20_000,
        ) {
            prop_assume!(from != until);
            let windows = [UpdateWindow { from_minute: from, until_minute: until, days }];
            let wait = i64::from(minutes_until_open(&windows, at));
            prop_assert!(is_open(&windows[0], at + wait));
            prop_assert!(wait == 0 || !is_open(&windows[0], at + wait - 1));
        }
    }
}

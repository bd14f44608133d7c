//! Parses user-supplied times. As in API requests, `nodes_api::calendar` parses dates and clock times, and
//! [`events::span`] parses durations.
//!
//! ```text
//!   2026-11-22T14:34:00Z       RFC 3339; also with a space, without seconds, with an offset (+02:00)
//!   2026-11-22                 a day: its start, or its end where an end is expected
//!   yesterday, today           also tomorrow, and with a time: `yesterday 14:34`
//!   2h, 3d, 1h30m              before now, or after now for an end in the future
//!   -2h, 2h ago, +2h, in 2h    the same, with an explicit direction
//!   now
//! ```
//!
//! A time without an offset is UTC, like all printed times. Ambiguous dates (`11/12/2026`) are rejected.

mod zone;

pub use zone::Zone;

use events::span::{self, SpanError};
use events::text::{is_dash, trim};
pub use events::time::DAY_MILLIS;
use events::time::Timestamp;
use nodes_api::calendar::{self, DayOrMoment};
use nodes_client::stderr::say;
use platform::clock::{Clock, SystemClock};

pub use events::span::{Unit, in_words, read as lasting};

/// The last moment that RFC 3339 can express.
const LAST_MILLIS: u64 = 253_402_300_799_999;
/// An end further away than this is probably a typing mistake, and gets a warning.
const PLAUSIBLE_YEARS: u64 = 25;

/// Wall-clock time.
pub fn now() -> Timestamp {
    SystemClock::new().now()
}

/// The calendar year in UTC, from which certificate validity is counted.
pub fn this_year() -> i32 {
    now().to_utc().year().into()
}

/// The purpose of a time, which determines how a date or a duration is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeRole {
    /// The start of a past period. A date means the start of that day, and a duration counts back from now.
    Since,
    /// The end of a past period. A date means the end of that day, and a duration counts back from now.
    Until,
    /// The end of something in the future. A date means the end of that day, and a duration counts forward from now.
    End,
    /// The start of something in the future. A date means the start of that day, and a duration counts forward from
    /// now.
    Start,
}

/// How long it is from `now` until `end`, for display: `2h 10m from now`. None if it has passed.
#[must_use]
pub fn from_now(end: Timestamp, now: Timestamp) -> Option<String> {
    let seconds = end.millis_since(now).div_ceil(1_000);
    let minutes = seconds / 60;
    let left = match (seconds, minutes) {
        (0, _) => return None,
        (..120, _) => format!("{seconds}s"),
        (_, ..120) => format!("{minutes}min"),
        (_, ..2_880) => format!("{}h {}m", minutes / 60, minutes % 60),
        _ => format!("{} days", minutes / 1_440),
    };
    Some(format!("{left} from now"))
}

/// The error for text that cannot be parsed as a time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    #[error(
        "`{0}` is not a valid time; expected a day (2026-11-22, yesterday), a time (2026-11-22T14:34:00Z, \
         2026-11-22 14:34, yesterday 14:34) or a duration such as 2h or 3d; times are UTC unless they \
         include an offset"
    )]
    Unknown(String),
    #[error("`{text}`: a date with the year last is ambiguous; write {days}")]
    YearLast { text: String, days: String },
    #[error(transparent)]
    Span(#[from] SpanError),
    #[error("that would end after the year 9999")]
    OutOfRange,
    #[error("{0} has passed; specify a time in the future")]
    Passed(Timestamp),
}

/// Parses a time that the user typed at `now`.
pub fn time(text: &str, now: Timestamp, role: TimeRole) -> Result<Timestamp, TimeError> {
    let plain = plain(text);
    if let Some(time) = relative(&plain, now, role)?.or_else(|| read(&plain, now, role)) {
        return Ok(time);
    }
    let text: String = trim(text).chars().take(40).collect();
    Err(match year_last(&plain) {
        Some(days) => TimeError::YearLast { text, days },
        None => TimeError::Unknown(text),
    })
}

/// The possible meanings of a date such as `11/12/2026`, written with the year first. All such dates are rejected,
/// because a script that produces them would otherwise work only on some days of the month.
fn year_last(text: &str) -> Option<String> {
    let date = text.split([' ', 'T']).next()?;
    let parts: Vec<_> = date.split(['/', '.', '-']).collect();
    let &[one, other, year] = &parts[..] else { return None };
    let dates =
        [(other, one), (one, other)].map(|(month, day)| calendar::date_of(&format!("{year}-{month}-{day}")));
    let mut days: Vec<_> =
        dates.into_iter().flatten().filter(|date| calendar::read(date).is_some()).collect();
    days.dedup();
    (!days.is_empty()).then(|| days.join(" or "))
}

/// Replaces all dashes with hyphens, and collapses whitespace.
fn plain(text: &str) -> String {
    let text: String = trim(text).chars().map(|c| if is_dash(c) { '-' } else { c }).collect();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn read(text: &str, now: Timestamp, role: TimeRole) -> Option<Timestamp> {
    let today = now.as_millis() / DAY_MILLIS * DAY_MILLIS;
    let (word, clock) = text.split_once(' ').unwrap_or((text, ""));
    let day = match word.to_ascii_lowercase().as_str() {
        "now" if clock.is_empty() => return Some(now),
        "yesterday" => today.checked_sub(DAY_MILLIS)?,
        "today" => today,
        "tomorrow" => today + DAY_MILLIS,
        _ => return calendar(text, role),
    };
    match clock.is_empty() {
        true => Some(whole_day(day, role)),
        false => time_of_day(clock).map(|clock| Timestamp::from_millis(day + clock)),
    }
}

/// The first or last moment of a day.
fn whole_day(begin: u64, role: TimeRole) -> Timestamp {
    Timestamp::from_millis(match role {
        TimeRole::Since | TimeRole::Start => begin,
        TimeRole::Until => begin + DAY_MILLIS - 1,
        // Certificates and licenses end at a whole second.
        TimeRole::End => begin + DAY_MILLIS - 1_000,
    })
}

/// Parses a time relative to now. Returns `None` if the text is not a duration.
fn relative(text: &str, now: Timestamp, role: TimeRole) -> Result<Option<Timestamp>, SpanError> {
    let ago = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago"));
    let ahead = text
        .strip_prefix('+')
        .or_else(|| text.strip_prefix("in "))
        .or_else(|| text.strip_suffix(" from now"));
    let is_future = matches!(role, TimeRole::End | TimeRole::Start);
    let (words, is_ahead) = match (ago, ahead) {
        (Some(words), _) => (words, false),
        (None, Some(words)) => (words, true),
        (None, None) => (text, is_future),
    };
    let span = match if is_future && is_ahead { span::read_term(words) } else { span::read(words) } {
        Ok(span) => span,
        // `20261122 1434Z` looks like two numbers with one unit.
        Err(ambiguous @ SpanError::Ambiguous { .. }) if calendar::read(text).is_none() => {
            return Err(ambiguous);
        }
        Err(_) => return Ok(None),
    };
    let millis = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let moved =
        if is_ahead { now.as_millis().checked_add(millis) } else { now.as_millis().checked_sub(millis) };
    Ok(moved.map(Timestamp::from_millis))
}

/// `14:34` or `14:34:05`, in milliseconds since midnight.
fn time_of_day(clock: &str) -> Option<u64> {
    calendar(&format!("1970-01-01 {clock}Z"), TimeRole::Since).map(Timestamp::as_millis)
}

/// RFC 3339, ISO 8601 without separators, and their shorter forms.
fn calendar(text: &str, role: TimeRole) -> Option<Timestamp> {
    Some(match calendar::read(text)? {
        DayOrMoment::Day(begin) => whole_day(begin.as_millis(), role),
        DayOrMoment::Moment(time) => time,
    })
}

/// Parses a future end time, as given with `--until`.
pub fn end(text: &str, now: Timestamp, far_off: bool) -> Result<Timestamp, TimeError> {
    future(time(text, now, TimeRole::End)?, now, far_off)
}

/// Parses a future start time, such as when service resumes after a pause.
pub fn start(text: &str, now: Timestamp, far_off: bool) -> Result<Timestamp, TimeError> {
    future(time(text, now, TimeRole::Start)?, now, far_off)
}

/// Rejects a time that has passed.
pub fn future(time: Timestamp, now: Timestamp, far_off: bool) -> Result<Timestamp, TimeError> {
    match time {
        end if end <= now => Err(TimeError::Passed(end)),
        end => plausible(end, now, far_off),
    }
}

/// Rejects an end time after the year 9999. Warns if it is 25 or more years away, unless `far_off` confirms it.
pub fn plausible(end: Timestamp, now: Timestamp, far_off: bool) -> Result<Timestamp, TimeError> {
    if end.as_millis() > LAST_MILLIS {
        return Err(TimeError::OutOfRange);
    }
    if let Some(warning) = far_off_warning(end, now).filter(|_| !far_off) {
        // Warn only once, because a command may check the same end time several times.
        static WARNED: std::sync::Once = std::sync::Once::new();
        WARNED.call_once(|| say(&format!("muster: warning: {warning}")));
    }
    Ok(end)
}

/// Returns a warning if an end is so far away that its year may be a typo.
#[must_use]
pub fn far_off_warning(end: Timestamp, now: Timestamp) -> Option<String> {
    let (years, text) = (end.millis_since(now) / (365 * DAY_MILLIS + DAY_MILLIS / 4), end.to_string());
    (years >= PLAUSIBLE_YEARS)
        .then(|| format!("the end date {} is {years} years from now", text.get(..10).unwrap_or(&text)))
}

/// Parses a duration into seconds: either a number in `unit`, or a duration with its own units, such as `90s`, `2h` or
/// `3d`.
pub fn span(text: &str, unit: Unit) -> Result<u64, SpanError> {
    span::count(text, unit, Unit::Seconds)
}

/// Parses a number of seconds, or a duration with its own unit.
pub fn seconds<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    fitted(span(text, Unit::Seconds))
}

/// Parses a number of milliseconds, or a duration with its own unit.
pub fn millis<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    fitted(events::span::count(text, Unit::Millis, Unit::Millis))
}

/// Converts a parsed count to the type of its flag.
pub fn fitted<T: TryFrom<u64>>(count: Result<u64, events::span::SpanError>) -> Result<T, String> {
    T::try_from(count.map_err(|why| why.to_string())?).map_err(|_| "this time span is too long".to_owned())
}

/// As [`moment`], for arguments that do not accept a log index.
pub fn past_time(text: &str) -> Result<Timestamp, TimeError> {
    time(text, now(), TimeRole::Since)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-22T19:03:23.042Z
    const NOW: Timestamp = Timestamp::from_millis(1_795_374_203_042);

    fn read_as(role: TimeRole, text: &str) -> String {
        time(text, NOW, role).unwrap().to_string()
    }

    #[test]
    fn remaining_time_is_shown_in_readable_form() {
        let read = |seconds: u64| from_now(NOW.plus_millis(seconds * 1_000), NOW);
        let said = [90, 540, 86_399, 259_200].map(|seconds| read(seconds).unwrap());
        assert_eq!(said, ["90s", "9min", "23h 59m", "3 days"].map(|left| format!("{left} from now")));
        assert_eq!(read(0), None);
    }

    #[test]
    fn every_time_format_parses_to_a_single_instant() {
        for (text, moment) in [
            ("now", "2026-11-22T19:03:23.042Z"),
            ("2026-11-22T14:34:00Z", "2026-11-22T14:34:00.000Z"),
            ("2026-11-22T14:34:00.250Z", "2026-11-22T14:34:00.250Z"),
            ("2026-11-22t14:34z", "2026-11-22T14:34:00.000Z"),
            ("2026-11-22 14:34", "2026-11-22T14:34:00.000Z"),
            ("2026-11-22 14:34 UTC", "2026-11-22T14:34:00.000Z"),
            ("2026/11/22 14:34", "2026-11-22T14:34:00.000Z"),
            ("2026\u{2013}11\u{2013}22\u{a0}14:34\r", "2026-11-22T14:34:00.000Z"),
            ("2026-11-22T14:34:00+02:00", "2026-11-22T12:34:00.000Z"),
            ("2026-11-22T22:34-03:30", "2026-11-23T02:04:00.000Z"),
            ("2026-11-22 14:34:00 +0200", "2026-11-22T12:34:00.000Z"),
            ("2026-11-22T14:34+02", "2026-11-22T12:34:00.000Z"),
            ("20261122T143400Z", "2026-11-22T14:34:00.000Z"),
            ("2026.11.2 9:05 GMT", "2026-11-02T09:05:00.000Z"),
            ("yesterday 9:05", "2026-11-21T09:05:00.000Z"),
            ("Yesterday 14:34", "2026-11-21T14:34:00.000Z"),
            ("yesterday 14:34:05", "2026-11-21T14:34:05.000Z"),
            ("today 00:00", "2026-11-22T00:00:00.000Z"),
            ("-2h", "2026-11-22T17:03:23.042Z"),
            ("2h ago", "2026-11-22T17:03:23.042Z"),
            ("-1h30m", "2026-11-22T17:33:23.042Z"),
            ("20261122 1434Z", "2026-11-22T14:34:00.000Z"),
            ("2h 10m from now", "2026-11-22T21:13:23.042Z"),
            ("in 3 days", "2026-11-25T19:03:23.042Z"),
        ] {
            for role in [TimeRole::Since, TimeRole::Until, TimeRole::End] {
                assert_eq!(read_as(role, text), moment, "{text}");
            }
        }
    }

    #[test]
    fn days_and_durations_resolve_differently_as_since_until_and_end() {
        for (text, since, until, end) in [
            (
                "2026-11-22",
                "2026-11-22T00:00:00.000Z",
                "2026-11-22T23:59:59.999Z",
                "2026-11-22T23:59:59.000Z",
            ),
            ("20261121", "2026-11-21T00:00:00.000Z", "2026-11-21T23:59:59.999Z", "2026-11-21T23:59:59.000Z"),
            ("yesterday", "2026-11-21T00:00:00.000Z", "2026-11-21T23:59:59.999Z", "2026-11-21T23:59:59.000Z"),
            ("2h", "2026-11-22T17:03:23.042Z", "2026-11-22T17:03:23.042Z", "2026-11-22T21:03:23.042Z"),
            ("3D", "2026-11-19T19:03:23.042Z", "2026-11-19T19:03:23.042Z", "2026-11-25T19:03:23.042Z"),
        ] {
            let read = [TimeRole::Since, TimeRole::Until, TimeRole::End].map(|role| read_as(role, text));
            assert_eq!(read, [since, until, end], "{text}");
        }
    }

    #[test]
    fn ambiguous_times_are_refused() {
        for text in [
            "",
            "-",
            "-2",
            "2",
            "14:34",
            "tomorrow 25:00",
            "22.11.2026",
            "11/22/2026",
            "2026-13-01",
            "2026-02-30",
            "2026-11-22T25:00Z",
            "2026-11-22T14Z",
            "2026-11-22T14:34+2",
            "2026-11-22T14:34+02:75",
            "2026-11-22T14:34+0:200",
            "2026-11-22T::",
            "2026-1122",
            "202611221",
            "26-11-22",
            "99999999999999999999",
            "yesterday 14:34Z",
            "2026-11-22 14:34 +02:00x",
            "é2026-11-22",
            "-9999999999999999d",
        ] {
            assert!(time(text, NOW, TimeRole::Since).is_err(), "{text}");
        }
    }

    #[test]
    fn a_date_with_the_year_last_is_refused_with_its_possible_readings() {
        for (text, days) in [
            ("11/12/2026", "write 2026-12-11 or 2026-11-12"),
            ("31.12.2027", "write 2027-12-31"),
            ("12/31/2027 14:00", "write 2027-12-31"),
            ("1-1-2027", "write 2027-01-01"),
        ] {
            let refused = time(text, NOW, TimeRole::End).unwrap_err().to_string();
            assert!(refused.ends_with(days), "{refused}");
        }
        std::assert_matches!(time("31.31.2027", NOW, TimeRole::End), Err(TimeError::Unknown(_)));
    }

    #[test]
    fn an_end_time_must_be_in_the_future_and_before_the_year_10000() {
        assert_eq!(end("2099-12-31", NOW, false).unwrap().to_string(), "2099-12-31T23:59:59.000Z");
        assert_eq!(end("9999-12-31", NOW, false).unwrap().to_string(), "9999-12-31T23:59:59.000Z");
        assert_eq!(end("9999999d", NOW, true), Err(TimeError::OutOfRange));
        for passed in ["yesterday", "now", "0d", "-1h", "2026-11-21"] {
            assert!(end(passed, NOW, true).unwrap_err().to_string().contains("has passed"), "{passed}");
        }
        assert!(end("today", NOW, false).is_ok());
    }

    #[test]
    fn a_duration_that_could_mean_minutes_or_months_is_refused() {
        assert_eq!(read_as(TimeRole::Since, "3m"), "2026-11-22T19:00:23.042Z");
        for (text, role) in [("3M", TimeRole::Since), ("3M ago", TimeRole::Until), ("12m", TimeRole::End)] {
            assert!(time(text, NOW, role).unwrap_err().to_string().contains("is ambiguous"), "{text}");
        }
    }
}

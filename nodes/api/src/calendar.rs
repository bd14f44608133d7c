//! Parses dates and times: RFC 3339, ISO 8601 without separators, and their shorter forms. A time without an offset is
//! UTC.

use events::time::Timestamp;
use jiff::civil::DateTime;

/// A parsed date or time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DayOrMoment {
    /// A date, represented by the start of that day.
    Day(Timestamp),
    Moment(Timestamp),
}

/// Reads a date, alone or with a time. None for anything else, and for a time before 1970.
#[must_use]
pub fn read(text: &str) -> Option<DayOrMoment> {
    let (date, rest) = text.split_at(text.find(['T', 't', ' ']).unwrap_or(text.len()));
    let date = date_of(date)?;
    if rest.is_empty() {
        return utc(&date, "00:00:00").map(DayOrMoment::Day);
    }
    let (clock, offset_minutes) = zone(&rest[1..])?;
    let local = utc(&date, &clock_of(clock)?)?;
    let time = local.as_millis().checked_add_signed(-offset_minutes * 60_000)?;
    Some(DayOrMoment::Moment(Timestamp::from_millis(time)))
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// `2026-11-22`, `2026/11/2` or `20261122`, always the year first, as `2026-11-22`.
#[must_use]
pub fn date_of(text: &str) -> Option<String> {
    let parts: Vec<_> = match text.len() == 8 && is_number(text) {
        true => vec![&text[..4], &text[4..6], &text[6..]],
        false => text.split(['-', '/', '.']).collect(),
    };
    let &[year, month, day] = &parts[..] else { return None };
    let fits = year.len() == 4 && [month, day].iter().all(|part| (1..=2).contains(&part.len()));
    (fits && parts.iter().all(|part| is_number(part))).then(|| format!("{year}-{month:0>2}-{day:0>2}"))
}

/// `14:34`, `9:05`, `14:34:05.250` or `143405`.
fn clock_of(text: &str) -> Option<String> {
    let text = text.trim_end();
    let parts: Vec<_> = match is_number(text) && matches!(text.len(), 4 | 6) {
        true => (0..text.len()).step_by(2).map(|at| &text[at..at + 2]).collect(),
        false => text.split(':').collect(),
    };
    match parts[..] {
        [hours, minutes] => Some(format!("{hours:0>2}:{minutes}:00")),
        [hours, minutes, seconds] => Some(format!("{hours:0>2}:{minutes}:{seconds}")),
        _ => None,
    }
}

/// Splits off the offset from UTC, in minutes.
fn zone(text: &str) -> Option<(&str, i64)> {
    let at_zero = [" UTC", " GMT", "Z", "z"].into_iter().find_map(|name| text.strip_suffix(name));
    if let Some(clock) = at_zero {
        return Some((clock, 0));
    }
    let Some(at) = text.rfind(['+', '-']) else { return Some((text, 0)) };
    let (clock, offset) = (text.get(..at)?, text.get(at + 1..)?);
    // `+02:00`, `+0200` or `+02`.
    let digits = match offset.split_once(':') {
        Some((hours, minutes)) if hours.len() == 2 => format!("{hours}{minutes}"),
        Some(_) => return None,
        None => offset.to_owned(),
    };
    if !is_number(&digits) || !matches!(digits.len(), 2 | 4) {
        return None;
    }
    let (hours, minutes) = digits.split_at(2);
    let (hours, minutes): (i64, i64) = (hours.parse().ok()?, format!("0{minutes}").parse().ok()?);
    let ahead = (hours < 24 && minutes < 60).then_some(hours * 60 + minutes)?;
    Some((clock, if text.as_bytes()[at] == b'-' { -ahead } else { ahead }))
}

fn utc(date: &str, clock: &str) -> Option<Timestamp> {
    let utc: DateTime = format!("{date}T{clock}").parse().ok()?;
    // jiff would ignore an offset or a zone after the time.
    let is_only_time = clock.split([':', '.']).all(is_number);
    (is_only_time && utc.year() >= 1970).then(|| Timestamp::from_utc(utc))
}

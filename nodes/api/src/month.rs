//! Parses and formats a calendar month in UTC.

use super::calendar::{self, DayOrMoment};
use events::text::{is_blank, is_dash, trim};
use events::time::Timestamp;

const NAMES: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
/// Years whose months all have a month before and after them.
const YEARS: std::ops::RangeInclusive<u32> = 1971..=9998;

/// Counted from January of the year 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Month(u32);

impl Month {
    /// Parses `2026-11`, `11/2026`, `nov 2026`, `this` or `last`. A month name without a year means the most recent
    /// month with that name.
    pub fn read(text: &str, now: Timestamp) -> Result<Month, String> {
        let (this, lower) = (Month::of(now), trim(text).to_lowercase());
        let words = lower.split(|sign| is_dash(sign) || is_blank(sign) || matches!(sign, '/' | '.' | ','));
        let month = match words.filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
            ["this"] | ["this", "month"] => Some(this),
            ["last"] | ["last", "month"] => Some(this.before()),
            [name] => named(name).map(|month| Month(this.0 - (this.0 + 12 - month) % 12)),
            [one, other] => Month::in_year(one, other).or_else(|| Month::in_year(other, one)),
            _ => None,
        };
        let shown: String = trim(text).chars().take(40).collect();
        match month {
            None => Err(format!("`{shown}` is not a valid month; use {this}, `this` or `last`")),
            Some(month) if month > this => Err(format!("{month} has not started yet")),
            Some(month) => Ok(month),
        }
    }

    fn in_year(year: &str, month: &str) -> Option<Month> {
        let year = year.parse().ok().filter(|year| YEARS.contains(year))?;
        let numbered = || month.parse::<u32>().ok()?.checked_sub(1).filter(|month| *month < 12);
        Some(Month(year * 12 + named(month).or_else(numbered)?))
    }

    #[must_use]
    pub fn of(time: Timestamp) -> Month {
        let text = time.to_string();
        let month = text.get(..4).zip(text.get(5..7)).and_then(|(year, month)| Month::in_year(year, month));
        month.unwrap_or(Month(YEARS.start() * 12))
    }

    #[must_use]
    pub fn before(self) -> Month {
        Month(self.0.saturating_sub(1))
    }

    #[must_use]
    pub fn after(self) -> Month {
        Month(self.0 + 1)
    }

    #[must_use]
    pub fn starts_at(self) -> Timestamp {
        match calendar::read(&format!("{self}-01")) {
            Some(DayOrMoment::Day(time) | DayOrMoment::Moment(time)) => time,
            None => Timestamp::ZERO,
        }
    }

    /// `November`
    #[must_use]
    pub fn name(self) -> &'static str {
        NAMES[self.0 as usize % 12]
    }

    /// `November 2026`
    #[must_use]
    pub fn in_words(self) -> String {
        format!("{} {}", self.name(), self.0 / 12)
    }
}

/// `2026-11`
impl std::fmt::Display for Month {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:04}-{:02}", self.0 / 12, self.0 % 12 + 1)
    }
}

/// The month, from 0, whose name begins with these three or more letters.
fn named(word: &str) -> Option<u32> {
    let at = NAMES.iter().position(|name| word.len() >= 3 && name.to_lowercase().starts_with(word))?;
    u32::try_from(at).ok()
}

//! Parses and formats a calendar month in UTC.

use events::text::{is_blank, is_dash, trim};
use events::time::Timestamp;
use jiff::ToSpan as _;
use jiff::civil::Date;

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
const YEARS: std::ops::RangeInclusive<i16> = 1971..=9998;

/// Represented by its first day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Month(Date);

impl Month {
    /// Parses `2026-11`, `11/2026`, `nov 2026`, `this` or `last`. A month name without a year means the most recent
    /// month with that name.
    pub fn read(text: &str, now: Timestamp) -> Result<Month, String> {
        let this = Month::of(now);
        let lower = trim(text).to_lowercase();
        let words = lower.split(|sign| is_dash(sign) || is_blank(sign) || matches!(sign, '/' | '.' | ','));
        let month = match words.filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
            ["this"] | ["this", "month"] => Some(this),
            ["last"] | ["last", "month"] => Some(this.before()),
            [name] => named(name).map(|number| this.minus((this.0.month() - number).rem_euclid(12))),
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
        let number = named(month).or_else(|| month.parse().ok())?;
        Date::new(year, number, 1).ok().map(Month)
    }

    fn minus(self, months: i8) -> Month {
        Month(self.0.saturating_sub(months.months()))
    }

    #[must_use]
    pub fn of(time: Timestamp) -> Month {
        let first_day = time.to_utc().date().first_of_month();
        Month(if YEARS.contains(&first_day.year()) {
            first_day
        } else {
            Date::constant(*YEARS.start(), 1, 1)
        })
    }

    #[must_use]
    pub fn before(self) -> Month {
        self.minus(1)
    }

    #[must_use]
    pub fn after(self) -> Month {
        self.minus(-1)
    }

    #[must_use]
    pub fn starts_at(self) -> Timestamp {
        Timestamp::from_utc(self.0.into())
    }

    /// `November`
    #[must_use]
    pub fn name(self) -> &'static str {
        NAMES[self.0.month() as usize - 1]
    }

    /// `November 2026`
    #[must_use]
    pub fn in_words(self) -> String {
        format!("{} {}", self.name(), self.0.year())
    }
}

/// `2026-11`
impl std::fmt::Display for Month {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:04}-{:02}", self.0.year(), self.0.month())
    }
}

/// The month, from 1, whose name begins with these three or more letters.
fn named(word: &str) -> Option<i8> {
    let at = NAMES.iter().position(|name| word.len() >= 3 && name.to_lowercase().starts_with(word))?;
    i8::try_from(at + 1).ok()
}

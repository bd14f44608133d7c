//! Parses and formats durations: `90s`, `1h30m`, `12 months`. Command-line flags, requests and configurations all use
//! it.
//!
//! An ambiguous duration is rejected. The output of [`in_words`] can be parsed again.

use crate::text::trim;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error as _};
use serde_json::Value;
use std::time::Duration;

/// The maximum number of input characters that an error quotes.
const SHOWN_CHARS_MAX: usize = 40;

/// An error from parsing a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpanError {
    #[error("`{0}` is not a time span; expected a number with its unit, such as 90s, 15min, 2h, 3d or 1w")]
    Unknown(String),
    #[error("`{0}` is not a time span; expected a number of {1}, or a span such as 90s, 15min, 2h, 3d or 1w")]
    UnknownIn(String, Unit),
    #[error("`{0}` is not a whole number of {1}")]
    NotWhole(String, Unit),
    #[error("`{text}` is ambiguous; write {choices}")]
    Ambiguous { text: String, choices: String },
}

/// The default unit for a bare number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Millis,
    Seconds,
    Hours,
    Days,
}

impl Unit {
    const fn millis(self) -> u64 {
        match self {
            Unit::Millis => 1,
            Unit::Seconds => 1_000,
            Unit::Hours => 3_600_000,
            Unit::Days => 86_400_000,
        }
    }
}

impl std::fmt::Display for Unit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Unit::Millis => "milliseconds",
            Unit::Seconds => "seconds",
            Unit::Hours => "hours",
            Unit::Days => "days",
        })
    }
}

/// Parses a duration with units, in upper or lower case. `m` is minutes; `M` is rejected, since some programs read it
/// as months.
pub fn read(text: &str) -> Result<Duration, SpanError> {
    read_with(text, false)
}

/// Like [`read`], for a term that usually lasts months, such as a license's. Here `12m` is ambiguous too.
pub fn read_term(text: &str) -> Result<Duration, SpanError> {
    read_with(text, true)
}

fn read_with(text: &str, is_term: bool) -> Result<Duration, SpanError> {
    let unknown = || SpanError::Unknown(shown(text));
    let ambiguous = |choices| SpanError::Ambiguous { text: shown(text), choices };
    let parts = parts(trim(text)).ok_or_else(unknown)?;
    let unit_begins = |at: usize, letters: &[char]| {
        parts.get(at).is_some_and(|(_, unit)| unit.to_ascii_lowercase().starts_with(letters))
    };
    let mut plain = String::new();
    for (at, (number, unit)) in parts.iter().enumerate() {
        if number.contains(char::is_whitespace) {
            return Err(ambiguous("a unit after each number".to_owned()));
        }
        // As in `12m`, `1y6m` and `6m15d`.
        let may_be_months = is_term && parts.len() == 1
            || at > 0 && unit_begins(at - 1, &['y'])
            || unit_begins(at + 1, &['w', 'd']);
        if *unit == "M" || *unit == "m" && may_be_months {
            let number = shown(number);
            return Err(ambiguous(format!("{number}min for minutes, or {number}months")));
        }
        let unit = unit.to_ascii_lowercase();
        plain.extend([*number, if unit == "mo" { "months" } else { &unit }]);
    }
    read_exactly(&plain).ok_or_else(unknown)
}

/// The units of a duration, each with its length. A month has 30.44 days, and a year 365.25.
///
/// Logged rules are parsed with them, so they cannot change. jiff's own format would reject some of those: it has no
/// fractions of days, and requires the units in descending order.
const UNITS: [(&str, Duration); 10] = [
    ("ns nsec nanos", Duration::from_nanos(1)),
    ("us µs usec", Duration::from_micros(1)),
    ("ms msec millis", Duration::from_millis(1)),
    ("s sec secs second seconds", Duration::from_secs(1)),
    ("m min mins minute minutes", Duration::from_mins(1)),
    ("h hr hrs hour hours", Duration::from_hours(1)),
    ("d day days", Duration::from_hours(24)),
    ("w wk wks week weeks", Duration::from_hours(7 * 24)),
    ("M month months", Duration::from_secs(2_630_016)),
    ("y yr yrs year years", Duration::from_secs(31_557_600)),
];

/// Parses a duration as rule files store it: the case of a unit matters, and nothing counts as ambiguous.
#[must_use]
pub fn read_exactly(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let parts = parts(text.trim()).filter(|parts| !parts.is_empty())?;
    parts
        .into_iter()
        .try_fold(Duration::ZERO, |sum, (number, unit)| sum.checked_add(length_of(number, unit)?))
}

fn length_of(number: &str, unit: &str) -> Option<Duration> {
    let (_, unit) = UNITS.iter().find(|(names, _)| names.split(' ').any(|name| name == unit))?;
    let number = number.replace(char::is_whitespace, "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, "0"));
    let fraction_nanos = unit.as_nanos() * u128::from(fraction.parse::<u64>().ok()?);
    let denominator = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let nanos = unit.as_nanos() * u128::from(whole.parse::<u64>().ok()?) + fraction_nanos / denominator;
    let is_exact = fraction_nanos.is_multiple_of(denominator);
    (is_exact && nanos <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(nanos))
}

/// Splits a text into numbers, each with the letters that follow it.
fn parts(mut text: &str) -> Option<Vec<(&str, &str)>> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(char::is_alphabetic)?);
        let (unit, rest) =
            rest.split_at(rest.find(|letter: char| !letter.is_alphabetic()).unwrap_or(rest.len()));
        let number = number.trim();
        let is_part_of_number =
            |letter: char| letter.is_ascii_digit() || letter == '.' || letter.is_whitespace();
        if number.is_empty() || !number.chars().all(is_part_of_number) {
            return None;
        }
        parts.push((number, unit));
        text = rest;
    }
    Some(parts)
}

/// Parses a bare number in `unit`, or a duration with its own units, and returns it as a whole number of `counted`.
pub fn count(text: &str, unit: Unit, counted: Unit) -> Result<u64, SpanError> {
    let unknown = || SpanError::UnknownIn(shown(text), unit);
    let nanos = match trim(text) {
        number if number.bytes().all(|byte| byte.is_ascii_digit()) => {
            let number: u64 = number.parse().map_err(|_| unknown())?;
            u128::from(number) * u128::from(unit.millis()) * 1_000_000
        }
        _ => match read_with(text, unit == Unit::Days) {
            Err(SpanError::Unknown(_)) => return Err(unknown()),
            span => span?.as_nanos(),
        },
    };
    let one = u128::from(counted.millis()) * 1_000_000;
    if !nanos.is_multiple_of(one) {
        return Err(SpanError::NotWhole(shown(text), counted));
    }
    u64::try_from(nanos / one).map_err(|_| unknown())
}

fn shown(text: &str) -> String {
    trim(text).chars().take(SHOWN_CHARS_MAX).collect()
}

/// `365 days`, `1 hour 30 minutes`. There are no months and years, whose lengths differ.
#[must_use]
pub fn in_words(seconds: u64) -> String {
    let counts = [
        (seconds / 86_400, "day"),
        (seconds / 3_600 % 24, "hour"),
        (seconds / 60 % 60, "minute"),
        (seconds % 60, "second"),
    ];
    let part = |(count, unit): &(u64, &str)| format!("{count} {unit}{}", if *count == 1 { "" } else { "s" });
    let parts: Vec<_> = counts.iter().filter(|(count, _)| *count > 0).map(part).collect();
    if parts.is_empty() { "0 seconds".to_owned() } else { parts.join(" ") }
}

/// Like [`in_words`], for milliseconds: `1 minute 500 ms`.
#[must_use]
pub fn millis_in_words(millis: u64) -> String {
    match (millis / 1_000, millis % 1_000) {
        (seconds, 0) => in_words(seconds),
        (0, rest) => format!("{rest} ms"),
        (seconds, rest) => format!("{} {rest} ms", in_words(seconds)),
    }
}

/// For `deserialize_with`: a number of milliseconds, or a span as text.
pub fn millis<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<T, D::Error> {
    field(from, |text| count(text, Unit::Millis, Unit::Millis))
}

/// For `deserialize_with`: a number of seconds, or a span as text.
pub fn seconds<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<T, D::Error> {
    field(from, |text| count(text, Unit::Seconds, Unit::Seconds))
}

/// As [`seconds`], with the rule of [`read_term`].
pub fn term_seconds<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<T, D::Error> {
    field(from, |text| match read_term(text) {
        Err(ambiguous @ SpanError::Ambiguous { .. }) => Err(ambiguous),
        _ => count(text, Unit::Seconds, Unit::Seconds),
    })
}

/// For `deserialize_with`: a number of days, or a span as text.
pub fn days<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<T, D::Error> {
    field(from, |text| count(text, Unit::Days, Unit::Days))
}

fn field<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
    count: impl Fn(&str) -> Result<u64, SpanError>,
) -> Result<T, D::Error> {
    if !from.is_human_readable() {
        return T::deserialize(from);
    }
    let value = match Value::deserialize(from)? {
        Value::String(text) => count(&text).map_err(D::Error::custom)?.into(),
        other => other,
    };
    T::deserialize(value).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vocabulary::license::Plan;
    use proptest::prelude::*;

    const DAY: u64 = 86_400;

    fn seconds_of(text: &str, unit: Unit) -> Result<u64, String> {
        count(text, unit, Unit::Seconds).map_err(|error| error.to_string())
    }

    #[test]
    fn a_duration_is_a_number_in_the_default_unit_or_has_an_explicit_unit() {
        for (text, seconds) in [
            ("90", 90 * DAY),
            (" 8H\r", 8 * 3_600),
            ("1w", 7 * DAY),
            ("1.5d", 36 * 3_600),
            ("1h30m", 5_400),
            ("1day 30m", DAY + 1_800),
            ("30 Minutes", 1_800),
            ("12MIN", 720),
            ("2\u{a0}Months", 5_260_032),
            ("2mo", 5_260_032),
        ] {
            assert_eq!(seconds_of(text, Unit::Days), Ok(seconds), "{text}");
        }
        assert_eq!(seconds_of("30m", Unit::Hours), Ok(1_800));
        for wrong in ["", "soon", "-1", "-1h", "1.5", "1,5h", "1h30", "99999999999999999999"] {
            assert!(seconds_of(wrong, Unit::Hours).unwrap_err().contains("a number of hours"), "{wrong}");
        }
        assert!(read("30").unwrap_err().to_string().contains("with its unit"));
    }

    #[test]
    fn a_duration_that_may_be_minutes_or_months_is_rejected_with_both_spellings() {
        let refused = read("30M").unwrap_err().to_string();
        assert_eq!(refused, "`30M` is ambiguous; write 30min for minutes, or 30months");
        for text in ["30 M", "1H30M", "1M 2d", "1y6m", "6m15d", "1 30m"] {
            std::assert_matches!(read(text), Err(SpanError::Ambiguous { .. }), "{text}");
        }
        assert!(seconds_of("12m", Unit::Days).unwrap_err().contains("12min for minutes, or 12months"));
    }

    #[test]
    fn a_subsecond_duration_is_rejected_instead_of_becoming_zero() {
        assert_eq!(
            seconds_of("500ms", Unit::Days),
            Err("`500ms` is not a whole number of seconds".to_owned())
        );
    }

    #[test]
    fn a_field_takes_a_number_or_a_duration_and_is_stored_as_before() {
        let plan = |term: &str| {
            let text =
                format!(r#"{{"name":"tv","entitlements":[],"term_seconds":{term},"lease_seconds":"30m"}}"#);
            serde_json::from_str::<Plan>(&text).map_err(|error| error.to_string())
        };
        let year = plan("\"365d\"").unwrap();
        assert_eq!((year.term_seconds, year.lease_seconds), (365 * DAY, 1_800));
        assert_eq!(plan("31536000").as_ref(), Ok(&year));
        assert!(plan("\"12m\"").unwrap_err().contains("ambiguous") && plan("-1").is_err());
        assert_eq!(postcard::from_bytes(&postcard::to_vec(&year).unwrap()), Ok(year));
    }

    #[test]
    fn logged_rules_keep_their_durations() {
        for (text, millis) in [
            ("0", 0),
            ("30m 1d", 88_200_000),
            ("1 5s", 15_000),
            ("0.5w1s1s", 302_402_000),
            ("1M 1us999us", 2_630_016_001),
        ] {
            assert_eq!(read_exactly(text), Some(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "1", "1H", "1mo", ".5s", "1.s", "1.5.5s", "0.5ns", "99999999999999999y"] {
            assert_eq!(read_exactly(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_printed_duration_parses_back(seconds in prop_oneof![0..200_000_u64, 0..1_u64 << 40]) {
            prop_assert_eq!(seconds_of(&in_words(seconds), Unit::Days), Ok(seconds));
            // The same number as milliseconds.
            prop_assert_eq!(read(&millis_in_words(seconds)), Ok(Duration::from_millis(seconds)));
        }

        #[test]
        fn no_text_panics_the_reader(text in "[0-9 .mMdyµé\u{a0}-]{0,12}") {
            let _ = count(&text, Unit::Days, Unit::Days);
        }
    }
}

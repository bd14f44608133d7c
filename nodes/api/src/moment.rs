//! Deserializes times in requests: milliseconds since 1970, or RFC 3339 text as in responses. A time without an offset
//! is UTC.

use super::calendar::{self, DayOrMoment};
use events::time::Timestamp;
use serde::Deserializer;
use serde::de::{Error, Visitor};
use std::fmt;

/// Returns `None` for `null`.
pub(crate) fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Timestamp>, D::Error> {
    from.deserialize_any(TimeVisitor)
}

/// Like [`given`], for the end of a period. A time mistakenly given in seconds would fall in 1970, and select nothing.
pub(crate) fn upper_bound<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Timestamp>, D::Error> {
    match given(from)?.map(Timestamp::as_millis) {
        Some(seconds @ 1_000_000_000..100_000_000_000) => {
            Err(D::Error::custom(format_args!("expected {EXPECTED}; {seconds} looks like seconds")))
        }
        millis => Ok(millis.map(Timestamp::from_millis)),
    }
}

/// Like [`upper_bound`], but also rejects 0, which means "never" in API version 1, and times in other units.
pub(crate) fn plausible<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Timestamp>, D::Error> {
    const YEARS_2000_TO_9999: std::ops::Range<u64> = 946_684_800_000..253_402_300_800_000;
    match upper_bound(from)? {
        Some(time) if !YEARS_2000_TO_9999.contains(&time.as_millis()) => Err(D::Error::custom(format_args!(
            "expected {EXPECTED}; {time} is not between the years 2000 and 9999"
        ))),
        time => Ok(time),
    }
}

const EXPECTED: &str = "milliseconds since 1970, or a time such as 2028-12-31T00:00:00Z";

struct TimeVisitor;

impl<'de> Visitor<'de> for TimeVisitor {
    type Value = Option<Timestamp>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_u64<E: Error>(self, millis: u64) -> Result<Self::Value, E> {
        Ok(Some(Timestamp::from_millis(millis)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        let millis = text.parse().ok().map(Timestamp::from_millis);
        let time = millis.or_else(|| written(text));
        time.map(Some).ok_or_else(|| E::custom(format_args!("expected {EXPECTED}, got `{text}`")))
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_none<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_any(TimeVisitor)
    }
}

fn written(text: &str) -> Option<Timestamp> {
    match calendar::read(text.trim())? {
        DayOrMoment::Day(time) | DayOrMoment::Moment(time) => Some(time),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn millis_of(expires: &Value) -> Result<u64, String> {
        given(expires).map(|time| time.unwrap().as_millis()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_time_parses_in_common_machine_formats() {
        let same = [
            json!(1_800_000_000_000_u64),
            json!("1800000000000"),
            json!("2027-01-15T08:00:00.000Z"),
            json!("2027-01-15T09:00:00+01:00"),
            json!("2027-01-15 08:00:00"),
        ];
        for time in same {
            assert_eq!(millis_of(&time), Ok(1_800_000_000_000), "{time}");
        }
        assert_eq!(millis_of(&json!("2027-01-15")), Ok(1_799_971_200_000));
        for wrong in [json!("15.1.2027"), json!("08:00:00"), json!("1969-12-31"), json!(1.5)] {
            let refused = millis_of(&wrong).expect_err("no time");
            assert!(refused.contains("2028-12-31T00:00:00Z"), "{wrong}: {refused}");
        }
    }

    proptest! {
        #[test]
        fn every_time_format_in_responses_parses_back(millis in 0..253_402_300_800_000_u64) {
            prop_assert_eq!(millis_of(&json!(Timestamp::from_millis(millis).to_string())), Ok(millis));
        }
    }
}

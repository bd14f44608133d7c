//! Shows and reads times in a named time zone.

use super::{TimeError, TimeRole, plain, time};
use events::time::{DAY_MILLIS, Timestamp};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use nodes_api::calendar::{self, DayOrMoment};
use std::path::Path;

/// A zone's name is a path, which is absolute or relative to one of these. jiff's own lookup accepts no absolute path.
const ZONE_DIRECTORIES: [&str; 3] = ["/usr/share/zoneinfo", "/share/zoneinfo", "/etc/zoneinfo"];
/// Dates and weekdays repeat after 400 years, and so do a zone's rules.
const CALENDAR_CYCLE_MILLIS: u64 = 146_097 * DAY_MILLIS;

#[derive(Clone, Debug)]
pub struct Zone {
    name: String,
    rules: TimeZone,
}

impl Default for Zone {
    fn default() -> Self {
        Zone { name: "UTC".to_owned(), rules: TimeZone::UTC }
    }
}

impl std::str::FromStr for Zone {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let name = name.trim();
        if name.eq_ignore_ascii_case("UTC") {
            return Ok(Zone::default());
        }
        // POSIX rules are not accepted, because `UTC+1` means one hour behind UTC in them.
        let rules = read_rules(name).ok_or_else(|| {
            format!("`{name}` is not in this system's time zone database (tzdata); expected a name such as Europe/Berlin")
        })?;
        Ok(Zone { name: name.to_owned(), rules })
    }
}

fn read_rules(name: &str) -> Option<TimeZone> {
    // The files in `right` count leap seconds, and timestamps do not.
    let file = name.strip_prefix("right/").unwrap_or(name);
    let data =
        ZONE_DIRECTORIES.iter().find_map(|directory| std::fs::read(Path::new(directory).join(file)).ok())?;
    TimeZone::tzif(name, &data).ok()
}

impl std::fmt::Display for Zone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl Zone {
    /// The UTC time whose date and time of day are those of `time` in this zone.
    #[must_use]
    pub fn wall_clock(&self, time: Timestamp) -> Timestamp {
        // jiff ends with the year 9999, so a later time gets the offset of the same date in an earlier cycle.
        let millis = time.as_millis().min(CALENDAR_CYCLE_MILLIS + time.as_millis() % CALENDAR_CYCLE_MILLIS);
        let in_range = jiff::Timestamp::from_millisecond(millis.cast_signed()).unwrap_or_default();
        shifted(time, self.rules.to_offset(in_range))
    }

    /// Like [`time`], but a date or a time without an offset is in this zone.
    pub fn time(&self, text: &str, now: Timestamp, role: TimeRole) -> Result<Timestamp, TimeError> {
        let plain = plain(text).to_ascii_lowercase();
        let is_wall_clock = ["today", "tomorrow", "yesterday"].iter().any(|word| plain.starts_with(word))
            || matches!(calendar::read(&plain), Some(DayOrMoment::Day(_)))
            || calendar::read(&format!("{plain}Z")).is_some();
        if !is_wall_clock {
            return time(text, now, role);
        }
        let wall = time(text, self.wall_clock(now), role)?;
        // Around a clock change, a time can be missing or occur twice. An end then gets the later reading.
        let is_end = matches!(role, TimeRole::End | TimeRole::Until);
        let offset = match self.rules.to_ambiguous_timestamp(wall.to_utc()).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Fold { after, .. } if is_end => after,
            AmbiguousOffset::Fold { before, .. } | AmbiguousOffset::Gap { before, .. } => before,
        };
        Ok(shifted(wall, -offset))
    }

    /// The start of a day that the user typed, and the start of the next day.
    pub fn day(&self, text: &str, now: Timestamp) -> Result<(Timestamp, Timestamp), TimeError> {
        let wall = self.wall_clock(self.time(text, now, TimeRole::Since)?).to_string();
        let date = wall.get(..10).unwrap_or_default();
        Ok((self.time(date, now, TimeRole::Since)?, self.time(date, now, TimeRole::Until)?.plus_millis(1)))
    }
}

fn shifted(time: Timestamp, offset: Offset) -> Timestamp {
    Timestamp::from_millis(time.as_millis().saturating_add_signed(i64::from(offset.seconds()) * 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn central_europe() -> Zone {
        Zone { name: String::new(), rules: TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap() }
    }

    #[test]
    fn only_times_without_an_offset_are_local() {
        let zone = central_europe();
        let now = time("2027-01-10T23:30:00Z", Timestamp::ZERO, TimeRole::Start).unwrap();
        for (text, role, expected) in [
            ("2027-03-28", TimeRole::Start, "2027-03-27T23:00:00.000Z"),
            ("2027-03-28", TimeRole::End, "2027-03-28T21:59:59.000Z"),
            ("2027-03-28 02:30", TimeRole::Start, "2027-03-28T01:30:00.000Z"),
            ("2027-03-28 02:30", TimeRole::End, "2027-03-28T01:30:00.000Z"),
            ("2027-10-31 02:30", TimeRole::Start, "2027-10-31T00:30:00.000Z"),
            ("9999-12-31", TimeRole::End, "9999-12-31T22:59:59.000Z"),
            ("2027-10-31 02:30", TimeRole::End, "2027-10-31T01:30:00.000Z"),
            ("2027-06-01T12:00:00Z", TimeRole::End, "2027-06-01T12:00:00.000Z"),
            ("2027-06-01 12:00-05:00", TimeRole::End, "2027-06-01T17:00:00.000Z"),
            ("tomorrow", TimeRole::Start, "2027-01-11T23:00:00.000Z"),
            ("2h", TimeRole::Start, "2027-01-11T01:30:00.000Z"),
        ] {
            assert_eq!(zone.time(text, now, role).unwrap().to_string(), expected, "{text}");
        }
        assert!("UTC+1".parse::<Zone>().is_err());
    }

    #[test]
    fn summer_time_applies_beyond_the_year_9999() {
        let zone = central_europe();
        let last = time("9999-12-31T23:59:59Z", Timestamp::ZERO, TimeRole::End).unwrap();
        assert_eq!(zone.wall_clock(last).to_string(), "10000-01-01T00:59:59.000Z");
        let summer = last.plus_millis(180 * DAY_MILLIS);
        assert_eq!(zone.wall_clock(summer).millis_since(summer), 7_200_000);
    }
}

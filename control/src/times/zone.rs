//! Shows and reads times in a named time zone.

use super::{TimeError, TimeRole, plain, time};
use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::calendar::{self, DayOrMoment};
use tz::TimeZone;

#[derive(Clone, Debug)]
pub struct Zone {
    name: String,
    rules: TimeZone,
}

impl Default for Zone {
    fn default() -> Self {
        Zone { name: "UTC".to_owned(), rules: TimeZone::utc() }
    }
}

impl std::str::FromStr for Zone {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let name = name.trim();
        if name.eq_ignore_ascii_case("UTC") {
            return Ok(Zone::default());
        }
        // The colon excludes POSIX rules, in which `UTC+1` means one hour behind UTC.
        let rules = TimeZone::from_posix_tz(&format!(":{name}")).map_err(|_| {
            format!("`{name}` is not in this system's time zone database (tzdata); expected a name such as Europe/Berlin")
        })?;
        Ok(Zone { name: name.to_owned(), rules })
    }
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
        shifted(time, self.offset_millis(time))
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
        let [earlier, later] = [-1, 1]
            .map(|days| shifted(wall, -self.offset_millis(shifted(wall, days * DAY_MILLIS.cast_signed()))));
        // Around a clock change, a time can be missing or occur twice. An end then gets the later reading.
        let is_end = matches!(role, TimeRole::End | TimeRole::Until);
        let takes_later = self.wall_clock(later) == wall && (is_end || self.wall_clock(earlier) != wall);
        Ok(if takes_later { later } else { earlier })
    }

    /// The start of a day that the user typed, and the start of the next day.
    pub fn day(&self, text: &str, now: Timestamp) -> Result<(Timestamp, Timestamp), TimeError> {
        let wall = self.wall_clock(self.time(text, now, TimeRole::Since)?).to_string();
        let date = wall.get(..10).unwrap_or_default();
        Ok((self.time(date, now, TimeRole::Since)?, self.time(date, now, TimeRole::Until)?.plus_millis(1)))
    }

    fn offset_millis(&self, time: Timestamp) -> i64 {
        let local = self.rules.find_local_time_type((time.as_millis() / 1_000).cast_signed());
        local.map_or(0, |local| i64::from(local.ut_offset()) * 1_000)
    }
}

fn shifted(time: Timestamp, millis: i64) -> Timestamp {
    Timestamp::from_millis(time.as_millis().saturating_add_signed(millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_without_an_offset_are_local() {
        let zone = Zone {
            name: String::new(),
            rules: TimeZone::from_posix_tz("CET-1CEST,M3.5.0,M10.5.0/3").unwrap(),
        };
        let now = time("2027-01-10T23:30:00Z", Timestamp::ZERO, TimeRole::Start).unwrap();
        for (text, role, expected) in [
            ("2027-03-28", TimeRole::Start, "2027-03-27T23:00:00.000Z"),
            ("2027-03-28", TimeRole::End, "2027-03-28T21:59:59.000Z"),
            ("2027-03-28 02:30", TimeRole::Start, "2027-03-28T01:30:00.000Z"),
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
}

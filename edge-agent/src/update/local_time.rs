//! The terminal's own time of day, for windows in which updates may be installed.

use events::time::Timestamp;
use tz::TimeZone;

/// The terminal's time zone: by `TZ` or `/etc/localtime`, or UTC if there is neither. The error names the zone that
/// cannot be read.
pub fn time_zone() -> Result<TimeZone, String> {
    match std::env::var("TZ").ok().filter(|name| !name.is_empty()) {
        // These two need no file.
        Some(name) if ["UTC", "Etc/UTC"].contains(&name.trim_start_matches(':')) => Ok(TimeZone::utc()),
        Some(name) => TimeZone::from_posix_tz(&name)
            .map_err(|_| format!("TZ={name} is neither a time zone file nor a POSIX rule")),
        None if std::fs::symlink_metadata("/etc/localtime").is_err() => Ok(TimeZone::utc()),
        None => TimeZone::local().map_err(|error| format!("/etc/localtime cannot be read: {error}")),
    }
}

/// Minutes since 1970-01-01 00:00 in the terminal's local time, or in UTC if its zone cannot be read.
pub(super) fn local_minutes(at: Timestamp) -> i64 {
    let seconds = i64::try_from(at.as_millis() / 1000).unwrap_or(i64::MAX);
    let zone = time_zone().unwrap_or_else(|_| TimeZone::utc());
    let offset = zone.find_local_time_type(seconds).map_or(0, |found| i64::from(found.ut_offset()));
    (seconds + offset).div_euclid(60)
}

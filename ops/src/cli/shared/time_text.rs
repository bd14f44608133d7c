//! Formats timestamps for terminal output. A zero timestamp means "never" or "no end".

use events::time::Timestamp;
use ops_present::times::from_now;

pub(crate) fn when(stamp: Timestamp) -> String {
    if stamp == Timestamp::ZERO { "never".to_owned() } else { stamp.to_string() }
}

pub(crate) fn end(until: Timestamp) -> String {
    if until == Timestamp::ZERO { "no end".to_owned() } else { until.to_string() }
}

/// `until 2026-12-21T05:12:40.031Z, 2h 10m from now`
pub(crate) fn until_when(until: Timestamp, now: Timestamp) -> String {
    match (until, from_now(until, now)) {
        (Timestamp::ZERO, _) => "indefinitely".to_owned(),
        (_, None) => format!("until {until}"),
        (_, Some(left)) => format!("until {until}, {left}"),
    }
}

//! Parses arguments that name a point in the log: a log index, a time, a day, or a duration before now.

use ops_present::moment::Moment;
use ops_present::times::TimeRole;

/// Parses a point in the log. A day means the start of that day.
pub(crate) fn moment(text: &str) -> Result<Moment, String> {
    Moment::parse(text, ops_present::times::now(), TimeRole::Since).map_err(|error| error.to_string())
}

/// As [`moment`], for the end of a period. A day means its end.
pub(crate) fn until(text: &str) -> Result<Moment, String> {
    Moment::parse(text, ops_present::times::now(), TimeRole::Until).map_err(|error| error.to_string())
}

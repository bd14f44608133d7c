//! Parses arguments that name a point in the log: a log index, a time, a day, or a duration before now.

use control::offline::Moment;
use control::times::{self, TimeError, TimeRole};
use events::time::Timestamp;

/// Parses a point in the log. A day means the start of that day.
pub(crate) fn moment(text: &str) -> Result<Moment, String> {
    Moment::parse(text, control::times::now(), TimeRole::Since).map_err(|error| error.to_string())
}

/// As [`moment`], for the end of a period. A day means its end.
pub(crate) fn until(text: &str) -> Result<Moment, String> {
    Moment::parse(text, control::times::now(), TimeRole::Until).map_err(|error| error.to_string())
}

/// As [`moment`], for arguments that do not accept a log index.
pub(crate) fn past_time(text: &str) -> Result<Timestamp, TimeError> {
    times::time(text, control::times::now(), TimeRole::Since)
}

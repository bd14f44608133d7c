//! Parses arguments that name a point in the log: a log index, a time, a day, or a duration before now.

use control::offline::Moment;
use control::times::{self, TimeError, TimeRole};
use events::time::Timestamp;

/// Reads a typed moment. A day means its beginning.
pub(super) fn moment(text: &str) -> Result<Moment, String> {
    Moment::parse(text, super::now(), TimeRole::Since).map_err(|error| error.to_string())
}

/// As [`moment`], for the end of a period. A day means its end.
pub(super) fn until(text: &str) -> Result<Moment, String> {
    Moment::parse(text, super::now(), TimeRole::Until).map_err(|error| error.to_string())
}

/// As [`moment`], where no log index is possible.
pub(super) fn past_time(text: &str) -> Result<Timestamp, TimeError> {
    times::time(text, super::now(), TimeRole::Since)
}

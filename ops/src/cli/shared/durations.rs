//! Parsers for flags that take a duration or an end time.

use anyhow::Result;
use control::times::{self, now};
use events::time::Timestamp;
use nodes_client::exit::usage;

/// Parses the value of `--until`.
pub(crate) fn until(text: &str, far_off: bool) -> Result<Timestamp> {
    times::end(text, now(), far_off).map_err(|why| usage(format!("--until: {why}")))
}

/// Parses a number in `unit`, or a duration with its own unit, into seconds.
pub(crate) fn span(unit: times::Unit) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| fitted(times::span(text, unit))
}

/// Parses a number of seconds, or a duration with its own unit.
pub(crate) fn seconds<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    fitted(times::span(text, times::Unit::Seconds))
}

/// Parses a number of milliseconds, or a duration with its own unit.
pub(crate) fn millis<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    fitted(events::span::count(text, times::Unit::Millis, times::Unit::Millis))
}

fn fitted<T: TryFrom<u64>>(count: Result<u64, events::span::SpanError>) -> Result<T, String> {
    T::try_from(count.map_err(|why| why.to_string())?).map_err(|_| "this time span is too long".to_owned())
}

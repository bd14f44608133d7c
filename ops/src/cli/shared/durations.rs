//! Parsers for flags that take a duration or an end time.

use anyhow::Result;
use events::time::Timestamp;
use nodes_api::endpoints;
use nodes_client::Api;
use nodes_client::exit::usage;
use ops_present::times::{self, now};

/// Parses the value of `--until`.
pub(crate) fn until(text: &str, far_off: bool) -> Result<Timestamp> {
    until_from(now(), text, far_off)
}

pub(crate) fn until_from(start: Timestamp, text: &str, far_off: bool) -> Result<Timestamp> {
    times::end(text, start, far_off).map_err(|why| usage(format!("--until: {why}")))
}

/// Refuses an end so far away that it may be a typo, unless `--allow-distant-date` confirms it.
pub(crate) fn refuse_distant(end: Timestamp, is_allowed: bool) -> Result<()> {
    times::plausible(end, now(), true).map_err(usage)?;
    match times::far_off_warning(end, now()).filter(|_| !is_allowed) {
        Some(why) => Err(usage(format!("{why}; if that is intended, add --allow-distant-date"))),
        None => Ok(()),
    }
}

/// Log time, if it is ahead of this host's clock. Licenses and tokens expire by it, so their durations must start there.
pub(crate) async fn later_log_time(api: &Api) -> Option<Timestamp> {
    let status = tokio::time::timeout(std::time::Duration::from_secs(5), api.get(endpoints::STATUS)).await;
    Some(status.ok()?.ok()?.stamp)
        .filter(|time| time.millis_since(now()) > nodes::clock_guard::LOG_AHEAD_MILLIS_MAX)
}

/// Parses a number in `unit`, or a duration with its own unit, into seconds.
pub(crate) fn span(unit: times::Unit) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| times::fitted(times::span(text, unit))
}

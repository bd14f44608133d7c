//! `muster cluster set-heartbeat`.

use crate::cli::{Global, Signature};
use anyhow::Result;
use clap::Args;
use nodes::api::shapes::{Done, SetHeartbeatInterval};
use nodes::config::HEARTBEAT_MS;
use std::time::Duration;

/// Change the heartbeat interval of the running cluster
///
/// Each terminal learns it from its next verdict. A longer interval saves log and CPU, but commands take up to one interval to
/// reach a terminal. `muster cluster status --json` shows the current one as `heartbeat_ms`.
#[derive(Args)]
pub(crate) struct SetHeartbeatArguments {
    /// The new interval, with its unit, from 100ms to 1d: 30s, 5min
    #[arg(value_name = "INTERVAL", value_parser = millis)]
    interval: u32,
    #[command(flatten)]
    signature: Signature,
}

/// A bare number is refused, since seconds and milliseconds are both plausible.
fn millis(text: &str) -> Result<u32, String> {
    let millis = crate::cli::millis(text).ok().filter(|millis| HEARTBEAT_MS.contains(millis));
    let with_unit = millis.filter(|_| text.contains(char::is_alphabetic));
    with_unit.ok_or_else(|| "give an interval from 100ms to 1d with its unit, as in 30s or 5min".to_owned())
}

pub(super) async fn run(global: &Global, arguments: SetHeartbeatArguments) -> Result<()> {
    let SetHeartbeatArguments { interval, signature: Signature { reason, by } } = arguments;
    let request = SetHeartbeatInterval { heartbeat_ms: interval, by: Some(by), reason };
    let done: Done = global.api()?.post("/v1/heartbeat-interval", &request).await?;
    let interval = Duration::from_millis(interval.into());
    global.print(&done, |done| match done.duplicate {
        true => format!("the heartbeat interval is {interval:?} already"),
        false => format!("the heartbeat interval is {interval:?} since log index {}; each terminal learns it from its next verdict", done.index),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_only_intervals_that_are_accepted() {
        assert_eq!((millis("100ms"), millis("1d")), (Ok(100), Ok(86_400_000)));
        for text in ["500", "99ms", "25h", "5M", "1,5min", "off"] {
            assert!(millis(text).unwrap_err().contains("from 100ms to 1d"), "{text}");
        }
    }
}

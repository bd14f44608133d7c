//! `muster cluster set-heartbeat`.

use crate::cli::{Global, Signature};
use anyhow::Result;
use clap::Args;
use nodes::api::shapes::{Done, SetHeartbeatInterval};
use std::time::Duration;

/// Change the heartbeat interval of the running cluster
///
/// Each terminal learns it from its next verdict. A longer interval saves log and CPU, but commands take up to one interval to
/// reach a terminal. `muster cluster status --json` shows the current one as `heartbeat_ms`.
#[derive(Args)]
pub(crate) struct SetHeartbeatArguments {
    /// The new interval, with its unit: 30s, 5min
    #[arg(value_name = "INTERVAL", value_parser = millis)]
    interval: u32,
    #[command(flatten)]
    signature: Signature,
}

/// A bare number is refused, since seconds and milliseconds are both plausible.
fn millis(text: &str) -> Result<u32, String> {
    if !text.contains(char::is_alphabetic) {
        return Err("give a unit, as in 30s or 5min".to_owned());
    }
    crate::cli::millis(text)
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

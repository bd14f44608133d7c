//! `muster cluster set-heartbeat`.

use crate::cli::shared::answer::fields;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use nodes::config::HEARTBEAT_MS;
use nodes_api::{SetHeartbeatInterval, endpoints};
use nodes_client::confirmation::Confirmation;
use nodes_client::stderr::say;

/// A longer interval is slow to undo, so the operator must confirm it.
const CONFIRM_ABOVE_MILLIS: u32 = 10 * 60_000;

/// Change the heartbeat interval of the running cluster
///
/// Each terminal learns it from its next verdict. A longer interval saves log and CPU, but commands take up to one interval to
/// reach a terminal. Raising it above 10 minutes asks for confirmation. `muster status` shows the current interval.
#[derive(Args)]
pub(crate) struct SetHeartbeatArguments {
    /// The new interval, with its unit, from 100ms to 1d: 30s, 5min
    #[arg(value_name = "INTERVAL", value_parser = millis)]
    interval: u32,
    #[command(flatten)]
    signature: Signature,
    #[command(flatten)]
    consent: Consent,
}

/// A bare number is refused, since seconds and milliseconds are both plausible.
fn millis(text: &str) -> Result<u32, String> {
    let millis = ops_present::times::millis(text).ok().filter(|millis| HEARTBEAT_MS.contains(millis));
    let with_unit = millis.filter(|_| text.contains(char::is_alphabetic));
    with_unit
        .ok_or_else(|| "expected an interval from 100ms to 1d with a unit, such as 30s or 5min".to_owned())
}

pub(super) async fn run(global: &Global, arguments: SetHeartbeatArguments) -> Result<()> {
    let SetHeartbeatArguments { interval, signature: Signature { reason, by }, consent } = arguments;
    let api = global.api()?;
    let current = api.get(endpoints::STATUS).await?.heartbeat_ms;
    let new = interval_text(interval);
    let effect = format!(
        "with an interval of {new}, a command can take that long to reach a terminal, and so can a later change to a shorter interval"
    );
    if Confirmation::current() == Confirmation::DryRun {
        let text = format!("{effect}\nthe leases were not checked, and nothing was changed");
        return global.answer(fields! { heartbeat_ms: interval, current_heartbeat_ms: current }, &text);
    }
    if interval > CONFIRM_ABOVE_MILLIS && interval > current {
        say(&format!("muster: warning: {effect}"));
        consent.ask(global, "Change the heartbeat interval?")?;
    }
    let request = SetHeartbeatInterval { heartbeat_ms: interval, by: Some(by), reason };
    let done = api.post(endpoints::SET_HEARTBEAT_INTERVAL, &request).await?;
    global.print(&done, |done| match done.duplicate {
        true => format!("the heartbeat interval is already {new}"),
        false => format!("the heartbeat interval is {new} as of log index {}; each terminal receives it with its next verdict", done.index),
    })
}

pub(crate) fn interval_text(millis: u32) -> String {
    match millis % 1_000 {
        0 => events::span::in_words((millis / 1_000).into()),
        _ => format!("{millis} ms"),
    }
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

//! `muster source keepalive`: sets the server's ping interval.

use super::FolderArgument;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::span::{self, Unit};
use ops_install::nats::Registry;

/// Set how long a connection may be idle before the NATS server pings it
///
/// An interval above the heartbeat interval saves a third of a terminal's traffic. A load balancer's idle timeout must be
/// longer than the heartbeat interval then. See docs/terminals/networks.md.
#[derive(Args)]
pub(crate) struct KeepaliveArguments {
    #[command(flatten)]
    pub(super) place: FolderArgument,
    /// From 5s to 1h. A new configuration with auth callout has 70s, and others have 20s
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub(super) interval: u32,
}

pub(super) fn seconds(text: &str) -> Result<u32, &'static str> {
    match span::count(text, Unit::Seconds, Unit::Seconds) {
        Ok(seconds @ 5..=3_600) => Ok(seconds as u32),
        _ => Err("expected a duration from 5s to 1h, such as 70s"),
    }
}

pub(super) fn set(global: &Global, arguments: &KeepaliveArguments) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(&arguments.place.dir)?;
    registry.set_ping_interval(arguments.interval)?;
    let output =
        serde_json::json!({ "config": registry.config_file(), "interval_seconds": arguments.interval });
    global.print(&output, |_| {
        format!("The ping interval is {} s. Reload the servers, one at a time", arguments.interval)
    })
}

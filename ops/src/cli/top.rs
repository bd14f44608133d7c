//! `muster top`: an overview of the fleet.

use super::Global;
use anyhow::Result;
use clap::Args;
use control::output::Format;
use control::views::overview::OverviewReader;
use std::time::Duration;

/// The time between two readings, from which the rate of heartbeats is computed.
const BETWEEN_READINGS: Duration = Duration::from_millis(1_100);

/// A live overview of the fleet: devices, heartbeats, flags, silent regions, nodes, and what to do about problems.
///
/// With --json it reads once and ends.
#[derive(Args)]
pub(crate) struct TopArguments {}

pub(crate) async fn run(global: &Global, _: TopArguments) -> Result<()> {
    let mut reader = OverviewReader::new(global.api()?.for_pages());
    if global.format() == Format::Human {
        return control::top::run(reader).await;
    }
    reader.read().await?;
    tokio::time::sleep(BETWEEN_READINGS).await;
    global.print(&reader.read().await?, |_| String::new())
}

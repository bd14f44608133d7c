//! `muster status --watch`: an overview of the fleet.

use crate::cli::shared::options::Global;
use anyhow::Result;
use ops_present::output::Format;
use ops_present::views::overview::OverviewReader;
use std::time::Duration;

/// The interval between the two samples from which the heartbeat rate is computed.
const BETWEEN_READINGS: Duration = Duration::from_millis(1_100);

pub(super) async fn run(global: &Global) -> Result<()> {
    let mut reader = OverviewReader::new(global.api()?.for_pages());
    if global.format() == Format::Human {
        return ops_present::top::run(reader).await;
    }
    reader.read().await?;
    tokio::time::sleep(BETWEEN_READINGS).await;
    global.print(&reader.read().await?, |_| String::new())
}

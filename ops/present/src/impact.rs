//! Measures what a change would affect, before the CLI or the console asks the user to confirm it.

use anyhow::Result;
use nodes_client::confirmation::{Confirmation, Stop};
use projector::view::Impact;

/// Sends a write as a dry run. A list is measured by adding up the impacts of its parts.
pub async fn dry_run<T>(write: impl Future<Output = Result<T>>) -> Result<Impact> {
    match Confirmation::DryRun.during(write).await {
        (_, Some(Stop::DryRun(impact))) => Ok(impact),
        (sent, _) => sent.map(|_| Impact::none()),
    }
}

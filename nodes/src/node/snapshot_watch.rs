//! Scrubs a folder of snapshot files while the node runs, so that a damaged one is replaced before a restart, a lagging
//! member or a backup needs it.

use super::blocking::{at_leisure, blocking};
use nodes_storage::error::StorageError;
use nodes_storage::snapshot_file::SnapshotFiles;
use std::sync::Arc;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Seconds of pause for each second of checking, so that ingest is not disturbed.
const REST_RATIO: u32 = 9;
/// The pause between two checks is this many times as long as a check, within the two limits below.
const PAUSE_RATIO: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_hours(24);

/// Sets damaged files aside, which logs them, and calls `rebuild`. Never returns.
pub(super) async fn run<Owner: Send + Sync + 'static, Rebuilt: Future<Output = ()>>(
    owner: Arc<Owner>,
    files: fn(&Owner) -> &SnapshotFiles,
    rebuild: impl Fn() -> Rebuilt,
) {
    let mut due = Instant::now();
    loop {
        let (owner, began) = (owner.clone(), Instant::now());
        let (goes_on, _stop) = at_leisure(REST_RATIO);
        let check = move || -> Result<_, StorageError> {
            let is_due = files(&owner).take_check_request() || began >= due;
            is_due.then(|| files(&owner).check_all(goes_on)).transpose()
        };
        match blocking(check).await {
            Ok(None) => {}
            Ok(Some(damaged)) => {
                due = Instant::now() + (began.elapsed() * PAUSE_RATIO).clamp(PAUSE_MIN, PAUSE_MAX);
                if !damaged.is_empty() {
                    rebuild().await;
                }
            }
            Err(error) => {
                due = Instant::now() + PAUSE_MAX;
                tracing::warn!(%error, "the snapshots could not be checked");
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

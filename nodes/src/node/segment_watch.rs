//! Notices within seconds that older segment files were deleted. The log's writer checks the newest one itself.

use super::blocking::blocking;
use crate::telemetry::measures::Measures;
use nodes_api::health_issues::LOG_FILES_MISSING;
use nodes_storage::scrub::Scrub;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const CHECK_EVERY: Duration = Duration::from_secs(2);

pub(super) struct SegmentWatch {
    /// The node's own log, and the history that it fetched.
    pub logs: [Arc<Scrub>; 2],
    pub measures: Arc<Measures>,
    /// Starts the check of the whole log, which repairs what it can.
    pub scrub_now: Arc<Notify>,
}

impl SegmentWatch {
    pub async fn run(self) {
        let (mut previous, mut reported) = (None, None);
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let mut found = None;
            for log in self.logs.clone() {
                // A log without gaps has no folder of fetched history.
                found = found.or(blocking(move || log.first_missing()).await.ok().flatten());
            }
            // A repair replaces files, so a file must be missing twice in a row.
            let missing =
                std::mem::replace(&mut previous, found.clone()).filter(|file| found.as_ref() == Some(file));
            if missing.is_some() && missing != reported {
                self.scrub_now.notify_one();
            }
            let what = missing.as_ref().map(|file| format!("{} is missing from its log", file.display()));
            self.measures.health_issues.set(&LOG_FILES_MISSING, what);
            reported = missing;
        }
    }
}

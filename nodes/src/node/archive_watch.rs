//! Reports an archive that is not mounted, or that was replaced.

use crate::telemetry::measures::Measures;
use nodes_api::health_issues::ARCHIVE_MISSING;
use nodes_storage::error::StorageError;
use nodes_storage::retention::ArchiveIdentity;
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_secs(2);

pub(super) async fn run(identity: Option<ArchiveIdentity>, measures: Arc<Measures>) {
    while let Some(identity) = identity.clone() {
        let what = match tokio::task::spawn_blocking(move || identity.check()).await {
            Ok(Err(StorageError::UnknownArchive { archive, why })) => Some(format!(
                "{} is not its archive: {why}. Archiving and segment removal are paused",
                archive.display()
            )),
            // Retention reports other errors.
            _ => None,
        };
        measures.health_issues.set(&ARCHIVE_MISSING, what);
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

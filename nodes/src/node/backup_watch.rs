//! Reports the age and the destination of the last good backup, which `muster backup create` records in the data directory.

use super::blocking::blocking;
use crate::config::NodeConfig;
use crate::telemetry::measures::Measures;
use events::span::in_words;
use events::time::Timestamp;
use nodes_api::health_issues::{BACKUP_OLD, UPLOADS_STOPPED};
use nodes_storage::backup::{Destinations, LastBackup};
use nodes_storage::disk::Disk;
use platform::clock::Clock;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// A backup that was taken with a clock that was ahead is at least as old as this node's knowledge of it.
#[derive(Clone, Copy, Default)]
struct Age {
    taken_at: Timestamp,
    /// By the monotonic clock.
    first_seen_millis: u64,
}

impl Age {
    fn seconds(&mut self, backup: &LastBackup, clock: &dyn Clock) -> u64 {
        if self.taken_at != backup.taken_at {
            *self = Age { taken_at: backup.taken_at, first_seen_millis: clock.monotonic_millis() };
        }
        let known_millis = clock.monotonic_millis().saturating_sub(self.first_seen_millis);
        clock.now().millis_since(backup.taken_at).max(known_millis) / 1_000
    }
}

pub(super) async fn run(
    config: Arc<NodeConfig>,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    measures: Arc<Measures>,
) {
    let mut last = None;
    let [mut last_age, mut upload_age, mut off_disk_age] = [Age::default(); 3];
    loop {
        let (data, upload_disk) = (config.data_directory.clone(), disk.clone());
        if let Ok(upload) = blocking(move || LastBackup::read_upload(&*upload_disk, &data)).await {
            let overdue = upload.filter(|it| upload_age.seconds(it, &*clock) > it.max_age_seconds);
            measures.health_issues.set(
                &UPLOADS_STOPPED,
                overdue.map(|it| format!("it has uploaded no backup since {}", it.taken_at)),
            );
        }
        let (data, record_disk) = (config.data_directory.clone(), disk.clone());
        let destinations =
            blocking(move || Destinations::read(&*record_disk, &data)).await.unwrap_or_default();
        let (data, disk) = (config.data_directory.clone(), disk.clone());
        // If the file cannot be read, keep reporting the age of the last known backup.
        last = blocking(move || LastBackup::read(&*disk, &data)).await.unwrap_or(last);
        let age = last.map(|last| last_age.seconds(&last, &*clock));
        *measures.backup_age_seconds.lock() = age;
        let overdue = last.filter(|last| age > Some(last.max_age_seconds)).map(|last| {
            let limit = in_words(last.max_age_seconds);
            format!("its last successful backup was taken at {}, more than {limit} ago", last.taken_at)
        });
        measures.health_issues.set(&BACKUP_OLD, overdue);
        // If the last backup of all is overdue, BACKUP_OLD says so.
        let is_covered = destinations.last_off_disk.is_some_and(|off_disk| {
            off_disk_age.seconds(&off_disk, &*clock) <= off_disk.max_age_seconds
                || last.is_some_and(|last| last.taken_at == off_disk.taken_at)
        });
        measures.lacks_off_disk_backup.store(!is_covered, Ordering::Relaxed);
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

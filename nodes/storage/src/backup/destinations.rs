//! Records in the data directory where the node's backups are. From that, the node knows whether one would survive its
//! disk, and which keys they need.

use super::files::entries_of;
use super::physical_disks::share_a_disk;
use super::{Backup, BackupCatalog, BackupSummary, LastBackup, SUMMARY_FILE};
use crate::disk::{Disk, OsDisk};
use crate::error::StorageError;
use crate::json_file;
use crate::key_usage::file_needing;
use events::ids::LogIndex;
use events::keyring::rotation::KeyList;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub(super) const DESTINATIONS_FILE: &str = "backup-destinations.json";

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Destinations {
    /// The oldest backup in each of the node's backup directories. It is used while that directory is not mounted, or
    /// is hidden from the node.
    oldest: BTreeMap<PathBuf, KeptBackup>,
    /// The last backup that was uploaded, or written to another disk.
    pub last_off_disk: Option<LastBackup>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct KeptBackup {
    /// The device key that was active.
    device_key: u32,
    last_index: LogIndex,
    dir: PathBuf,
    /// It needs no later device key. In a record, this holds for the whole directory.
    newest_device_key: u32,
}

impl Destinations {
    pub fn read(disk: &dyn Disk, data: &Path) -> Result<Self, StorageError> {
        Ok(json_file::read(disk, &data.join(DESTINATIONS_FILE))?.unwrap_or_default())
    }

    /// Records a new backup. Call it after pruning.
    pub fn record(
        data: &Path,
        backup: &Backup,
        last: LastBackup,
        is_uploaded: bool,
    ) -> Result<(), StorageError> {
        let mut record = Self::read(&OsDisk, data).unwrap_or_default();
        let store = store_of(backup)?;
        record.add(&store);
        if is_uploaded || !share_a_disk(data, &store) {
            record.last_off_disk = Some(last);
        }
        json_file::persist(&OsDisk, &data.join(DESTINATIONS_FILE), &record)
    }

    /// Starts the record of a restored node with the backups of all nodes, because no other member may know them.
    pub fn restore(data: &Path, catalog: &BackupCatalog) -> Result<(), StorageError> {
        let mut record = Self::default();
        let stores: BTreeSet<_> = catalog.opened.iter().map(store_of).collect::<Result<_, _>>()?;
        stores.iter().for_each(|store| record.add(store));
        json_file::persist(&OsDisk, &data.join(DESTINATIONS_FILE), &record)
    }

    fn add(&mut self, store: &Path) {
        let kept = kept_in(store);
        let newest_device_key = kept.iter().map(|it| it.newest_device_key).max().unwrap_or(0);
        let oldest = kept.into_iter().min().map(|oldest| KeptBackup { newest_device_key, ..oldest });
        self.oldest.extend(oldest.map(|oldest| (store.to_owned(), oldest)));
    }

    /// A file that may need this segment key, in the backups that the node can see.
    #[must_use]
    pub fn needing_segment_key(data: &Path, key: u32) -> Option<PathBuf> {
        let record = Self::read(&OsDisk, data).unwrap_or_default();
        let mut kept = record.oldest.keys().flat_map(|store| kept_in(store));
        kept.find_map(|backup| file_needing(&backup.dir, key).unwrap_or(Some(backup.dir)))
    }

    /// Describes a backup that may need an old device key: one from while it was active, or from before the entry
    /// `rewrapped_at`, which moved the last secrets to a newer key.
    #[must_use]
    pub fn needing_device_key(data: &Path, key: u32, rewrapped_at: LogIndex) -> Option<String> {
        let record = Self::read(&OsDisk, data).unwrap_or_default();
        if record.oldest.is_empty() && !matches!(LastBackup::read(&OsDisk, data), Ok(None)) {
            return Some("its backups, whose directory is unknown until the next one".to_owned());
        }
        let kept = record.oldest.into_iter().flat_map(|(store, recorded)| match kept_in(&store) {
            visible if visible.is_empty() => vec![recorded],
            visible => visible,
        });
        let needing = kept.filter(|it| {
            key <= it.newest_device_key && (it.device_key <= key || it.last_index < rewrapped_at)
        });
        needing.max().map(|newest| newest.dir.display().to_string())
    }
}

/// The directory that contains the backup.
fn store_of(backup: &Backup) -> Result<PathBuf, StorageError> {
    let dir = backup.dir.canonicalize().map_err(StorageError::io("finding", &backup.dir))?;
    Ok(dir.parent().unwrap_or(&dir).to_owned())
}

/// Includes renamed backups. The summaries are not authenticated, because they can only cause a refusal.
fn kept_in(store: &Path) -> Vec<KeptBackup> {
    let kept = |dir: PathBuf| {
        let text = std::fs::read(dir.join(SUMMARY_FILE)).ok()?;
        let summary =
            serde_json::Deserializer::from_slice(&text).into_iter::<BackupSummary>().next()?.ok()?;
        let device_key = summary.keys_in_use.get(KeyList::Device.as_str()).copied().unwrap_or(0);
        let held = summary.history.keys.get(KeyList::Device.as_str());
        let newest_device_key = held.and_then(BTreeSet::last).copied().unwrap_or(u32::MAX);
        Some(KeptBackup { device_key, last_index: summary.last_index, dir, newest_device_key })
    };
    entries_of(store).unwrap_or_default().into_iter().filter_map(kept).collect()
}

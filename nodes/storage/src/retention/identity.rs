//! Distinguishes a node's archive from an empty mount point, or any other directory at its path.
//!
//! The archive and the data directory each contain a file with the same random id. A node without that file adopts the
//! archive that it finds, or creates one on its first write. Only [`ArchiveIdentity::replace`] changes a recorded id.

use super::Retention;
use super::manifest::MANIFEST_FILE;
use super::retired::RETIRED_FILE;
use crate::config::StorageConfig;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::{create_dir_durably, open_if_there};
use crate::gaps::BACKFILL_FOLDER;
use crate::{LOG_FOLDER, json_file};
use events::log::keys::SegmentKeys;
use platform::entropy::Entropy;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of both files.
pub const ARCHIVE_ID_FILE: &str = "archive-id.json";

#[derive(Default, Serialize, Deserialize)]
struct IdFile {
    id: String,
    /// In the data directory: the segments whose loss an operator has accepted.
    #[serde(default)]
    lost: AcceptedLoss,
}

/// The last lost segment of the node's own log, and of the history that it fetched; 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedLoss {
    pub own: u64,
    pub fetched: u64,
}

/// The data directory of a node and the folder that should hold its archive.
#[derive(Clone)]
pub struct ArchiveIdentity {
    pub disk: Arc<dyn Disk>,
    pub data: PathBuf,
    pub archive: PathBuf,
}

impl ArchiveIdentity {
    /// `None` without `[retention]`.
    #[must_use]
    pub fn of(config: &StorageConfig, disk: Arc<dyn Disk>) -> Option<Self> {
        let archive = config.retention.as_ref()?.archive_of(config.node);
        Some(ArchiveIdentity { disk, data: config.data_directory.clone(), archive })
    }

    /// Refuses a folder that is not the node's archive. Returns `None` if the node has not recorded one yet.
    pub fn check(&self) -> Result<Option<AcceptedLoss>, StorageError> {
        let unknown = |why: String| StorageError::UnknownArchive { archive: self.archive.clone(), why };
        let read = |dir: &Path| match self.read(dir) {
            Err(StorageError::Corrupt(damage)) => {
                Err(unknown(format!("{} is damaged", damage.path.display())))
            }
            read => read,
        };
        let why = match (read(&self.data)?, read(&self.archive)?) {
            (Some(known), Some(found)) if known.id == found.id => return Ok(Some(known.lost)),
            // Releases before 0.2.0 recorded no id, but a log whose first segments were removed must have an archive.
            (None, _) if self.has_manifest()? || !self.has_removed_segments()? => return Ok(None),
            (Some(_), Some(_)) => "it has a different id".to_owned(),
            (Some(_), None) if self.has_manifest()? => format!("it has no {ARCHIVE_ID_FILE}"),
            (_, _) => "it is missing or empty".to_owned(),
        };
        Err(unknown(why))
    }

    /// Records the folder as the node's archive, and creates it if it is missing.
    pub(crate) fn record(&self, lost: AcceptedLoss, entropy: &dyn Entropy) -> Result<(), StorageError> {
        let id = match self.read(&self.archive) {
            Ok(Some(found)) => found.id,
            Ok(None) | Err(StorageError::Corrupt(_)) => {
                let id = format!("{:016x}{:016x}", entropy.number(), entropy.number());
                create_dir_durably(&*self.disk, &self.archive)?;
                let file = IdFile { id: id.clone(), ..IdFile::default() };
                json_file::persist(&*self.disk, &self.archive.join(ARCHIVE_ID_FILE), &file)?;
                id
            }
            Err(other) => return Err(other),
        };
        json_file::persist(&*self.disk, &self.data.join(ARCHIVE_ID_FILE), &IdFile { id, lost })
    }

    /// Makes the folder the node's archive as it is now, and accepts the loss of the segments that it lacks.
    pub fn replace(
        &self,
        config: &StorageConfig,
        keys: &SegmentKeys,
        entropy: &dyn Entropy,
    ) -> Result<AcceptedLoss, StorageError> {
        let [own, fetched] = self.logs(config, keys).map(|log| log.absent_segments());
        let lost = AcceptedLoss { own: own?.last_lost(), fetched: fetched?.last_lost() };
        self.record(lost, entropy).map(|()| lost)
    }

    /// The retention of the node's own log, and of the history that it fetched.
    #[must_use]
    pub fn logs(&self, config: &StorageConfig, keys: &SegmentKeys) -> [Retention; 2] {
        [(LOG_FOLDER, self.archive.clone()), (BACKFILL_FOLDER, self.archive.join(BACKFILL_FOLDER))].map(
            |(log, archive)| {
                let owner = (config.cluster, config.node);
                Retention::new(self.disk.clone(), (self.data.join(log), archive), owner, keys.clone())
                    .leaving_free(config.disk_reserve_bytes)
            },
        )
    }

    pub(super) fn has_manifest(&self) -> Result<bool, StorageError> {
        Ok(open_if_there(&*self.disk, &self.archive.join(MANIFEST_FILE))?.is_some())
    }

    fn has_removed_segments(&self) -> Result<bool, StorageError> {
        let has = |log| {
            let (disk, log) = (&*self.disk, self.data.join(log));
            open_if_there(disk, &log.join(RETIRED_FILE))
                .map(|it| it.is_some() && !super::ExpiredSegments::read(disk, &log).is_all_removed)
        };
        Ok(has(LOG_FOLDER)? || has(BACKFILL_FOLDER)?)
    }

    fn read(&self, dir: &Path) -> Result<Option<IdFile>, StorageError> {
        json_file::read(&*self.disk, &dir.join(ARCHIVE_ID_FILE))
    }
}

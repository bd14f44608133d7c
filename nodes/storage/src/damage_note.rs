//! Records damage that a scrub found in an open log. The next open then reads that segment even if it does not need it,
//! which triggers the repair.

use super::disk::Disk;
use super::error::{Corruption, StorageError};
use super::files::remove_if_there;
use super::json_file;
use super::segment_file::segment_number_of;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The file's name within the log's directory.
pub const DAMAGE_NOTE_FILE: &str = "damaged.json";

/// The location of the damage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DamageNote {
    pub segment: u64,
    /// The file, offset and description of the damage, for display.
    pub file: String,
    pub offset: u64,
    pub what: String,
}

impl DamageNote {
    /// Records damage of a segment; when this returns the record is durable. Damage of other files is not recorded.
    pub fn note(
        disk: &dyn Disk,
        dir: &Path,
        damage: &Corruption,
    ) -> Result<Option<DamageNote>, StorageError> {
        let Some(segment) = segment_number_of(&damage.path) else { return Ok(None) };
        let suspect = DamageNote {
            segment,
            file: damage.path.display().to_string(),
            offset: damage.offset,
            what: damage.what.to_string(),
        };
        let path = dir.join(DAMAGE_NOTE_FILE);
        // Only the earliest damage is recorded, since the segments after it are read anyway.
        if DamageNote::read(disk, dir)?.is_none_or(|noted| noted.segment > segment) {
            json_file::persist(disk, &path, &suspect)?;
        }
        Ok(Some(suspect))
    }

    /// The record in `dir`; none if the file is damaged.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<DamageNote>, StorageError> {
        match json_file::read(disk, &dir.join(DAMAGE_NOTE_FILE)) {
            Err(error @ StorageError::Corrupt(_)) => {
                tracing::error!(%error, "ignoring an unreadable damage record; the next check will find the damage again");
                Ok(None)
            }
            read => read,
        }
    }

    /// Removes the record, since the segment was read and is intact.
    pub fn clear(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        remove_if_there(disk, &dir.join(DAMAGE_NOTE_FILE))?;
        disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
    }
}

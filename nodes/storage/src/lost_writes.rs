//! Detects that the only copy of a log has lost entries that were synced, and records that for the operator.
//!
//! After each sync, and before it is acknowledged, the writer notes the last entry in a small file. That file is not
//! synced, so it is exact until the machine restarts, and a lower bound afterward. At the next open:
//!
//! | The log | Same boot | After a reboot |
//! |---|---|---|
//! | ends before the noted entry | lost | lost |
//! | reaches it, and has a torn tail | never acknowledged | possibly lost |

use super::disk::{Disk, DiskFile};
use super::error::StorageError;
use super::files::{read_file, remove_if_there, replace_file, sync_dir};
use super::json_file;
use events::ids::LogIndex;
use events::log::record::LogPosition;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The names of the files within the log's directory.
pub(crate) const SYNC_MARK_FILE: &str = "last-synced";
pub(crate) const LOST_WRITES_FILE: &str = "lost-writes.json";

/// What the detection needs to know about the node.
#[derive(Clone, Debug)]
pub struct LossDetection {
    /// The kernel's ID of this boot, if it is known.
    pub boot_id: Option<String>,
    /// Other voters would have the lost entries, so only the loss of a single voter is recorded.
    pub is_only_voter: bool,
}

/// One loss that no operator has acknowledged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostWrites {
    pub last_kept: LogIndex,
    /// The last entry that is known to have been synced. `None` if the loss is only possible.
    pub last_synced: Option<LogIndex>,
}

impl LostWrites {
    /// The recorded losses, oldest first.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Vec<LostWrites>, StorageError> {
        json_file::read(disk, &dir.join(LOST_WRITES_FILE)).map(Option::unwrap_or_default)
    }

    pub fn clear(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        remove_if_there(disk, &dir.join(LOST_WRITES_FILE))?;
        sync_dir(disk, dir)
    }
}

/// The term and index of the last synced entry, and the boot in which it was noted.
type MarkFields = (Option<(u64, LogIndex)>, Option<String>);

/// The open file that names the last synced entry.
pub(crate) struct SyncMark {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    boot_id: Option<String>,
}

impl SyncMark {
    /// Compares the previous mark with the recovered log, which ends at `last`. Records any loss before it resets the mark.
    pub(crate) fn open(
        disk: &dyn Disk,
        dir: &Path,
        LossDetection { boot_id, is_only_voter }: LossDetection,
        last: Option<LogPosition>,
        had_torn_tail: bool,
    ) -> Result<SyncMark, StorageError> {
        let path = dir.join(SYNC_MARK_FILE);
        let previous = match read_file(disk, &path, 1_024) {
            Err(StorageError::Corrupt(_)) => Some(Vec::new()),
            read => read?,
        };
        // A log from a backup or from an earlier version has no mark.
        if let Some(bytes) = previous.filter(|_| is_only_voter) {
            let (synced, noted_in) = decode(&bytes).unwrap_or_default();
            let lost = synced.filter(|(term, index)| Some(LogPosition { term: *term, index: *index }) > last);
            let is_exact = noted_in.is_some() && noted_in == boot_id;
            if lost.is_some() || had_torn_tail && !is_exact {
                let mut losses = LostWrites::read(disk, dir).unwrap_or_default();
                let last_kept = last.map_or(0, |last| last.index);
                losses.push(LostWrites { last_kept, last_synced: lost.map(|(_, index)| index) });
                json_file::persist(disk, &dir.join(LOST_WRITES_FILE), &losses)?;
            }
        }
        replace_file(disk, &path, &path.with_extension("tmp"), &encode(last, boot_id.as_deref()))?;
        let file = disk.open_write(&path).map_err(StorageError::io("opening", &path))?;
        Ok(SyncMark { path, file, boot_id })
    }

    pub(crate) fn set(&self, last: Option<LogPosition>) -> Result<(), StorageError> {
        let bytes = encode(last, self.boot_id.as_deref());
        self.file.write_at(0, &bytes).map_err(StorageError::write(&self.path, 0))
    }
}

/// The fields, followed by their SHA-256 digest.
fn encode(last: Option<LogPosition>, boot_id: Option<&str>) -> Vec<u8> {
    let fields = (last.map(|last| (last.term, last.index)), boot_id);
    let mut bytes = postcard::to_vec(&fields).unwrap_or_default();
    let digest = Sha256::digest(&bytes);
    bytes.extend_from_slice(&digest);
    bytes
}

fn decode(bytes: &[u8]) -> Option<MarkFields> {
    let (fields, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.starts_with(&Sha256::digest(&bytes[..bytes.len() - rest.len()])).then_some(fields)
}

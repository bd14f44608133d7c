//! Online backups of one node's data directory and archive.
//!
//! ```text
//!   DIR/node-1/000001-2026-12-25T030000Z/   a complete backup
//!   DIR/node-1/000002-2026-12-26T030000Z/   the next one; unchanged files are hard links
//!       data/  archive/                     the files, encrypted as on the node
//!       SHA256SUMS                          in `sha256sum` format
//!       backup.json                         owner, history and digest of that list; authenticated with the keyring
//!   DIR/node-1/unfinished/                  a running or interrupted backup; the next run resumes it
//!   DIR/node-1/damaged.txt                  files that a check found damaged; the next backup replaces them
//! ```
//!
//! | File | Purpose |
//! |---|---|
//! | `store` | Manages one node's backup directory: lock, ownership, pruning |
//! | `take`, `listing`, `copier` | Take a backup |
//! | `destinations`, `physical_disks` | Record where the node's backups are |
//! | `identity`, `lineage` | Identify the history in a backup |
//! | `find` | Selects the backup to restore |
//! | `theft` | Finds evidence that the keyring was stolen |
//! | `plan`, `sources`, `recovery_point`, `left_out` | Determine what a restore keeps and what it omits |
//! | `undone`, `undone_scan`, `offshoot`, `repeat` | List the security changes that a restore undoes, and repeat the selected ones |
//! | `restore` | Copies a backup's files back |
//! | `rebuild` | Writes a new log from a backup, for any node and up to any entry |

mod copier;
mod derived;
mod destinations;
mod error;
pub(crate) mod files;
mod find;
mod identity;
mod left_out;
mod lineage;
mod listing;
mod offshoot;
mod physical_disks;
mod plan;
mod rebuild;
mod recovery_point;
mod repeat;
mod restore;
mod sound;
mod sources;
mod store;
mod take;
mod theft;
mod undone;
mod undone_scan;

pub use destinations::Destinations;
pub use error::BackupError;
pub use find::BackupCatalog;
pub use identity::HistoryIdentity;
pub use left_out::{LeftOut, events_of, name_of_change};
pub use lineage::LineageScan;
pub use offshoot::Offshoot;
pub use plan::{RestorePlan, RestoreRequest, RestoreTarget};
pub use rebuild::{NewMembership, REBUILD_TERMS, TERMS_APART, rebuild};
pub use repeat::next_repeat;
pub use restore::{
    RESTORED_FILE, RESTORING_FILE, RestoreNote, RestoreOutcome, generation_at, restore, update_note,
};
pub use sound::SoundBackup;
pub use store::{BackupStore, KeepPolicy};
pub use take::{LastBackup, NewBackup, TakeOptions, check_active, take};
pub use theft::{TheftEvidence, find_theft};
pub use undone::{Selection, UndoneChange, UndoneDetail, UndoneKind};
pub use undone_scan::UndoneScan;

use super::disk::OsDisk;
use super::error::StorageError;
use super::segment_file::{Owner, SegmentFile};
use super::snapshot_file::{SnapshotFiles, SnapshotOptions, StoredSnapshot};
use super::{SNAPSHOT_FOLDER, json_file, segment_number_of};
use crate::config::StorageConfig;
use data_encoding::HEXLOWER;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::log::keys::SegmentKeys;
use events::time::Timestamp;
use platform::entropy::OsEntropy;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const SUMMARY_FILE: &str = "backup.json";
const DIGESTS_FILE: &str = "SHA256SUMS";
const UNFINISHED_FOLDER: &str = "unfinished";
const DATA: &str = "data";
const ARCHIVE: &str = "archive";

/// A progress callback, called with the completed and the total amount of work.
pub type ReportProgress<'a> = &'a mut dyn FnMut(u64, u64);

/// The SHA-256 of each file in hexadecimal, by its path within the backup.
type Digests = BTreeMap<PathBuf, String>;

/// The contents of `backup.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub taken_at: Timestamp,
    /// The last entry that is known to be committed in the backup. The backup may contain a few later entries.
    pub last_index: LogIndex,
    /// The log ends at `last_index` without a record of that commit, because the cluster's only node had crashed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    includes_tail: bool,
    pub bytes: u64,
    digests_sha256: String,
    /// The number of the key that was in use, for each purpose. Empty before version 0.2.0.
    #[serde(default)]
    keys_in_use: BTreeMap<String, u32>,
    /// Not recorded before version 0.3.0.
    #[serde(default)]
    history: HistoryIdentity,
    /// The highest key set that was known to be stolen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stolen_through: Option<u32>,
}

/// A complete backup.
#[derive(Clone)]
pub struct Backup {
    pub dir: PathBuf,
    pub summary: BackupSummary,
    digests: Digests,
    keys: SegmentKeys,
    /// A data directory of the same history, from which the entries in damaged files are read.
    spare: Option<sources::HistorySource>,
}

impl Backup {
    /// Opens the backup in `dir`, of any node unless one is named. Only the list of files is checked.
    fn open_at(
        dir: &Path,
        cluster: ClusterId,
        node: Option<NodeId>,
        keys: &SegmentKeys,
    ) -> Result<Backup, BackupError> {
        let summary = read_summary(dir, cluster, node, keys)?;
        let text = read_part(dir, DIGESTS_FILE)?;
        if HEXLOWER.encode(&Sha256::digest(&text)) != summary.digests_sha256 {
            return Err(BackupError::DamagedList { file: dir.join(DIGESTS_FILE) });
        }
        let text = String::from_utf8_lossy(&text);
        let lines = text.lines().filter_map(|line| line.split_once("  "));
        let digests = lines.map(|(digest, path)| (path.into(), digest.to_owned())).collect();
        Ok(Backup { dir: dir.to_owned(), summary, digests, keys: keys.clone(), spare: None })
    }

    /// Reads all files, and compares them with their digests. The next backup into the same folder replaces damaged ones.
    pub fn check(&self, progress: ReportProgress<'_>) -> Result<(), BackupError> {
        self.check_presence()?;
        let (mut done, mut damaged) = (0, Vec::new());
        for name in self.digests.keys() {
            if !self.is_intact(name) {
                damaged.push(name.as_path());
            }
            done += self.dir.join(name).metadata().map_or(0, |file| file.len());
            progress(done, self.summary.bytes);
        }
        if damaged.is_empty() { Ok(()) } else { Err(self.damaged(&damaged)) }
    }

    /// Fails if a segment was encrypted with a key that has been retired since.
    pub fn check_segment_keys(&self) -> Result<(), BackupError> {
        let owner = Owner { cluster: None, node: None, keys: self.keys.clone() };
        // A restore does not read the histories that earlier restores have ended.
        let needed = self.digests.keys().filter(|name| !name.to_string_lossy().contains("/before-restore-"));
        for (name, segment) in needed.filter_map(|name| Some((name, segment_number_of(name)?))) {
            if let Err(error @ StorageError::Key { .. }) =
                SegmentFile::open_path(&OsDisk, &self.dir.join(name), segment, &owner)
            {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// The backup's copy of the node's data directory.
    #[must_use]
    pub fn data_directory(&self) -> PathBuf {
        self.dir.join(DATA)
    }

    fn snapshot_index(&self) -> Option<LogIndex> {
        self.digests.keys().find_map(|name| {
            let file = name.strip_prefix(Path::new(DATA).join(SNAPSHOT_FOLDER)).ok()?.to_str()?;
            file.strip_prefix("snapshot-")?.strip_suffix(".snap")?.parse().ok()
        })
    }

    /// Reads the backup's snapshot, if it has one.
    pub fn snapshot(&self) -> Result<Option<StoredSnapshot>, StorageError> {
        let options = SnapshotOptions {
            dir: self.data_directory().join(SNAPSHOT_FOLDER),
            cluster: self.summary.cluster,
            node: self.summary.node,
            keys: self.keys.clone(),
            reserve_bytes: 0,
        };
        let files = SnapshotFiles::untouched(Arc::new(OsDisk), Arc::new(OsEntropy), options);
        self.snapshot_index().map(|index| files.load(index)).transpose()
    }

    /// The keys that were in use at the time of the backup and that are newer than this keyring, by purpose and number.
    #[must_use]
    pub fn keys_missing_from(&self, keyring: &Keyring) -> Vec<(&'static str, u32)> {
        let missing = |list: KeyList| {
            let key = *self.summary.keys_in_use.get(list.as_str())?;
            // A missing key with a lower number was retired after the backup, and does not count.
            keyring.key_numbers(list).0.iter().all(|known| *known < key).then_some((list.as_str(), key))
        };
        KeyList::WRAPPING.into_iter().filter_map(missing).collect()
    }

    /// A file that cannot be read is damaged too.
    fn is_intact(&self, name: &Path) -> bool {
        files::digest_of(&self.dir.join(name)).is_ok_and(|(found, _)| self.digests.get(name) == Some(&found))
    }

    fn check_presence(&self) -> Result<(), BackupError> {
        for name in self.digests.keys() {
            let file = self.dir.join(name);
            match std::fs::File::open(&file) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    return Err(lacks(&self.dir, name));
                }
                opened => drop(opened.map_err(StorageError::io("opening", &file))?),
            }
        }
        Ok(())
    }

    /// Records damaged files for the next backup, and returns the error with advice.
    fn damaged(&self, names: &[&Path]) -> BackupError {
        store::note_damage(&self.dir, names);
        let file = self.dir.join(names.first().copied().unwrap_or(Path::new("")));
        BackupError::Damaged {
            file,
            others: names.len().saturating_sub(1),
            intact: self.sibling_without(names),
        }
    }
}

fn read_summary(
    dir: &Path,
    cluster: ClusterId,
    node: Option<NodeId>,
    keys: &SegmentKeys,
) -> Result<BackupSummary, BackupError> {
    let file = dir.join(SUMMARY_FILE);
    // Another cluster's HMAC cannot be verified, so compare the owner first.
    let text = read_part(dir, SUMMARY_FILE)?;
    let claimed = serde_json::Deserializer::from_slice(&text).into_iter::<BackupSummary>().next();
    let Some(Ok(claimed)) = claimed else { return Err(BackupError::DamagedList { file }) };
    let dir = dir.to_owned();
    if claimed.cluster != cluster {
        return Err(BackupError::OtherCluster { dir, found: claimed.cluster, expected: cluster });
    }
    if let Some(expected) = node.filter(|node| *node != claimed.node) {
        return Err(BackupError::OtherNode { dir, found: claimed.node, expected });
    }
    match json_file::read_sealed(&OsDisk, &file, &Owner { cluster: Some(cluster), node, keys: keys.clone() })
    {
        Ok(Some(summary)) => Ok(summary),
        Ok(None) | Err(StorageError::Corrupt(_)) => Err(BackupError::DamagedList { file }),
        Err(error) => Err(error.into()),
    }
}

fn read_part(dir: &Path, name: &str) -> Result<Vec<u8>, BackupError> {
    let file = dir.join(name);
    std::fs::read(&file).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => lacks(dir, name.as_ref()),
        _ => StorageError::io("reading", &file)(error).into(),
    })
}

fn lacks(dir: &Path, file: &Path) -> BackupError {
    BackupError::Incomplete { dir: dir.to_owned(), file: file.to_owned() }
}

fn folder_of_node(dir: &Path, node: NodeId) -> PathBuf {
    dir.join(format!("node-{node}"))
}

/// The folders of the node, by their names within a backup.
fn folders_of(config: &StorageConfig) -> Vec<(&'static str, PathBuf)> {
    let archive = config.retention.as_ref().map(|retention| (ARCHIVE, retention.archive_of(config.node)));
    [(DATA, config.data_directory.clone())].into_iter().chain(archive).collect()
}

/// The backups in the folder of one node, the newest first. Numbers give the order, since a clock may go back.
fn numbered_in(dir: &Path) -> Result<Vec<(u64, PathBuf)>, StorageError> {
    let numbered = |path: PathBuf| {
        let (number, _) =
            path.file_name()?.to_str()?.split_once('-').filter(|(number, _)| number.len() >= 6)?;
        Some((number.parse().ok()?, path))
    };
    let mut found: Vec<_> =
        files::entries_of(dir)?.into_iter().filter(|path| path.is_dir()).filter_map(numbered).collect();
    found.sort_unstable_by(|one, other| other.cmp(one));
    Ok(found)
}

//! Backups of one node: its data directory and its archive, copied while it runs.
//!
//! ```text
//!   DIR/node-1/000001-2026-12-25T030000Z/   a complete backup; it never changes
//!   DIR/node-1/000002-2026-12-26T030000Z/   the next one; unchanged files are hard links
//!       data/  archive/                     the files, encrypted as on the node
//!       SHA256SUMS                          as `sha256sum` prints it
//!       backup.json                         whose and when, and the digest of that list; sealed with the keyring
//!   DIR/node-1/unfinished/                  a backup that runs or was interrupted; the next one continues it
//! ```

mod files;
mod restore;
mod take;

pub use restore::{RESTORED_FILE, RESTORING_FILE, RestoreNote, RestoreOutcome, generation_at, restore};
pub use take::{NewBackup, take};

use super::disk::OsDisk;
use super::error::StorageError;
use super::json_file;
use super::segment_file::Owner;
use crate::config::NodeConfig;
use data_encoding::HEXLOWER;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::keys::SegmentKeys;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const SUMMARY_FILE: &str = "backup.json";
const DIGESTS_FILE: &str = "SHA256SUMS";
const UNFINISHED_FOLDER: &str = "unfinished";
const DATA: &str = "data";
const ARCHIVE: &str = "archive";

/// Is called with the bytes that are done, and with all bytes.
pub type ReportProgress<'a> = &'a mut dyn FnMut(u64, u64);

/// The SHA-256 of each file in hexadecimal, by its path within the backup.
type Digests = BTreeMap<PathBuf, String>;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{dir} holds no backup of node {node}")]
    NoBackup { dir: PathBuf, node: NodeId },
    #[error("the backup {dir} is incomplete: {why}. Use an earlier one, or copy it again")]
    Incomplete { dir: PathBuf, why: String },
    #[error(
        "{file} is damaged or cut off: it differs from what was backed up. Use an earlier backup, or copy it again"
    )]
    Damaged { file: PathBuf },
    #[error("the backup {dir} is of cluster {found}, and this node is of cluster {expected}")]
    OtherCluster { dir: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "the backup {dir} is of node {found}, and this is node {expected}; each node needs its own backup"
    )]
    OtherNode { dir: PathBuf, found: NodeId, expected: NodeId },
    #[error(
        "the data directory is not empty: {file} is there. Nothing was changed. Move the directory away and keep it"
    )]
    NotEmpty { file: PathBuf },
    #[error("{dir} holds no log; run this on the node's machine, after its first start")]
    NoLog { dir: PathBuf },
    #[error("{to} is inside {source_dir}, which is backed up; choose a folder on another disk")]
    InsideSource { to: PathBuf, source_dir: PathBuf },
    #[error("another backup is writing to {dir}")]
    Busy { dir: PathBuf },
    #[error("the node changed its files during each attempt to copy them; run it again, it continues")]
    KeepsChanging,
    #[error("the copy does not pass its check, so it is no backup: {0}")]
    FailedCheck(StorageError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// What `backup.json` says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub taken_at: Timestamp,
    /// The last entry that the copy knows to be committed. It may hold a few more.
    pub last_index: LogIndex,
    pub bytes: u64,
    digests_sha256: String,
}

/// A complete backup of this node.
pub struct Backup {
    pub dir: PathBuf,
    pub summary: BackupSummary,
    digests: Digests,
}

impl Backup {
    /// Opens the backup in `from`, or the newest one of this node below it. Only the list of files is checked.
    pub fn open(from: &Path, config: &NodeConfig, keys: &SegmentKeys) -> Result<Backup, BackupError> {
        let own = folder_of_node(from, config);
        let parent = if own.is_dir() { own } else { from.to_owned() };
        let dir = match newest_in(&parent)? {
            Some((_, newest)) => newest,
            None if parent.join(UNFINISHED_FOLDER).is_dir() => parent.join(UNFINISHED_FOLDER),
            None if [SUMMARY_FILE, DIGESTS_FILE, DATA].iter().any(|name| parent.join(name).exists()) => {
                parent
            }
            None => return Err(BackupError::NoBackup { dir: from.to_owned(), node: config.node }),
        };
        let summary = read_summary(&dir, config, keys)?;
        let file = dir.join(DIGESTS_FILE);
        let text = read_part(&dir, DIGESTS_FILE)?;
        if HEXLOWER.encode(&Sha256::digest(&text)) != summary.digests_sha256 {
            return Err(BackupError::Damaged { file });
        }
        let text = String::from_utf8_lossy(&text);
        let lines = text.lines().filter_map(|line| line.split_once("  "));
        let digests = lines.map(|(digest, path)| (path.into(), digest.to_owned())).collect();
        Ok(Backup { dir, summary, digests })
    }

    /// Reads all files, and compares them with their digests.
    pub fn check(&self, progress: ReportProgress<'_>) -> Result<(), BackupError> {
        self.check_presence()?;
        let mut done = 0;
        for (path, digest) in &self.digests {
            let file = self.dir.join(path);
            let (found, bytes) = files::digest_of(&file)?;
            if found != *digest {
                return Err(BackupError::Damaged { file });
            }
            done += bytes;
            progress(done, self.summary.bytes);
        }
        Ok(())
    }

    /// The backup's copy of the node's data directory.
    #[must_use]
    pub fn data_directory(&self) -> PathBuf {
        self.dir.join(DATA)
    }

    fn check_presence(&self) -> Result<(), BackupError> {
        match self.digests.keys().find(|path| !self.dir.join(path).is_file()) {
            Some(path) => Err(lacks(&self.dir, path)),
            None => Ok(()),
        }
    }
}

fn read_summary(dir: &Path, config: &NodeConfig, keys: &SegmentKeys) -> Result<BackupSummary, BackupError> {
    let file = dir.join(SUMMARY_FILE);
    // Another cluster's seal cannot be checked, so the owner is compared first.
    let text = read_part(dir, SUMMARY_FILE)?;
    let claimed = serde_json::Deserializer::from_slice(&text).into_iter::<BackupSummary>().next();
    let Some(Ok(claimed)) = claimed else { return Err(BackupError::Damaged { file }) };
    let dir = dir.to_owned();
    if claimed.cluster != config.cluster {
        return Err(BackupError::OtherCluster { dir, found: claimed.cluster, expected: config.cluster });
    }
    if claimed.node != config.node {
        return Err(BackupError::OtherNode { dir, found: claimed.node, expected: config.node });
    }
    match json_file::read_sealed(&OsDisk, &file, &owner(config, keys)) {
        Ok(Some(summary)) => Ok(summary),
        Ok(None) | Err(StorageError::Corrupt(_)) => Err(BackupError::Damaged { file }),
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
    let why = format!("it lacks {}, so the backup or a copy of it was cut off", file.display());
    BackupError::Incomplete { dir: dir.to_owned(), why }
}

fn owner(config: &NodeConfig, keys: &SegmentKeys) -> Owner {
    Owner { cluster: Some(config.cluster), node: Some(config.node), keys: keys.clone() }
}

fn folder_of_node(dir: &Path, config: &NodeConfig) -> PathBuf {
    dir.join(format!("node-{}", config.node))
}

/// The folders of the node, by their names within a backup.
fn sources(config: &NodeConfig) -> Vec<(&'static str, PathBuf)> {
    let archive = config.retention.as_ref().map(|retention| (ARCHIVE, retention.archive_of(config.node)));
    [(DATA, config.data_directory.clone())].into_iter().chain(archive).collect()
}

/// The backup with the highest number. Numbers give the order, since a clock may go back.
fn newest_in(dir: &Path) -> Result<Option<(u64, PathBuf)>, StorageError> {
    let numbered = |path: PathBuf| {
        let (number, _) =
            path.file_name()?.to_str()?.split_once('-').filter(|(number, _)| number.len() >= 6)?;
        Some((number.parse().ok()?, path))
    };
    Ok(files::entries_of(dir)?.into_iter().filter(|path| path.is_dir()).filter_map(numbered).max())
}

//! Why a backup or a restore fails, and what to do then.

use crate::storage::error::StorageError;
use events::ids::{ClusterId, LogIndex, NodeId};
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{dir} holds no backup")]
    NoBackup { dir: PathBuf },
    #[error(
        "{dir} holds no backup of node {node}. To use the backup of another node, restore every node with `--until latest`"
    )]
    NoBackupOfNode { dir: PathBuf, node: NodeId },
    #[error(
        "the backup {dir} is incomplete: it lacks {file}, so the backup or a copy of it was cut off. Copy it again, or name \
         another backup with --from"
    )]
    Incomplete { dir: PathBuf, file: PathBuf },
    #[error("{file} is damaged or cut off. Copy it again, or name another backup with --from")]
    DamagedList { file: PathBuf },
    #[error("{file} is damaged or cut off{}. {}", and_others(*others), damage_advice(intact.as_deref()))]
    Damaged {
        file: PathBuf,
        others: usize,
        /// The newest backup beside it that does not share the damage.
        intact: Option<PathBuf>,
    },
    #[error(
        "{file} differs from the archive's manifest, so no backup was made. Replace it with a copy from another backup, or move \
         it and all older segments to cold storage"
    )]
    DamagedArchive { file: PathBuf },
    #[error("{dir} is of cluster {found}, and this node is of cluster {expected}")]
    OtherCluster { dir: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "the backup {dir} is of node {found}, and this is node {expected}. To use the backup of another node, restore every \
         node with `--until latest`"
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
    #[error(
        "{path} belongs to another user. Run this backup once as root: it gives the folder to the node's user"
    )]
    ForeignFiles { path: PathBuf },
    #[error("the node changed its files during each attempt to copy them; run it again, it continues")]
    KeepsChanging,
    #[error("no backup was made, because the copy does not pass its check: {0}")]
    FailedCheck(StorageError),
    #[error(
        "the keyring is older than the data, so the latest changes would be lost; use its newest copy ({0})"
    )]
    OldKeyring(StorageError),
    #[error("{dir} holds no log segments; expected a data directory, an archive or a backup")]
    NoHistory { dir: PathBuf },
    #[error("the log does not reach index {wanted}: its last available entry is {last}")]
    BeyondEnd { wanted: LogIndex, last: LogIndex },
    #[error("the backup has no entry from that time or before it")]
    BeforeBeginning,
    #[error(
        "the state at entry {last} cannot be computed: the backup lacks the entries before {first}, and has no snapshot from \
         between the two. Choose a later point or an earlier backup, or copy the segments from cold storage into the folder \
         `archive` of the backup"
    )]
    NoSnapshot { first: LogIndex, last: LogIndex },
    #[error("entry {index} cannot be read any more; check the disk of the backup, and run the restore again")]
    Unreadable { index: LogIndex },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

fn and_others(count: usize) -> String {
    match count {
        0 => String::new(),
        1 => ", and so is 1 more file".to_owned(),
        count => format!(", and so are {count} more files"),
    }
}

fn damage_advice(intact: Option<&Path>) -> String {
    let otherwise = match intact {
        Some(dir) => {
            format!("Otherwise restore with `--from {}`, which does not share the damage", dir.display())
        }
        None => {
            "Otherwise use an off-site copy, or the backup of another node with `--until latest`".to_owned()
        }
    };
    format!(
        "If the node still has its data, run `muster cluster backup` again: it copies damaged files anew. {otherwise}"
    )
}

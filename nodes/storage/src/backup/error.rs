//! Backup and restore errors, with advice on how to recover.

use crate::error::StorageError;
use events::ids::{ClusterId, Generation, LogIndex, NodeId};
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{dir} contains no backup")]
    NoBackup { dir: PathBuf },
    #[error(
        "{dir} contains no backup of node {node}. To use the backup of another node, restore every node \
         with `--until latest`"
    )]
    NoBackupOfNode { dir: PathBuf, node: NodeId },
    #[error(
        "the backup {dir} is incomplete: {file} is missing, so the backup or a copy of it was interrupted. \
         Copy it again, or choose another backup with --from"
    )]
    Incomplete { dir: PathBuf, file: PathBuf },
    #[error("{file} is damaged or truncated. Copy it again, or choose another backup with --from")]
    DamagedList { file: PathBuf },
    #[error("{file} is damaged or truncated{}. {}", and_others(*others), damage_advice(intact.as_deref()))]
    Damaged {
        file: PathBuf,
        others: usize,
        /// The newest backup beside it that does not share the damage.
        intact: Option<PathBuf>,
    },
    #[error(
        "nothing was restored, because the backup {damaged} is damaged or incomplete, and the sound backup {sound} would \
         lose {lost}. Copy the damaged one again, or add a surviving data directory with --also. To accept the loss, \
         restore every node with `--from {sound}`"
    )]
    LosesEntries { damaged: PathBuf, sound: PathBuf, lost: String },
    #[error(
        "{file} differs from the archive's manifest, so no backup was made. Replace it with a copy from another backup, or move \
         it and all older segments to cold storage"
    )]
    DamagedArchive { file: PathBuf },
    #[error(
        "no backup was made, because the node's snapshot {file} is damaged in the part at offset {offset}. Check the disk. \
         A running node replaces that snapshot; then run the backup again"
    )]
    DamagedSnapshot { file: PathBuf, offset: u64 },
    #[error("{dir} belongs to cluster {found}, but this node belongs to cluster {expected}")]
    OtherCluster { dir: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "the backup {dir} belongs to node {found}, but this is node {expected}. To use the backup of \
         another node, restore every node with `--until latest`"
    )]
    OtherNode { dir: PathBuf, found: NodeId, expected: NodeId },
    #[error(
        "the data directory is not empty: it contains {file}. Nothing was changed. Move the directory \
         elsewhere and keep it, then run the restore again"
    )]
    NotEmpty { file: PathBuf },
    #[error("{dir} contains no log; run this on the node's machine, after its first start")]
    NoLog { dir: PathBuf },
    #[error("{to} is inside {source_dir}, which is being backed up; choose a directory on another disk")]
    InsideSource { to: PathBuf, source_dir: PathBuf },
    #[error("another backup is writing to {dir}")]
    Busy { dir: PathBuf },
    #[error("the upload of an earlier backup is still running")]
    UploadRunning,
    #[error(
        "{path} belongs to another user. Run this backup once as root, which makes the node's user the \
         owner of the directory"
    )]
    ForeignFiles { path: PathBuf },
    #[error(
        "the node changed its files during every attempt to copy them; run the backup again to resume it"
    )]
    KeepsChanging,
    #[error("no backup was made, because the copy failed verification: {0}")]
    FailedCheck(StorageError),
    #[error(
        "the keyring is older than the data, so the latest changes would be lost; use its newest copy ({0})"
    )]
    OldKeyring(StorageError),
    #[error("{dir} contains no log segments; expected a data directory, an archive or a backup")]
    NoHistory { dir: PathBuf },
    #[error("the log does not reach index {wanted}: its last available entry is {last}")]
    BeyondEnd { wanted: LogIndex, last: LogIndex },
    #[error("the backup has no entry at or before that time")]
    BeforeBeginning,
    #[error("{0} in this backup; choose a later point, or pass the directory of an earlier backup as --from")]
    Expired(events::log::horizon::Expired),
    #[error(
        "the state at entry {last} cannot be computed: the backup lacks the entries before {first}, and has \
         no snapshot between the two. Choose a later point or an earlier backup, or copy the segments from \
         cold storage into the backup's `archive` directory"
    )]
    NoSnapshot { first: LogIndex, last: LogIndex },
    #[error("entry {index} can no longer be read; check the backup's disk, and run the restore again")]
    Unreadable { index: LogIndex },
    #[error(
        "the backups belong to several histories, and none replaces all the others:{}\nChoose one with \
         `--generation N`, the same on every node. The changes in the others are not restored",
        lines(histories)
    )]
    SeveralHistories { histories: Vec<String> },
    #[error(
        "the only usable backups belong to a history that a later restore has replaced. Found:{}\nRestore a \
         complete backup of the later history; with `--until latest`, it can be of any node. To give up all \
         changes since that restore, pass `--generation N`",
        lines(histories)
    )]
    ReplacedHistory { histories: Vec<String> },
    #[error("there is no usable backup of generation {generation}. Found:{}", lines(histories))]
    NoSuchGeneration { generation: Generation, histories: Vec<String> },
    #[error(
        "two backups of one generation have different entries, so a copy of the cluster ran without a \
         restore:{}\nChoose one with --from",
        lines(histories)
    )]
    DivergedLogs { histories: Vec<String> },
    #[error(
        "{one} and {other} continue the backup with different histories, and neither replaces the other. Move \
         the one that you do not want, or omit its --also"
    )]
    RivalSources { one: PathBuf, other: PathBuf },
    #[error("{dir} comes from a rehearsal, and cannot be used for a recovery")]
    Rehearsal { dir: PathBuf },
    #[error(
        "no backup was made, because this node is fenced: generation {by} has replaced its history. Disable \
         its backup timer (docs/reference/restore.md)"
    )]
    Fenced { by: Generation },
    #[error("no backup was made, because the restored cluster is still waiting; run `muster status`")]
    RestoreWaits,
    #[error(transparent)]
    Storage(#[from] StorageError),
}

fn lines(items: &[String]) -> String {
    items.iter().map(|item| format!("\n  {item}")).collect()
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
            format!("Otherwise restore with `--from {}`, which is not affected by the damage", dir.display())
        }
        None => {
            "Otherwise use an off-site copy, or the backup of another node with `--until latest`".to_owned()
        }
    };
    format!(
        "If the node still has its data, run `muster backup create` again to replace the damaged files. {otherwise}"
    )
}

//! Storage errors. Their messages give the file, the offset and the remedy.

use events::ids::{ClusterId, NodeId};
use events::log::frame::{FrameDamage, FrameRefusal, RecordTooLarge};
use events::log::hard_state::HardStateError;
use events::log::record::RecordError;
use events::log::segment::{HeaderError, HeaderKeyError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How [`StorageError::Io`] describes calls of fsync.
const SYNCING: &str = "syncing";

/// A storage error.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("{doing} {path}: {source}")]
    Io {
        doing: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("writing {path} at offset {offset}: {source}")]
    Write {
        path: PathBuf,
        /// In bytes from the start of the file.
        offset: u64,
        #[source]
        source: io::Error,
    },
    #[error(
        "{path} was deleted or replaced while the node was writing to it. Find the cause, then start the \
         node: it repairs its log from the other members. If a majority lost their files, see \
         docs/operate/recovery.md"
    )]
    Deleted { path: PathBuf },
    #[error(
        "{archive} is not this node's archive: {why}. Mount the archive's disk. If the archive is lost, or you have replaced \
         it, run `muster backup adopt-archive`"
    )]
    UnknownArchive { archive: PathBuf, why: String },
    #[error(
        "the archive {archive} lacks {file}, which the node has removed from its log. Copy the missing files from a backup or \
         from cold storage. If they are lost, run `muster backup adopt-archive`"
    )]
    IncompleteArchive { archive: PathBuf, file: PathBuf },
    #[error("{dir} is in use by another process; stop that node first")]
    InUse { dir: PathBuf },
    #[error(
        "{path} belongs to cluster {found}, but this node belongs to cluster {expected}; start it with its \
         own data directory, or with the keyring of {found}"
    )]
    OtherCluster { path: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "{path} belongs to node {found}, but this is node {expected}; start it with its own data directory: \
         two nodes must never share one"
    )]
    OtherNode { path: PathBuf, found: NodeId, expected: NodeId },
    #[error("{path} cannot be decrypted: {source}; start the node with the keyring that it was written with")]
    Key {
        path: PathBuf,
        #[source]
        source: HeaderKeyError,
    },
    #[error(
        "{dir} has {free} bytes free, but {needed} are needed, including the reserve for the log; free up \
         space, or move the data directory to a larger disk. The node retries automatically"
    )]
    NoRoom { dir: PathBuf, free: u64, needed: u64 },
    #[error("{0}")]
    Corrupt(#[from] Corruption),
    #[error("the log rejected a record: {0}")]
    Refused(#[from] HardStateError),
    #[error(transparent)]
    TooLarge(#[from] RecordTooLarge),
    #[error("entry {index} in the log (term {held}) differs from the purged entry (term {purged})")]
    PurgeConflict { index: u64, held: u64, purged: u64 },
    #[error(
        "the newest complete snapshot in {dir} is at {found}, but the log is purged through {floor}, so \
         Raft cannot read the entries in between. Nothing was changed. Restore the newest snapshot from a \
         copy of this node's data directory. Otherwise this node is permanently lost, and the others \
         continue without it (docs/operate/nodes.md)"
    )]
    SnapshotBelowFloor { dir: PathBuf, found: u64, floor: u64 },
    #[error(
        "there is no log and no bootstrap file {path}: either node {node} has run before and its data is \
         gone, or `muster cluster init` did not create this directory. A wiped node must not vote again \
         under its old id. Check that its disk is mounted and that `data_directory` points to it. Otherwise \
         this node is permanently lost: replace it with `muster cluster extend`, `muster member add` and \
         `muster member remove {node}` (docs/operate/nodes.md). If a majority is lost, or this node was created \
         by `muster backup replace`, restore it first (docs/operate/recovery.md)"
    )]
    NoBootstrapFile { path: PathBuf, node: NodeId },
    #[error(
        "the bootstrap file {path} does not belong to the log in the same directory: a bootstrap file can \
         only start an empty log. To keep using the log, remove the bootstrap file; a node id cannot be \
         bootstrapped twice"
    )]
    OtherBootstrapFile { path: PathBuf },
    #[error(
        "the bootstrap file {path} is malformed: {why}. Copy it again from where `muster cluster init` wrote it"
    )]
    BootstrapMalformed { path: PathBuf, why: String },
    #[error(
        "the log needs repair, because {file} is damaged at offset {offset} (recorded in {path}). Start the \
         node while its peers are reachable, and it repairs the log automatically; nothing else can open \
         the log until then"
    )]
    NeedsRepair { path: PathBuf, file: String, offset: u64 },
    #[error(
        "the archive's manifest {path} is malformed at offset {offset}: {why}. Restore it from a copy; the \
         archived segments can be read without it"
    )]
    ManifestMalformed { path: PathBuf, offset: u64, why: String },
    #[error(
        "the archive {archive} is mixed: {next} does not continue the previous segment. They belong to two \
         histories, from before and after a restore (see docs/troubles.md)"
    )]
    MixedArchive { archive: PathBuf, next: PathBuf },
    #[error("rejected entry {index}, which a peer sent to repair this log: {why}")]
    PeersEntry { index: u64, why: &'static str },
    #[error(transparent)]
    Poisoned(#[from] PoisonError),
    #[error("the log is closed")]
    Closed,
}

/// Durable data that differs from what was written.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{path} is corrupt at offset {offset}: {what}. Nothing was changed. {}", self.advice())]
pub struct Corruption {
    pub path: PathBuf,
    /// In bytes from the start of the file.
    pub offset: u64,
    pub what: CorruptionKind,
}

impl Corruption {
    fn advice(&self) -> &'static str {
        if self.path.parent().is_some_and(|folder| folder.ends_with(crate::LOG_FOLDER)) {
            "Keep the file: an older copy of it may lack acknowledged writes. To repair a node's log, start all \
             other nodes, and restart this one. If that fails, replace the node (docs/operate/nodes.md). Without \
             other nodes, restore a backup, and pass the damaged directory in --also to keep its later writes \
             (docs/troubles.md#peers-cannot-repair-the-damage)"
        } else {
            "Keep the damaged file. If it is a node's snapshot, restart the node, which tries to rebuild it. Otherwise \
             restore it from a copy, or replace the node (docs/operate/nodes.md)"
        }
    }

    /// Whether entries from peers can repair it. Data from a newer version is not damage, and must not be overwritten.
    #[must_use]
    pub fn is_repairable(&self) -> bool {
        let is_newer = matches!(
            &self.what,
            CorruptionKind::Header(HeaderError::UnknownVersion(_))
                | CorruptionKind::Refusal(FrameRefusal::Record(
                    RecordError::UnknownKind(_) | RecordError::UnknownSchema { .. }
                ))
        );
        super::segment_file::segment_number_of(&self.path).is_some() && !is_newer
    }
}

/// The kind of corruption.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CorruptionKind {
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error(transparent)]
    Frame(#[from] FrameDamage),
    #[error(transparent)]
    Refusal(#[from] FrameRefusal),
    #[error("{0}")]
    HardState(#[from] HardStateError),
    #[error("the file is missing")]
    Missing,
    #[error("the disk cannot read this offset")]
    Unreadable,
    #[error("the file has {found} bytes, but the log says that it had {expected}")]
    Length { expected: u64, found: u64 },
    #[error("it belongs to generation {found}, but the log started a segment of generation {expected} there")]
    Generation { expected: u64, found: u64 },
    #[error("it does not match the copy that the manifest lists")]
    NotTheCopy,
    #[error("it contains history through {found:?}, but the manifest says {said:?}")]
    NotAsTheManifest { said: Option<u64>, found: Option<u64> },
    #[error("its contents were modified or truncated")]
    Note,
    #[error("its header names segment {found}")]
    Misplaced { found: u64 },
    #[error("it was created from a different bootstrap file than the segments before it")]
    OtherBootstrap,
    #[error("the header contradicts the entries before it")]
    Standpoint,
    #[error("expected entry {expected}, found another record")]
    NotTheEntry { expected: u64 },
    #[error("a part of the snapshot was modified or truncated")]
    SnapshotPart,
    #[error("its entries contradict a signed checkpoint")]
    Disbelieved,
}

/// The log accepts no more operations, and the process must exit.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PoisonError {
    /// A write or an fsync failed. It is unknown what reached the disk; the next open finds out. Nothing is retried,
    /// since after a failed fsync the kernel forgets which pages were not written.
    #[error("storage failed and accepts no more writes: {0}")]
    Failed(Arc<str>),
    /// The data on disk differs from what was written. The next open reads that location and repairs it from peers.
    #[error("the log is damaged, and will be repaired from the peers at the next startup: {0}")]
    Condemned(Arc<str>),
}

impl StorageError {
    /// Whether a write may not have reached the disk. Then the log must not be opened again by this process, since
    /// the kernel's cache may differ from the disk after a failed fsync.
    #[must_use]
    pub fn is_failed_write(&self) -> bool {
        match self {
            StorageError::Write { .. } => true,
            // A file that cannot be opened was not written: the mount is missing, or belongs to another user.
            StorageError::Io { doing, source, .. } => {
                *doing == SYNCING
                    && !matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
            }
            StorageError::Poisoned(poisoned) => matches!(poisoned, PoisonError::Failed(_)),
            _ => false,
        }
    }

    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StorageError {
        move |source| StorageError::Io { doing, path: path.to_owned(), source }
    }

    pub(crate) fn write(path: &Path, offset: u64) -> impl FnOnce(io::Error) -> StorageError {
        move |source| StorageError::Write { path: path.to_owned(), offset, source }
    }

    /// Whether the cause is a full disk.
    pub(crate) fn is_for_lack_of_room(&self) -> bool {
        match self {
            StorageError::NoRoom { .. } => true,
            StorageError::Io { source, .. } | StorageError::Write { source, .. } => {
                matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            _ => false,
        }
    }

    pub(crate) fn corrupt(path: &Path, offset: u64, what: impl Into<CorruptionKind>) -> StorageError {
        StorageError::Corrupt(Corruption { path: path.to_owned(), offset, what: what.into() })
    }
}

impl From<StorageError> for io::Error {
    fn from(error: StorageError) -> Self {
        let kind = match &error {
            StorageError::Io { source, .. } | StorageError::Write { source, .. } => source.kind(),
            StorageError::Corrupt(_)
            | StorageError::SnapshotBelowFloor { .. }
            | StorageError::NoBootstrapFile { .. }
            | StorageError::OtherBootstrapFile { .. }
            | StorageError::BootstrapMalformed { .. }
            | StorageError::NeedsRepair { .. }
            | StorageError::ManifestMalformed { .. }
            | StorageError::MixedArchive { .. }
            | StorageError::UnknownArchive { .. }
            | StorageError::IncompleteArchive { .. }
            | StorageError::PeersEntry { .. } => io::ErrorKind::InvalidData,
            StorageError::Refused(_) | StorageError::TooLarge(_) | StorageError::PurgeConflict { .. } => {
                io::ErrorKind::InvalidInput
            }
            StorageError::Deleted { .. } => io::ErrorKind::NotFound,
            StorageError::InUse { .. } => io::ErrorKind::ResourceBusy,
            StorageError::NoRoom { .. } => io::ErrorKind::StorageFull,
            StorageError::OtherCluster { .. }
            | StorageError::OtherNode { .. }
            | StorageError::Key { .. }
            | StorageError::Poisoned(_)
            | StorageError::Closed => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

impl From<PoisonError> for io::Error {
    fn from(poisoned: PoisonError) -> Self {
        StorageError::Poisoned(poisoned).into()
    }
}

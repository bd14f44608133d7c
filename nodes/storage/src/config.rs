//! The settings of a node that concern its storage.

use events::ids::{ClusterId, NodeId};
use std::path::PathBuf;

#[derive(Debug, Clone)]
pub struct StorageConfig {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub data_directory: PathBuf,
    /// None: the whole log stays on the node.
    pub retention: Option<RetentionConfig>,
    /// The disk space that archiving leaves free.
    pub disk_reserve_bytes: u64,
    /// The number of entries that Raft keeps below its snapshot.
    pub keep_entries: u64,
}

/// Where history is archived, and how much of it stays on the node. Without a limit everything stays, and the archive is a
/// copy of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionConfig {
    /// Each node writes to its own subdirectory.
    pub archive_directory: PathBuf,
    /// A segment whose last entry is older than this is removed once it is archived, in milliseconds.
    pub age_millis_max: Option<u64>,
    /// The oldest archived segments are removed while the log is larger than this, in bytes.
    pub bytes_max: Option<u64>,
    /// Whether the oldest archived segments are also removed before the disk is full.
    pub make_room: bool,
    /// How often limits and archive are checked, in seconds.
    pub check_seconds: u64,
}

impl RetentionConfig {
    /// The directory of one node's archived segments and their manifest.
    #[must_use]
    pub fn archive_of(&self, node: NodeId) -> PathBuf {
        self.archive_directory.join(format!("node-{node}"))
    }
}

//! An index of the upper hashes of the log's Merkle tree, so that a proof reads only a few megabytes for a log of any
//! size.
//!
//! ```text
//!   entries ─▶ chunk.rs: at most 2 MiB of one segment, as a few dozen hashes ─▶ folder.rs: 256 chunks per file
//!   writer.rs     rebuilds files that are missing, damaged or from another history; copies them to the archive
//!   log_tree.rs   finds any subtree's root, from a chunk's hashes or entries; computes what the files lack
//! ```
//!
//! The files are derived data. They cover only committed entries, so Raft's truncations do not affect them. The newest
//! chunk is compared with the log before they are used, and each proof is checked against its signed root.

mod chunk;
mod folder;
mod log_tree;
mod writer;

pub use log_tree::{LogTree, TreeError};
pub use writer::IndexWriter;

use super::disk::Disk;
use super::log_reader::EntryLocation;
use super::view::LogEntry;
use events::ids::{ClusterId, LogIndex};
use events::keyring::Keyring;
use events::log::checkpoint_keys::CheckpointKeys;
use events::log::keys::{SegmentKeys, SegmentKeysError};
use folder::IndexFolder;
use platform::shared_keyring::SharedKeyring;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

/// The index's folder within a data directory, and within a node's archive.
pub const TREE_FOLDER: &str = "tree";

/// Where the index of one history lies, and its keys. Everything here blocks on disk I/O.
#[derive(Clone)]
pub struct TreeIndex {
    pub disk: Arc<dyn Disk>,
    /// Data directories and archives. Any of them may be missing.
    pub dirs: Vec<PathBuf>,
    pub cluster: ClusterId,
    pub keys: SegmentKeys,
    /// Provides the checkpoint keys.
    pub keyring: SharedKeyring,
}

/// Receives an entry, and its location if it was read from a file. Returns true once it needs no more entries.
pub type EntrySink<'a> = &'a mut dyn FnMut(&LogEntry, Option<EntryLocation>) -> bool;

/// Committed history.
pub trait HistorySource {
    type Error;

    /// Passes entries to `take`, from the start of `span`, until `take` needs no more or history ends. `take` needs no
    /// more at the end of `span`. `hint` is the location of the first entry, or of an earlier one.
    fn read_span(
        &mut self,
        span: RangeInclusive<LogIndex>,
        hint: Option<EntryLocation>,
        take: EntrySink<'_>,
    ) -> Result<(), Self::Error>;
}

impl TreeIndex {
    pub fn new(disk: Arc<dyn Disk>, dirs: Vec<PathBuf>, keyring: &Keyring) -> Result<Self, SegmentKeysError> {
        let cluster = keyring.cluster;
        Ok(TreeIndex {
            disk,
            dirs,
            cluster,
            keys: keyring.segment_keys()?,
            keyring: SharedKeyring::new(keyring.clone()),
        })
    }

    #[must_use]
    pub fn checkpoint_keys(&self) -> CheckpointKeys {
        CheckpointKeys::of(&self.keyring.current())
    }

    fn horizon(&self) -> Option<events::log::horizon::Horizon> {
        crate::horizon::horizon_of(&*self.disk, &self.dirs)
    }

    fn folders(&self) -> impl Iterator<Item = IndexFolder<'_>> {
        self.dirs.iter().map(|dir| IndexFolder { index: self, dir: dir.join(TREE_FOLDER) })
    }
}

//! A snapshot that is being received. Its pieces are written to disk, and it is read from there once it is complete.
//!
//! ```text
//!   incoming-<index>-<transfer>.part   header and parts of a snapshot file (events::log::snapshot), parts in order
//! ```
//!
//! The file survives a lost connection and a restart, and the transfer continues after the last piece. It is not
//! synced: its seals are checked before it is used, and pieces that a power cut damaged are fetched again. It is
//! removed once a snapshot with the same or a higher index is stored, or another transfer begins.

use super::disk::Disk;
use super::error::{CorruptionKind, StorageError};
use super::files::{remove_if_there, rename_durably};
use super::snapshot_file::SnapshotFiles;
use super::snapshot_on_disk::SnapshotOnDisk;
use events::ids::LogIndex;
use events::log::snapshot::{PART_BYTES, PART_OVERHEAD_BYTES, SNAPSHOT_HEADER_BYTES};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size of every chunk except the last, in bytes.
pub const PIECE_BYTES: usize = PART_BYTES;

/// Identifies a snapshot that is being received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferName {
    /// The sender's identifier of the file.
    pub id: u64,
    /// The last log index that the state contains.
    pub index: LogIndex,
    /// The size of the state, in bytes.
    pub total: u64,
}

/// The chunks stored so far. All methods block on disk I/O.
pub struct Spill {
    disk: Arc<dyn Disk>,
    snapshot: SnapshotOnDisk,
    kept: u64,
}

impl SnapshotFiles {
    /// Opens a file for the pieces of `name`, with those that were received already. There is only one at a time: an
    /// earlier one must be dropped first, and files of other transfers are removed.
    pub fn spill(&self, name: TransferName) -> Result<Spill, StorageError> {
        let (disk, options) = (&self.disk, &self.options);
        let path = options.dir.join(file_name(name));
        let names = disk.list(&options.dir).map_err(StorageError::io("listing", &options.dir))?;
        for other in names.iter().filter(|other| index_of(other).is_some()) {
            let other = options.dir.join(other);
            if other != path {
                remove_if_there(&**disk, &other)?;
            }
        }
        let adopted = self.adopt(name, &path).unwrap_or_else(|error| {
            tracing::warn!(%error, "the previously received snapshot chunks are unusable; fetching them again");
            None
        });
        // Space is needed for the missing chunks, and for a second copy of the whole snapshot when it is stored.
        let missing = name.total - adopted.as_ref().map_or(0, |adopted| adopted.kept);
        self.check_room(name.total.saturating_add(missing))?;
        match adopted {
            Some(adopted) => Ok(adopted),
            None => self.fresh(name, path),
        }
    }

    fn fresh(&self, name: TransferName, path: PathBuf) -> Result<Spill, StorageError> {
        let snapshot = self.create(path, name.index, 0, name.total)?;
        Ok(Spill { disk: Arc::clone(&self.disk), snapshot, kept: 0 })
    }

    /// The intact pieces of `name` that an earlier process received.
    fn adopt(&self, name: TransferName, path: &Path) -> Result<Option<Spill>, StorageError> {
        let file = match self.disk.open_write(path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StorageError::io("opening", path)(error)),
        };
        let (header, cipher) = self.open_header(&*file, path, name.index)?;
        if (header.meta_length, header.state_length) != (0, name.total) {
            return Ok(None);
        }
        let snapshot = SnapshotOnDisk { path: path.to_owned(), file, header, cipher, shelf: None };
        let left = Spill { disk: Arc::clone(&self.disk), snapshot, kept: 0 };
        let (intact, is_torn) = left.intact()?;
        tracing::info!(file = %path.display(), bytes = intact, is_torn, "resuming an interrupted snapshot download");
        if is_torn {
            self.copied(name, &left, intact).map(Some)
        } else {
            Ok(Some(Spill { kept: intact, ..left }))
        }
    }

    /// Copies the intact parts of `torn` to a new file, since no part may be sealed twice under the same key.
    fn copied(&self, name: TransferName, torn: &Spill, intact: u64) -> Result<Spill, StorageError> {
        let temporary = torn.snapshot.path.with_extension("tmp");
        let mut copy = self.fresh(name, temporary.clone())?;
        while copy.kept < intact {
            let piece = torn.snapshot.read_part(copy.kept / PIECE_BYTES as u64)?;
            copy.add(&piece)?;
        }
        rename_durably(&*self.disk, &temporary, &torn.snapshot.path)?;
        copy.snapshot.path.clone_from(&torn.snapshot.path);
        Ok(copy)
    }
}

impl Spill {
    /// Bytes kept so far.
    #[must_use]
    pub fn kept(&self) -> u64 {
        self.kept
    }

    /// Whether nothing is missing.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.kept == self.snapshot.total()
    }

    /// Whether a piece of `length` bytes at `offset` is the next one.
    #[must_use]
    pub fn follows(&self, offset: u64, length: usize) -> bool {
        let left = self.snapshot.total() - self.kept;
        offset == self.kept && length as u64 == left.min(PIECE_BYTES as u64)
    }

    /// Stores the next chunk, for which [`Spill::follows`] must be true.
    pub fn add(&mut self, piece: &[u8]) -> Result<(), StorageError> {
        self.snapshot.write_part(self.kept / PIECE_BYTES as u64, piece.to_vec())?;
        self.kept += piece.len() as u64;
        Ok(())
    }

    /// Returns the complete snapshot, to be read from its file. It is checked completely first, since Raft cannot
    /// continue if it turns out to be damaged later. A damaged one is removed and fetched again.
    pub fn finish(self) -> Result<SnapshotOnDisk, StorageError> {
        if !self.is_whole() {
            return Err(StorageError::corrupt(&self.snapshot.path, self.kept, CorruptionKind::SnapshotPart));
        }
        let Spill { disk, snapshot, .. } = self;
        if let Err(error) = snapshot.check() {
            remove_if_there(&*disk, &snapshot.path)?;
            return Err(error);
        }
        Ok(snapshot)
    }

    /// Removes the file, since its pieces will not be used.
    pub fn discard(self) {
        if let Err(error) = self.disk.remove(&self.snapshot.path) {
            tracing::warn!(file = %self.snapshot.path.display(), %error, "cannot remove a received snapshot");
        }
    }

    /// The number of intact bytes, and whether the file contains more.
    fn intact(&self) -> Result<(u64, bool), StorageError> {
        let length = self
            .snapshot
            .file
            .length()
            .map_err(StorageError::io("reading the length of", &self.snapshot.path))?;
        let mut intact = 0;
        while intact < self.snapshot.total()
            && let Ok(part) = self.snapshot.read_part(intact / PIECE_BYTES as u64)
        {
            intact += part.len() as u64;
        }
        let parts = intact.div_ceil(PIECE_BYTES as u64);
        let end = SNAPSHOT_HEADER_BYTES as u64 + intact + parts * PART_OVERHEAD_BYTES as u64;
        Ok((intact, length != end))
    }
}

fn file_name(name: TransferName) -> String {
    format!("incoming-{:020}-{:016x}.part", name.index, name.id)
}

/// The index of the snapshot that a file with this name contains in part; `None` for any other file.
pub(crate) fn index_of(name: &str) -> Option<LogIndex> {
    let (index, _) = name.strip_prefix("incoming-")?.strip_suffix(".part")?.split_once('-')?;
    index.parse().ok()
}

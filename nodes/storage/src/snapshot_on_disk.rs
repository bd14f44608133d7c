//! A snapshot that is read from its file a piece at a time: to send it without holding it in memory.
//!
//! If a node's own snapshot is found damaged, it is renamed at once. Otherwise it would be sent again, and each
//! transfer would fail at the same place.

use super::disk::{Disk, DiskFile};
use super::error::{Corruption, CorruptionKind, StorageError};
use super::snapshot_cores::on_all_cores;
use super::unreadable::read_whole;
use events::ids::LogIndex;
use events::log::snapshot::{
    PART_BYTES, PART_OVERHEAD_BYTES, SNAPSHOT_HEADER_BYTES, SealedSnapshotHeader, SnapshotCipher,
    SnapshotHeader,
};
use projector::Work;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An open snapshot with a valid header; its parts are checked when they are read. It stays readable if the file is
/// removed meanwhile.
pub struct SnapshotOnDisk {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) header: SnapshotHeader,
    pub(crate) cipher: SnapshotCipher,
    /// For one of the node's own snapshots: the disk on which it can be renamed.
    pub(crate) shelf: Option<Arc<dyn Disk>>,
}

impl SnapshotOnDisk {
    /// The last log index that the state contains.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.header.index
    }

    /// The size of the state, in bytes.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.header.state_length
    }

    /// Identifies this file. Another snapshot, even of the same state, has another salt.
    #[must_use]
    pub fn name(&self) -> u64 {
        let SnapshotHeader { node, index, salt, .. } = &self.header;
        let digest = Sha256::new()
            .chain_update(salt)
            .chain_update(node.to_le_bytes())
            .chain_update(index.to_le_bytes())
            .finalize();
        digest.first_chunk().map_or(0, |first| u64::from_le_bytes(*first))
    }

    /// The metadata before the state.
    pub fn meta(&self) -> Result<Vec<u8>, StorageError> {
        self.content(0, self.header.meta_length)
    }

    /// Up to `length` bytes of the state from `offset` on; fewer only at its end. Blocks on disk I/O.
    pub fn piece(&self, offset: u64, length: usize) -> Result<Vec<u8>, StorageError> {
        let start = self.header.meta_length + offset.min(self.total());
        let end = (start + length as u64).min(self.length());
        self.content(start, end)
    }

    /// Reads all parts; an error names the first damaged one.
    pub fn check(&self) -> Result<(), StorageError> {
        self.check_while(|| true).map(drop)
    }

    /// Like [`SnapshotOnDisk::check`]. `goes_on` is called after each part and may block; false if it returned false.
    pub(crate) fn check_while(&self, mut goes_on: impl FnMut() -> bool) -> Result<bool, StorageError> {
        for number in 0..self.length().div_ceil(PART_BYTES as u64) {
            self.part(number)?;
            if !goes_on() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The combined size of the metadata and the state, in bytes.
    fn length(&self) -> u64 {
        self.header.meta_length + self.header.state_length
    }

    fn content(&self, start: u64, end: u64) -> Result<Vec<u8>, StorageError> {
        let part_bytes = PART_BYTES as u64;
        let mut content = Vec::with_capacity((end - start) as usize);
        for number in start / part_bytes..end.div_ceil(part_bytes) {
            let part = self.part(number)?;
            let begins = number * part_bytes;
            let within = |at: u64| (at.clamp(begins, begins + part.len() as u64) - begins) as usize;
            content.extend_from_slice(&part[within(start)..within(end)]);
        }
        Ok(content)
    }

    fn part(&self, number: u64) -> Result<Vec<u8>, StorageError> {
        self.read_part(number).inspect_err(|error| {
            if let (StorageError::Corrupt(damage), Some(disk)) = (error, &self.shelf)
                && self.has_its_name(&**disk)
            {
                set_aside(&**disk, &self.path, damage);
            }
        })
    }

    /// Whether the file's name still belongs to this snapshot, since a new one of the same state may have replaced
    /// it.
    fn has_its_name(&self, disk: &dyn Disk) -> bool {
        let Ok(file) = disk.open_read(&self.path) else { return false };
        let Ok(bytes) = read_whole(&*file, &self.path, 0, SNAPSHOT_HEADER_BYTES) else { return false };
        SealedSnapshotHeader::parse(&bytes).is_ok_and(|sealed| sealed.claims().salt == self.header.salt)
    }

    pub(crate) fn read_part(&self, number: u64) -> Result<Vec<u8>, StorageError> {
        let left = self.length() - number * PART_BYTES as u64;
        let offset = part_offset(number);
        let length = left.min(PART_BYTES as u64) as usize + PART_OVERHEAD_BYTES;
        let mut part = read_whole(&*self.file, &self.path, offset, length)?;
        self.cipher
            .open_part(number, &mut part)
            .map_err(|_| StorageError::corrupt(&self.path, offset, CorruptionKind::SnapshotPart))?;
        Ok(part)
    }

    /// Seals and writes a part.
    pub(crate) fn write_part(&self, number: u64, mut part: Vec<u8>) -> Result<(), StorageError> {
        self.cipher.seal_part(number, &mut part);
        let offset = part_offset(number);
        self.file.write_at(offset, &part).map_err(StorageError::write(&self.path, offset))
    }

    /// Reads the whole state, using all cores.
    pub(crate) fn state(&self) -> Result<Vec<u8>, StorageError> {
        let mut state = vec![0; self.total() as usize];
        // The state begins within a part, after the metadata.
        let (first, skipped) =
            (self.header.meta_length / PART_BYTES as u64, self.header.meta_length as usize % PART_BYTES);
        let head_bytes = state.len().min(PART_BYTES - skipped);
        let (head, rest) = state.split_at_mut(head_bytes);
        let head = (!head.is_empty()).then_some(head);
        let pieces = Vec::from_iter(head.into_iter().chain(rest.chunks_mut(PART_BYTES)));
        let mut results: Vec<_> = pieces.iter().map(|_| Ok(())).collect();
        let works =
            pieces.into_iter().zip(&mut results).zip(first..).map(|((piece, result), number)| -> Work<'_> {
                let copy = move |part: Vec<u8>| piece.copy_from_slice(&part[part.len() - piece.len()..]);
                Box::new(move || *result = self.read_part(number).map(copy))
            });
        on_all_cores(works.collect());
        results.into_iter().collect::<Result<(), _>>()?;
        Ok(state)
    }
}

fn part_offset(number: u64) -> u64 {
    SNAPSHOT_HEADER_BYTES as u64 + number * (PART_BYTES + PART_OVERHEAD_BYTES) as u64
}

/// The file name suffix of a damaged snapshot.
pub(crate) const DAMAGED: &str = "snap.damaged";

/// Renames a damaged snapshot, so that Raft neither installs nor sends it.
pub(crate) fn set_aside(disk: &dyn Disk, path: &Path, damage: &Corruption) {
    let aside = path.with_extension(DAMAGED);
    let Corruption { offset, what, .. } = damage;
    tracing::error!(offset, %what, aside = %aside.display(), "quarantined a damaged snapshot; check the disk");
    if let Err(error) = disk.rename(path, &aside) {
        tracing::error!(%error, file = %path.display(), "cannot rename a damaged snapshot");
    }
}

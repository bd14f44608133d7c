//! Repairs a damaged history segment in place while the node runs. Raft does not need the segment, so nothing waits for
//! the repair, and later segments are not rewritten.
//!
//! ```text
//!   damaged file ───────────▶ intact parts and holes ─┬─▶ fill the holes with entries from peers
//!   no file, or no header ──▶ one hole ───────────────┘     │
//!        ┌──────────────────────────────────────────────────┘
//!        └─▶ write a file of the same length, next to the log, that ends where the next segment begins
//!              └─▶ verify the history with it in place (node/segment_repairer.rs) ─▶ rename it over the damaged one
//! ```
//!
//! The new file has its own key, so that no key encrypts two different contents. It is installed only if its final
//! state and length match the next segment's header. If its own header is lost, its initial state comes from the
//! previous segment or the record of retired segments. The records other than entries are derived from these states
//! (pieces.rs). Two adjacent segments without headers, or a hole with unknown records, cannot be repaired here: restore
//! the file from a copy (the archive's copy is identical).

mod overlay_disk;
mod pieces;

use super::disk::Disk;
use super::error::StorageError;
use super::files::{open_if_there, remove_if_there, rename_durably, write_file};
use super::node_history::NodeHistory;
use super::recover::recover_before;
use super::repair::keep_damaged;
use super::segment_file::{Owner, SegmentFile, segment_path};
use super::unreadable::read_readable;
use super::view::LogEntry;
use events::ids::LogIndex;
use events::log::frame::FramePosition;
use events::log::hard_state::HardState;
use events::log::keys::{SALT_BYTES, SegmentKeys};
use events::log::segment::{SegmentHeader, SegmentIdentity};
use overlay_disk::OverlayDisk;
use pieces::{Hole, Piece};
use platform::entropy::Entropy;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A repair in progress. Dropping it changes nothing.
pub struct SegmentRepair {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    keys: SegmentKeys,
    header: SegmentHeader,
    /// The log's state at the segment's end, and the segment's length, both from the next segment's header.
    end: (HardState, u64),
    pieces: Vec<Piece>,
    /// None if the file is missing.
    damaged: Option<Vec<u8>>,
}

/// A repaired segment that is stored next to the log, and not installed yet.
pub struct RepairedSegment {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    temporary: PathBuf,
    damaged: Option<Vec<u8>>,
}

/// The condition of a segment's file.
enum SegmentCondition {
    Headed(Box<(SegmentFile, SegmentHeader)>),
    Headless(Option<Vec<u8>>),
    /// A newer version wrote it.
    Newer,
}

impl SegmentRepair {
    /// Starts a repair, or returns `None` if the segment cannot be repaired here. Like all functions here, it blocks on
    /// disk I/O.
    pub fn begin(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        keys: SegmentKeys,
        segment: u64,
    ) -> Result<Option<SegmentRepair>, StorageError> {
        let owner = Owner { cluster: None, node: None, keys };
        let open = |segment| look_at(&*disk, &dir, segment, &owner);
        let SegmentCondition::Headed(next) = open(segment + 1)? else { return Ok(None) };
        let next = next.1;
        let end = (next.standing, next.previous_length);
        let begun = match open(segment)? {
            SegmentCondition::Headed(headed) => {
                let (file, header) = *headed;
                let damaged = file.read_readable()?;
                let pieces = pieces::take_apart(&file, &damaged, header.standing, end);
                pieces.map(|pieces| (header, pieces, Some(damaged)))
            }
            SegmentCondition::Headless(damaged) => {
                let header = match recover_before(&*disk, &dir, &owner, segment) {
                    Ok(before) if before.birth.is_none_or(|birth| birth == next.birth) => {
                        Some(SegmentHeader {
                            identity: SegmentIdentity {
                                segment,
                                generation: before.generation.max(1),
                                ..next.identity
                            },
                            previous_length: before.previous_length,
                            standing: before.standing,
                            ..next
                        })
                    }
                    Ok(_) | Err(StorageError::Corrupt(_)) => None,
                    Err(other) => return Err(other),
                };
                let pieces = header.as_ref().and_then(|header| pieces::all_missing(header.standing, end));
                header.zip(pieces).map(|(header, pieces)| (header, pieces, damaged))
            }
            SegmentCondition::Newer => None,
        };
        let Some((header, pieces, damaged)) = begun else { return Ok(None) };
        let keys = owner.keys;
        Ok(Some(SegmentRepair { disk, dir, keys, header, end, pieces, damaged }))
    }

    /// The first entry that is still missing.
    #[must_use]
    pub fn missing_from(&self) -> Option<LogIndex> {
        self.holes().find_map(Hole::missing_from)
    }

    /// Takes committed entries of a peer, beginning with the first missing one.
    pub fn take(&mut self, given: Vec<LogEntry>) {
        for entry in given {
            for piece in &mut self.pieces {
                if let Piece::Hole(hole) = piece
                    && hole.missing_from() == Some(entry.at.index)
                {
                    hole.entries.push(entry.clone());
                }
            }
        }
    }

    /// The first and last entries fetched from peers.
    #[must_use]
    pub fn given(&self) -> Option<(LogIndex, LogIndex)> {
        let mut given = self.holes().flat_map(|hole| &hole.entries).map(|entry| entry.at.index);
        let first = given.next()?;
        Some((first, given.last().unwrap_or(first)))
    }

    fn holes(&self) -> impl Iterator<Item = &Hole> {
        self.pieces.iter().filter_map(|piece| match piece {
            Piece::Hole(hole) => Some(hole),
            Piece::Intact(_) => None,
        })
    }

    /// Writes the new file beside the log; none, without any change, if it would contradict the next segment.
    pub fn write(self, entropy: &dyn Entropy) -> Result<Option<RepairedSegment>, StorageError> {
        let Some(bytes) = self.written_anew(entropy) else { return Ok(None) };
        let path = segment_path(&self.dir, self.header.identity.segment);
        let mended = RepairedSegment {
            path,
            temporary: self.dir.join("mended.tmp"),
            disk: self.disk,
            damaged: self.damaged,
        };
        write_file(&*mended.disk, &mended.temporary, &bytes).inspect_err(|_| mended.discard())?;
        Ok(Some(mended))
    }

    fn written_anew(&self, entropy: &dyn Entropy) -> Option<Vec<u8>> {
        let key = self.keys.newest();
        let mut salt = [0; SALT_BYTES];
        entropy.fill(&mut salt);
        let header = SegmentHeader { key_id: key.id(), salt, ..self.header.clone() };
        let (bytes, cipher) = header.seal(key);
        let (mut all, mut counter, mut standing) = (bytes.to_vec(), 0, header.standing);
        for record in pieces::records(&self.pieces, header.standing, self.end.0)? {
            standing.follow(&record).ok()?;
            let offset = u32::try_from(all.len()).ok()?;
            cipher.seal(FramePosition { offset, counter, durable: offset }, &record, &mut all).ok()?;
            counter += 1;
        }
        (standing == self.end.0 && all.len() as u64 == self.end.1).then_some(all)
    }
}

impl RepairedSegment {
    /// The history as it would be with this segment installed.
    #[must_use]
    pub fn history(&self, history: &NodeHistory) -> NodeHistory {
        let (path, with) = (self.path.clone(), self.temporary.clone());
        history.on(Arc::new(OverlayDisk { disk: Arc::clone(&self.disk), path, with }))
    }

    /// Replaces the damaged segment with this one.
    pub fn install(self) -> Result<(), StorageError> {
        let (disk, path) = (&*self.disk, &self.path);
        let kept = self.damaged.as_ref().map_or(Ok(()), |damaged| keep_damaged(disk, path, damaged));
        kept.and_then(|()| rename_durably(disk, &self.temporary, path)).inspect_err(|_| self.discard())
    }

    /// Removes the file, because its entries are invalid or the disk is full.
    pub fn discard(&self) {
        if let Err(error) = remove_if_there(&*self.disk, &self.temporary) {
            tracing::warn!(%error, "cannot remove a temporary repair file");
        }
    }
}

fn look_at(
    disk: &dyn Disk,
    dir: &Path,
    segment: u64,
    owner: &Owner,
) -> Result<SegmentCondition, StorageError> {
    let path = segment_path(dir, segment);
    let Some(file) = open_if_there(disk, &path)? else { return Ok(SegmentCondition::Headless(None)) };
    match SegmentFile::open(path.clone(), Arc::clone(&file), segment, owner) {
        Ok(Ok(headed)) => return Ok(SegmentCondition::Headed(Box::new(headed))),
        Err(StorageError::Corrupt(damage)) if !damage.is_repairable() => return Ok(SegmentCondition::Newer),
        Ok(Err(_)) | Err(StorageError::Corrupt(_)) => {}
        Err(other) => return Err(other),
    }
    let reading = || StorageError::io("reading", &path);
    let length = file.length().map_err(reading())? as usize;
    Ok(SegmentCondition::Headless(Some(read_readable(&*file, 0, length).map_err(reading())?.bytes)))
}

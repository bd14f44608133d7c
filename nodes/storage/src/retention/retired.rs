//! A file beside the segments that records which ones retention removed, and the log's state after them.
//!
//! The first remaining header contains the same state, but does not show that earlier segments were removed rather
//! than lost. If the file is damaged, it is written again from that header, since its existence proves a removal. If
//! it is missing, the archive's manifest must prove it.

use super::manifest::Manifest;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::remove_if_there;
use crate::json_file;
use crate::segment_file::{Owner, SegmentFile, numbers_of_segments, segment_path};
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::hard_state::HardState;
use events::log::record::{LogPosition, VoteRecord};
use events::log::segment::SegmentHeader;
use serde::{Deserialize, Serialize};
use std::path::Path;

pub(super) const RETIRED_FILE: &str = "retired.json";

/// All segments up to this one are only in the archive. The other fields are the log's state at its end, as in the
/// next header, so that the log can be repaired if that header is damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RetiredSegments {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) through: u64,
    pub(crate) generation: u64,
    pub(crate) birth: u64,
    /// The length of the last one, in bytes.
    pub(crate) length: u64,
    vote: Option<(u64, NodeId, bool)>,
    last: Option<(u64, LogIndex)>,
    committed: Option<(u64, LogIndex)>,
    floor: Option<(u64, LogIndex)>,
}

impl RetiredSegments {
    /// The record for all segments before the one whose header is `next`. `generation` is the generation of the last of
    /// them.
    pub(super) fn before(next: &SegmentHeader, generation: u64) -> RetiredSegments {
        let identity = next.identity;
        let HardState { vote, last, committed, floor } = next.standing;
        let pair = |at: Option<LogPosition>| at.map(|at| (at.term, at.index));
        RetiredSegments {
            cluster: identity.cluster,
            node: identity.node,
            through: identity.segment - 1,
            generation,
            birth: next.birth,
            length: next.previous_length,
            vote: vote.map(|vote| (vote.term, vote.node, vote.committed)),
            last: pair(last),
            committed: pair(committed),
            floor: pair(floor),
        }
    }

    /// What was removed from the log in `dir`; another node's file is refused. A damaged file is derived from the
    /// first remaining segment's header, and the log's owner writes it again.
    pub(crate) fn read(
        disk: &dyn Disk,
        dir: &Path,
        owner: &Owner,
    ) -> Result<Option<RetiredSegments>, StorageError> {
        let path = dir.join(RETIRED_FILE);
        let error = match json_file::read_sealed::<RetiredSegments>(disk, &path, owner) {
            Ok(None) => return Ok(None),
            Ok(Some(retired)) => {
                owner.check(&path, retired.cluster, retired.node)?;
                return Ok(Some(retired));
            }
            // The stored key number may be damaged too.
            Err(error) if json_file::is_malformed(&error) || matches!(error, StorageError::Key { .. }) => {
                error
            }
            Err(other) => return Err(other),
        };
        let Ok(derived) = RetiredSegments::derive(disk, dir, owner) else { return Err(error) };
        let Some(derived) = derived else { return Err(error) };
        tracing::warn!(%error, through = derived.through, "the record of removed segments is damaged; recovering it from the first remaining header");
        if owner.cluster.is_some() && owner.node.is_some() {
            derived.persist(disk, dir, owner)?;
        }
        Ok(Some(derived))
    }

    /// Writes a lost file again, if the archive contains the segment before the first remaining one.
    pub(super) fn restore(
        disk: &dyn Disk,
        dir: &Path,
        owner: &Owner,
        archive: &Manifest,
    ) -> Result<(), StorageError> {
        if RetiredSegments::read(disk, dir, owner)?.is_some() {
            return Ok(());
        }
        let Some(derived) = RetiredSegments::derive(disk, dir, owner)? else { return Ok(()) };
        let Some(line) = archive.find(derived.through) else { return Ok(()) };
        if line.bytes != derived.length || !archive.has_copy(disk, line, false)? {
            return Ok(());
        }
        let (through, generation) = (derived.through, line.generation);
        tracing::warn!(through, "the record of removed segments is missing; rewriting it");
        RetiredSegments { generation, ..derived }.persist(disk, dir, owner)
    }

    /// Derives the record from the first remaining segment. `None` if that is the first of the log, or has a damaged
    /// header.
    fn derive(disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<Option<RetiredSegments>, StorageError> {
        let Some(first) = numbers_of_segments(disk, dir)?.first().copied().filter(|first| *first > 1) else {
            return Ok(None);
        };
        let header = match SegmentFile::open_in(disk, dir, first, owner) {
            Ok((_, header)) => Some(header),
            Err(StorageError::Corrupt(_)) => None,
            Err(other) => return Err(other),
        };
        // Only the archive knows the generation of the last removed segment, but it cannot be higher than this
        // segment's.
        Ok(header.map(|header| RetiredSegments::before(&header, header.identity.generation)))
    }

    /// Writes the file durably.
    pub(super) fn persist(&self, disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<(), StorageError> {
        json_file::persist_sealed(disk, &dir.join(RETIRED_FILE), self, owner)
    }

    /// Removes retired segments that are still there after an interrupted removal. The caller must have checked that
    /// the next segment begins where these end.
    pub(crate) fn remove_files(&self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let left = numbers_of_segments(disk, dir)?.into_iter().filter(|segment| *segment <= self.through);
        let mut any = false;
        for segment in left {
            remove_if_there(disk, &segment_path(dir, segment))?;
            any = true;
        }
        if any { disk.sync_dir(dir).map_err(StorageError::io("syncing", dir)) } else { Ok(()) }
    }

    /// The log's state after the removed segments.
    pub(crate) fn standing(&self) -> HardState {
        let position = |at: Option<(u64, LogIndex)>| at.map(|(term, index)| LogPosition { term, index });
        HardState {
            vote: self.vote.map(|(term, node, committed)| VoteRecord { term, node, committed }),
            last: position(self.last),
            committed: position(self.committed),
            floor: position(self.floor),
        }
    }
}

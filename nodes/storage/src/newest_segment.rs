//! A file in the log directory that records the newest segment. Without it, a lost last segment, or one with a damaged
//! header, would look like a segment that was never finished.
//!
//! ```text
//!   new segment:    header and name are durable ──▶ record it here, durably ──▶ write its first frame
//!   empty segment:  record the previous one here, durably ──▶ the open removes the empty segment
//!   clean close:    the last frame is durable ──▶ record the segment's length here
//! ```
//!
//! After any power cut, the recorded segment therefore exists, and any later one has no frames. If this file is
//! damaged, it is ignored: it protects against the loss of another file, and losing both is not expected.
//!
//! The file also contains the log's bootstrap mark, since a new log has only one header, and no segment can be
//! rewritten without the mark. Headers take precedence, but if the recorded segment's header has a different mark or
//! generation, it is damaged.
//!
//! After a clean close, the segment is never shorter than recorded here, since the next segment is recorded before its
//! first frame. This also detects a file that was rolled back to an earlier state.

use super::disk::Disk;
use super::error::{CorruptionKind, StorageError};
use super::files::remove_if_there;
use super::json_file;
use super::segment_file::Owner;
use events::log::segment::SegmentHeader;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The file's name within the log's directory.
pub(crate) const FILE: &str = "newest.json";

/// The segment that was begun last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewestSegment {
    pub(crate) segment: u64,
    pub(crate) generation: u64,
    /// The bootstrap mark of this segment. `None` in a file from an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) birth: Option<u64>,
    /// Its length after a clean close; none while a node may write to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) closed_at: Option<u64>,
}

impl NewestSegment {
    pub(crate) fn of(header: &SegmentHeader) -> NewestSegment {
        let SegmentHeader { identity, birth, .. } = header;
        NewestSegment {
            segment: identity.segment,
            generation: identity.generation,
            birth: Some(*birth),
            closed_at: None,
        }
    }

    /// How many bytes `segment` lost since the log was closed, given its present length.
    pub(crate) fn lacks(&self, segment: u64, length: u64) -> u64 {
        self.closed_at
            .filter(|_| segment == self.segment)
            .map_or(0, |closed_at| closed_at.saturating_sub(length))
    }

    /// Checks that a header belongs to the segment that is named here.
    pub(crate) fn check(&self, header: &SegmentHeader) -> Result<(), CorruptionKind> {
        let (expected, found) = (self.generation, header.identity.generation);
        if header.identity.segment != self.segment {
            return Ok(());
        }
        if found != expected {
            return Err(CorruptionKind::Generation { expected, found });
        }
        match self.birth.is_none_or(|birth| birth == header.birth) {
            true => Ok(()),
            false => Err(CorruptionKind::OtherBootstrap),
        }
    }

    /// Writes the file durably.
    pub(crate) fn persist(self, disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<(), StorageError> {
        json_file::persist_sealed(disk, &dir.join(FILE), &self, owner)
    }

    /// The file's contents; `None` in a folder of an older version, or if the file is damaged.
    pub(crate) fn read(
        disk: &dyn Disk,
        dir: &Path,
        owner: &Owner,
    ) -> Result<Option<NewestSegment>, StorageError> {
        match NewestSegment::examine(disk, dir, owner) {
            Err(error @ StorageError::Corrupt(_)) => {
                tracing::error!(%error, "the file that names the newest segment is damaged; rewriting it");
                Ok(None)
            }
            read => read,
        }
    }

    /// Like [`NewestSegment::read`], for a check of the folder, which reports a damaged file.
    pub(crate) fn examine(
        disk: &dyn Disk,
        dir: &Path,
        owner: &Owner,
    ) -> Result<Option<NewestSegment>, StorageError> {
        let path = dir.join(FILE);
        json_file::read_sealed(disk, &path, owner).map_err(|error| match error {
            // The stored key number may be damaged too.
            StorageError::Key { .. } => StorageError::corrupt(&path, 0, CorruptionKind::Note),
            // A newer version may write more fields; after a downgrade the file is ignored.
            error if json_file::is_malformed(&error) => StorageError::corrupt(&path, 0, CorruptionKind::Note),
            other => other,
        })
    }

    /// Removes the file, since no segment is left.
    pub(crate) fn forget(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        remove_if_there(disk, &dir.join(FILE))
    }
}

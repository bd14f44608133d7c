//! The headers of a log's segments, read while its node runs.

use super::retired::RetiredSegments;
use crate::disk::Disk;
use crate::error::{Corruption, CorruptionKind, StorageError};
use crate::files::{length_of, open_if_there};
use crate::outline::first_needed;
use crate::segment_file::{Owner, SegmentFile, numbers_of_segments, read_range, segment_path};
use events::ids::LogIndex;
use events::log::segment::{HEADER_BYTES, SealedHeader, SegmentHeader, SegmentIdentity};
use std::path::Path;

/// The segments with a valid header, oldest first, with their lengths.
#[derive(Default)]
pub(super) struct Headers {
    /// The last segment that retention removed; 0 for none.
    pub(super) retired: u64,
    /// The highest number of a segment; 0 for none.
    pub(super) newest: u64,
    segments: Vec<(SegmentHeader, u64)>,
    /// The number of segments that are not needed to open the log, precede any damage, and have a successor.
    history: usize,
    /// The first segment that is missing or has a damaged header.
    pub(super) damage: Option<Corruption>,
}

impl Headers {
    pub(super) fn read(disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<Headers, StorageError> {
        let through = RetiredSegments::read(disk, dir, owner)?.map(|retired| retired.through);
        let first = through.unwrap_or(0) + 1;
        // A log whose first segments were retired always has at least one left.
        let least = if through.is_some() { first } else { 0 };
        let last = numbers_of_segments(disk, dir)?.last().copied().unwrap_or(0).max(least);
        let (mut segments, mut whole, mut damage) = (Vec::new(), 0, None);
        for segment in first..=last {
            match header(disk, dir, owner, segment, segment == last && segment > least) {
                Ok(Some(header)) => segments.push(header),
                Ok(None) => break,
                Err(StorageError::Corrupt(found)) => {
                    damage.get_or_insert(found);
                }
                Err(other) => return Err(other),
            }
            if damage.is_none() {
                whole = segments.len();
            }
        }
        // The end of the last segment before the damage is unknown.
        let sure = if damage.is_some() { whole.saturating_sub(1) } else { whole };
        let history = first_needed(&segments, |(header, _)| Some(header.standing)).min(sure);
        Ok(Headers { retired: first - 1, newest: last, segments, history, damage })
    }

    fn with_length(&self, segment: u64) -> Option<&(SegmentHeader, u64)> {
        let at = self.segments.binary_search_by_key(&segment, |(header, _)| header.identity.segment);
        self.segments.get(at.ok()?)
    }

    pub(super) fn find(&self, segment: u64) -> Option<&SegmentHeader> {
        self.with_length(segment).map(|(header, _)| header)
    }

    /// The header and length of a segment whose length matches the one recorded in the next header.
    pub(super) fn closed(&self, segment: u64) -> Option<(&SegmentHeader, u64)> {
        let (header, length) = self.with_length(segment)?;
        (self.find(segment + 1)?.previous_length == *length).then_some((header, *length))
    }

    /// The segments that are not read when the log is opened.
    pub(super) fn history(&self) -> impl Iterator<Item = SegmentIdentity> + '_ {
        self.segments[..self.history].iter().map(|(header, _)| header.identity)
    }

    /// The number of sealed segments that are still needed to open the log.
    pub(super) fn sealed_and_needed(&self) -> u64 {
        self.segments.len().saturating_sub(self.history + 1) as u64
    }

    /// The log's last entry at the end of a history segment, according to the next segment's header.
    pub(super) fn last_after(&self, segment: u64) -> Option<LogIndex> {
        self.find(segment + 1)?.standing.last.map(|last| last.index)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|(_, length)| length).sum()
    }

    /// The log's state once `segment` and all earlier segments are removed, or `None` if no segment follows it.
    pub(super) fn retired_through(&self, segment: u64) -> Option<RetiredSegments> {
        Some(RetiredSegments::before(self.find(segment + 1)?, self.find(segment)?.identity.generation))
    }
}

/// Returns a file's unverified header (unless it is damaged) and its length, or `None` if the file does not exist. It
/// needs no key.
pub(super) fn header_and_length(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<(Option<SegmentHeader>, u64)>, StorageError> {
    let Some(file) = open_if_there(disk, path)? else { return Ok(None) };
    let bytes = read_range(&*file, 0, HEADER_BYTES).map_err(StorageError::io("reading", path))?;
    let header = SealedHeader::parse(&bytes).ok().map(|sealed| sealed.claims().clone());
    Ok(Some((header, length_of(&*file, path)?)))
}

/// `None` for a last segment that is being created, or that an open removed since.
fn header(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    segment: u64,
    may_be_begun: bool,
) -> Result<Option<(SegmentHeader, u64)>, StorageError> {
    let path = segment_path(dir, segment);
    let Some(file) = open_if_there(disk, &path)? else {
        return if may_be_begun {
            Ok(None)
        } else {
            Err(StorageError::corrupt(&path, 0, CorruptionKind::Missing))
        };
    };
    match SegmentFile::open(path.clone(), file, segment, owner)? {
        Ok((file, header)) => Ok(Some((header, file.length()?))),
        Err(_) if may_be_begun => Ok(None),
        Err(damage) => Err(StorageError::corrupt(&path, 0, damage)),
    }
}

//! The purge floor of a repaired log whose beginning was retired.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::retention::RetiredSegments;
use crate::segment_file::{Owner, SegmentFile};
use crate::stream::{SegmentStream, StreamItem};
use events::log::record::{LogPosition, Record};
use std::path::Path;

/// The last entry before `segment` that is only in the archive. Retired segments lie below the purge floor, but the
/// record of the floor may be damaged. Without it Raft would ask for entries that are not here.
pub(super) fn retired_floor(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    segment: u64,
) -> Result<Option<LogPosition>, StorageError> {
    let Some(retired) = RetiredSegments::read(disk, dir, owner)? else { return Ok(None) };
    let mut last = retired.standing().last;
    for number in retired.through + 1..segment {
        let (opened, header) = SegmentFile::open_in(disk, dir, number, owner)?;
        if header.standing.committed >= last {
            break;
        }
        // Uncommitted entries may have been rewritten in a segment that is still present.
        let mut stream = SegmentStream::open(opened)?;
        while let StreamItem::Record(record, _) = stream.step()? {
            if let Record::Truncation { keep } = record {
                last = last.min(keep);
            }
        }
    }
    Ok(last)
}

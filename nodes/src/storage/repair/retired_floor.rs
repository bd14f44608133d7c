//! The purge floor of a repaired log whose beginning was retired.

use crate::storage::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::retention::RetiredSegments;
use crate::storage::scan::{Scan, Step};
use crate::storage::segment_file::{Owner, SegmentFile, segment_path};
use events::log::record::{LogPosition, Record};
use std::path::Path;

/// The last entry before `segment` that is only in the archive. Retired segments lie below the purge floor, but the
/// record of the floor may be damaged. Without it raft would ask for entries that are not here.
pub(super) fn retired_floor(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    segment: u64,
) -> Result<Option<LogPosition>, StorageError> {
    let Some(retired) = RetiredSegments::read(disk, dir, owner)? else { return Ok(None) };
    let mut last = retired.standing().last;
    for number in retired.through + 1..segment {
        let path = segment_path(dir, number);
        let file = disk.open_read(&path).map_err(StorageError::io("opening", &path))?;
        let (opened, header) = SegmentFile::open(path.clone(), file, number, owner)?
            .map_err(|damage| StorageError::corrupt(&path, 0, damage))?;
        if header.standing.committed >= last {
            break;
        }
        // Entries that were not committed yet may have been written again, in a segment that is here.
        let bytes = opened.read_all()?;
        let mut scan = Scan::new(&opened, &bytes);
        while let Step::Record(scanned) = scan.step()? {
            if let Record::Truncation { keep } = scanned.record {
                last = last.min(keep);
            }
        }
    }
    Ok(last)
}

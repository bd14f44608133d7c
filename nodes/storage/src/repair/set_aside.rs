//! Segments that were set aside because they or an earlier one were damaged. Their intact entries can still be used.

use super::install::rename_damaged;
use crate::damage_note::DamageNote;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::{LogOptions, prepare};
use crate::newest_segment::NewestSegment;
use crate::salvage::SalvagedPiece;
use crate::segment_file::{SegmentFile, numbers_of_segments, segment_number_of, segment_path};
use crate::view::LogEntry;
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::record::Record;
use std::path::{Path, PathBuf};

/// Sets the whole log aside, so that the next open begins an empty one.
pub(crate) fn set_all_aside(disk: &dyn Disk, options: &LogOptions) -> Result<(), StorageError> {
    let dir = &options.dir;
    let _lock = prepare(disk, dir)?;
    let names = disk.list(dir).map_err(StorageError::io("listing", dir))?;
    for number in numbers_of_segments(disk, dir)? {
        rename_damaged(disk, &segment_path(dir, number), &names)?;
    }
    NewestSegment::forget(disk, dir)?;
    crate::retention::ExpiredSegments::forget(disk, dir)?;
    DamageNote::clear(disk, dir)
}

/// Returns entries from the segments that were set aside, starting at `from` and stopping at a missing entry or at the
/// end of a segment.
pub(crate) fn salvage_set_aside(
    disk: &dyn Disk,
    options: &LogOptions,
    from: LogIndex,
) -> Result<Vec<LogEntry>, StorageError> {
    let (dir, owner, mut found) = (&options.dir, options.owner(), Vec::new());
    for (number, path) in files_set_aside(disk, dir)? {
        let Ok((opened, _)) = SegmentFile::open_path(disk, &path, number, &owner) else { continue };
        let bytes = opened.read_readable()?;
        for piece in opened.salvage(&bytes) {
            let SalvagedPiece::Record(record) = piece else { continue };
            let next = from + found.len() as u64;
            match record.map_body(Bytes::from) {
                Record::Entry { at, body } if at.index == next => found.push(LogEntry { at, body }),
                _ => {}
            }
        }
        if !found.is_empty() {
            break;
        }
    }
    Ok(found)
}

/// All files that were set aside, by segment number.
fn files_set_aside(disk: &dyn Disk, dir: &Path) -> Result<Vec<(u64, PathBuf)>, StorageError> {
    let names = disk.list(dir).map_err(StorageError::io("listing", dir))?;
    let file = |name: &String| {
        let (segment, _) = name.split_once(".damaged")?;
        Some((segment_number_of(Path::new(segment))?, dir.join(name)))
    };
    let mut files: Vec<(u64, PathBuf)> = names.iter().filter_map(file).collect();
    files.sort_unstable();
    Ok(files)
}

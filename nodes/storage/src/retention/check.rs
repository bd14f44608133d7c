//! Uses headers and lengths to check that an archive is one continuous history, and that its log continues it.

use super::headers::header_and_length;
use super::manifest::Manifest;
use crate::disk::Disk;
use crate::error::{CorruptionKind, StorageError};
use crate::segment_file::{numbers_of_segments, segment_path};
use events::log::segment::SegmentHeader;
use std::path::Path;

/// Reports the first segment that does not continue the archived one before it, or else the first copy that is
/// truncated or has lost its header. Segments that were moved to cold storage are skipped.
pub fn check_archive(disk: &dyn Disk, archive: &Path, log: &Path) -> Result<(), StorageError> {
    let Some(manifest) = Manifest::read(disk, archive)? else { return Ok(()) };
    let follows = |path: &Path, header: &SegmentHeader| {
        let before = manifest.find(header.identity.segment.saturating_sub(1));
        match before.filter(|line| line.node == header.identity.node && !line.is_followed_by(header)) {
            Some(line) if manifest.has_copy(disk, line, false)? => {
                Err(StorageError::MixedArchive { archive: archive.to_owned(), next: path.to_owned() })
            }
            Some(_) | None => Ok(()),
        }
    };
    let mut damage = None;
    for segment in numbers_of_segments(disk, archive)? {
        let path = segment_path(archive, segment);
        match header_and_length(disk, &path)? {
            Some((Some(header), length))
                if manifest.find(segment).is_none_or(|line| line.bytes == length) =>
            {
                follows(&path, &header)?;
            }
            Some(_) => damage = damage.or(Some(StorageError::corrupt(&path, 0, CorruptionKind::NotTheCopy))),
            None => {}
        }
    }
    // A log that never filled a gap has no folder for fetched history.
    if let Some(&first) = numbers_of_segments(disk, log).unwrap_or_default().first() {
        let path = segment_path(log, first);
        if let Some((Some(header), _)) = header_and_length(disk, &path)? {
            follows(&path, &header)?;
        }
    }
    damage.map_or(Ok(()), Err)
}

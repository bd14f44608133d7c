//! Checks whether opening a log directory would fail, without locking or writing it.

use super::disk::Disk;
use super::error::StorageError;
use super::files::names_in;
use super::log::LogOptions;
use super::newest_segment;
use super::segment_file::{SegmentFile, segment_number_of};
use std::path::Path;

/// Refuses a wiped folder, that of another node, and keys that do not open one of the newest `segments_max` segments.
/// Damage is left to the start, which repairs it.
pub fn inspect(disk: &dyn Disk, options: &LogOptions, segments_max: usize) -> Result<(), StorageError> {
    let names = names_in(disk, &options.dir)?;
    let mut segments: Vec<u64> = names.iter().filter_map(|name| segment_number_of(Path::new(name))).collect();
    if segments.is_empty() && !names.iter().any(|name| name == newest_segment::FILE) {
        options.beginning.decide(disk, (options.cluster, options.node), None)?;
    }
    segments.sort_unstable();
    let owner = options.owner();
    for segment in segments.into_iter().rev().take(segments_max) {
        if let Err(
            error @ (StorageError::Key { .. }
            | StorageError::OtherCluster { .. }
            | StorageError::OtherNode { .. }),
        ) = SegmentFile::open_in(disk, &options.dir, segment, &owner)
        {
            return Err(error);
        }
    }
    Ok(())
}

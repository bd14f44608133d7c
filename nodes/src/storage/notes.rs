//! Checks the small files beside a log's segments. Each contains a proof that it was not changed; its contents matter
//! only to the node that wrote it.

use super::disk::Disk;
use super::error::StorageError;
use super::files::names_in;
use super::json_file;
use super::newest_segment;
use events::log::keys::SegmentKeys;
use std::path::Path;

/// The damage of those in `dir`, if there is any. The log reader checks the one that names the newest segment.
pub fn examine(disk: &dyn Disk, dir: &Path, keys: &SegmentKeys) -> Result<Vec<StorageError>, StorageError> {
    let names = names_in(disk, dir)?;
    let notes = names.iter().filter(|name| name.ends_with(".json") && *name != newest_segment::FILE);
    Ok(notes.filter_map(|name| json_file::examine(disk, &dir.join(name), keys).err()).collect())
}

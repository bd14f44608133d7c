//! Verifies the integrity checks of the small files in a log directory. Their contents matter only to the node that
//! wrote them.

use super::disk::Disk;
use super::error::StorageError;
use super::files::names_in;
use super::json_file;
use super::newest_segment;
use events::log::keys::SegmentKeys;
use std::path::Path;

/// Returns any damage to those files in `dir`. The log reader checks the file that records the newest segment.
pub fn examine(disk: &dyn Disk, dir: &Path, keys: &SegmentKeys) -> Result<Vec<StorageError>, StorageError> {
    let names = names_in(disk, dir)?;
    let notes = names.iter().filter(|name| name.ends_with(".json") && *name != newest_segment::FILE);
    Ok(notes.filter_map(|name| json_file::examine(disk, &dir.join(name), keys).err()).collect())
}

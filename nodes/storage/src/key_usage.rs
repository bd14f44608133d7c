//! Finds the files that still need a segment key.

use crate::backup::files::files_below;
use crate::config::StorageConfig;
use crate::disk::OsDisk;
use crate::error::StorageError;
use crate::files::open_if_there;
use crate::retention::{ArchiveIdentity, MANIFEST_FILE, MissingSegments};
use crate::segment_file::read_range;
use crate::segment_number_of;
use events::log::segment::{HEADER_BYTES, SealedHeader};
use events::log::snapshot::{SNAPSHOT_HEADER_BYTES, SealedSnapshotHeader};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A segment or snapshot below `dir` that may need this key. One whose key is unknown counts, such as a segment in cold
/// storage. Derived files do not, because they are rebuilt.
pub fn file_needing(dir: &Path, key: u32) -> Result<Option<PathBuf>, StorageError> {
    for (path, _) in files_below(dir)? {
        if path.ends_with(MANIFEST_FILE)
            && let Some(cold) = MissingSegments::find(&OsDisk, &[path.with_file_name("")], &(0..=u64::MAX))
        {
            return Ok(cold.files().next());
        }
        let is_segment = segment_number_of(&path).is_some();
        if !is_segment && path.extension() != Some("snap".as_ref()) {
            continue;
        }
        let Some(file) = open_if_there(&OsDisk, &path)? else { continue };
        let read = |bytes| read_range(&*file, 0, bytes).map_err(StorageError::io("reading", &path));
        let used = match is_segment {
            true => SealedHeader::parse(&read(HEADER_BYTES)?).ok().map(|it| it.claims().key_id),
            false => {
                SealedSnapshotHeader::parse(&read(SNAPSHOT_HEADER_BYTES)?).ok().map(|it| it.claims().key_id)
            }
        };
        if used.is_none_or(|used| used == key) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Whether there is any segment below `dir`, as in every backup.
pub fn has_segments(dir: &Path) -> Result<bool, StorageError> {
    Ok(files_below(dir)?.into_iter().any(|(path, _)| segment_number_of(&path).is_some()))
}

/// Like [`file_needing`], for a node's data directory and archive.
pub fn node_file_needing(config: &StorageConfig, key: u32) -> Result<Option<PathBuf>, StorageError> {
    match (file_needing(&config.data_directory, key)?, ArchiveIdentity::of(config, Arc::new(OsDisk))) {
        (None, Some(archive)) => archive.check().and_then(|_| file_needing(&archive.archive, key)),
        (found, _) => Ok(found),
    }
}

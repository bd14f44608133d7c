//! Takes a consistent listing of a running node's files.
//!
//! The copy is crash-consistent: it matches what a power cut at that moment would leave. Segments only grow, so
//! recording their lengths is enough. The files that determine the valid segments and snapshot are replaced
//! occasionally, so the listing is repeated until those files are unchanged before and after it.

use super::destinations::DESTINATIONS_FILE;
use super::files::files_below;
use super::take::LAST_BACKUP_FILE;
use super::{DATA, RESTORED_FILE, folders_of};
use crate::config::StorageConfig;
use crate::error::StorageError;
use crate::gaps::BACKFILL_FOLDER;
use crate::lost_writes::{LOST_WRITES_FILE, SYNC_MARK_FILE};
use crate::retention::ARCHIVE_ID_FILE;
use crate::theft_record::THEFT_FILE;
use crate::{CHANGES_FOLDER, LOG_FOLDER, SNAPSHOT_FOLDER, segment_number_of};
use events::keyring::Keyring;
use fileio::text_file::read_text;
use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Files specific to one installation. A restored archive gets a new id, so that it is not mistaken for the original.
pub(super) const NOT_BACKED_UP: [&str; 7] = [
    DESTINATIONS_FILE,
    RESTORED_FILE,
    ARCHIVE_ID_FILE,
    LAST_BACKUP_FILE,
    THEFT_FILE,
    SYNC_MARK_FILE,
    LOST_WRITES_FILE,
];

/// Larger files are not examined. A keyring has a few kilobytes.
const KEYRING_BYTES_MAX: u64 = 256 * 1024;

/// A file of the node, as it was when it was listed.
pub(super) struct SourceFile {
    pub path: PathBuf,
    /// Its path within the backup.
    pub name: PathBuf,
    pub metadata: Metadata,
}

impl SourceFile {
    fn has_extension(&self, extension: &str) -> bool {
        self.name.extension() == Some(extension.as_ref())
    }

    fn is_in(&self, folder: &str) -> bool {
        self.name.parent() == Some(&Path::new(DATA).join(folder))
    }

    /// Whether this file determines the valid segments, or is the snapshot that the log continues from.
    pub(super) fn defines_the_log(&self) -> bool {
        let is_beside_segments = self.is_in(LOG_FOLDER) || self.is_in(BACKFILL_FOLDER);
        (is_beside_segments && self.has_extension("json"))
            || self.is_in(SNAPSHOT_FOLDER)
            || self.is_in(crate::horizon::HORIZON_FOLDER)
    }

    pub(super) fn only_grows(&self) -> bool {
        segment_number_of(&self.name).is_some() || self.has_extension("jsonl")
    }

    /// A backup with its keyring would be as good as unencrypted. This goes by the contents, so that it also finds links to the
    /// keyring, and the copies that an operator made before a rotation.
    fn is_keyring(&self) -> bool {
        !self.only_grows()
            && self.metadata.len() <= KEYRING_BYTES_MAX
            && read_text(&self.path).is_ok_and(|text| Keyring::from_json(&text).is_ok())
    }

    /// Small files may be replaced twice within one tick of the clock, so they are always copied.
    pub(super) fn has_copy_at(&self, copy: &Path) -> bool {
        let is_equal =
            |copy: Metadata| copy.len() == self.metadata.len() && version(&copy) == version(&self.metadata);
        !self.has_extension("json") && copy.metadata().is_ok_and(is_equal)
    }
}

fn version(metadata: &Metadata) -> (i64, i64) {
    (metadata.mtime(), metadata.mtime_nsec())
}

/// The files of one folder that a restored node needs: no temporary ones, and the newest snapshot only.
fn list(name: &str, dir: &Path) -> Result<Vec<SourceFile>, StorageError> {
    let source = |(path, metadata): (PathBuf, Metadata)| {
        Some(SourceFile { name: Path::new(name).join(path.strip_prefix(dir).ok()?), path, metadata })
    };
    let mut found: Vec<SourceFile> = files_below(dir)?.into_iter().filter_map(source).collect();
    let snapshots = found.iter().filter(|file| file.is_in(SNAPSHOT_FOLDER) && file.has_extension("snap"));
    let newest = snapshots.map(|file| file.name.clone()).max();
    found.retain(|file| match file.is_in(SNAPSHOT_FOLDER) {
        true => Some(&file.name) == newest.as_ref(),
        false if file.is_in(CHANGES_FOLDER) => file.has_extension("snap"),
        false => !file.has_extension("tmp") && !NOT_BACKED_UP.iter().any(|name| file.name.ends_with(name)),
    });
    Ok(found)
}

/// A consistent listing, with the files that are replaced soonest first. Returns `None` if the node replaced one
/// meanwhile.
pub(super) fn list_one_moment(config: &StorageConfig) -> Result<Option<Vec<SourceFile>>, StorageError> {
    let defining = |files: &[SourceFile]| -> BTreeMap<PathBuf, (u64, (i64, i64))> {
        let files = files.iter().filter(|file| file.defines_the_log());
        files.map(|file| (file.name.clone(), (file.metadata.ino(), version(&file.metadata)))).collect()
    };
    let before = list(DATA, &config.data_directory)?;
    let mut found = Vec::new();
    for (name, dir) in folders_of(config) {
        found.extend(list(name, &dir)?);
    }
    let after = list(DATA, &config.data_directory)?;
    found.sort_by_cached_key(|file| {
        (
            !file.has_extension("json"),
            !file.defines_the_log(),
            !file.name.starts_with(DATA),
            file.name.clone(),
        )
    });
    let is_consistent = defining(&before) == defining(&after) && defining(&found) == defining(&after);
    found.retain(|file| !file.is_keyring());
    Ok(is_consistent.then_some(found))
}

/// Opens a file. For an append-only file, only the listed length is used. Files that the log does not depend on are
/// taken in their current state.
pub(super) fn open_as_listed(file: &SourceFile) -> Result<Option<(File, Metadata)>, StorageError> {
    let (source, now) = match File::open(&file.path).and_then(|source| Ok((source.metadata()?, source))) {
        Ok((now, source)) => (source, now),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("opening", &file.path)(error)),
    };
    let listed = &file.metadata;
    let is_as_listed = match (file.only_grows(), file.defines_the_log()) {
        (true, _) => now.len() >= listed.len(),
        (false, true) => version(&now) == version(listed),
        (false, false) => return Ok(Some((source, now))),
    };
    Ok((is_as_listed && now.ino() == listed.ino()).then(|| (source, listed.clone())))
}

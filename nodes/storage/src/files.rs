//! File helpers shared within storage. Their errors name the file.

use super::disk::{Disk, DiskFile};
use super::error::{CorruptionKind, StorageError};
use super::unreadable::read_whole;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

pub(crate) fn open_if_there(disk: &dyn Disk, path: &Path) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
    match disk.open_read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(StorageError::io("opening", path)),
    }
}

pub(crate) fn length_of(file: &dyn DiskFile, path: &Path) -> Result<u64, StorageError> {
    file.length().map_err(StorageError::io("reading the length of", path))
}

/// Reads a file, or returns `None` if it does not exist. A file larger than `bytes_max` is treated as damaged.
pub(crate) fn read_file(
    disk: &dyn Disk,
    path: &Path,
    bytes_max: u64,
) -> Result<Option<Vec<u8>>, StorageError> {
    let Some(file) = open_if_there(disk, path)? else { return Ok(None) };
    match length_of(&*file, path)? {
        length if length > bytes_max => Err(StorageError::corrupt(path, 0, CorruptionKind::Note)),
        length => read_whole(&*file, path, 0, length as usize).map(Some),
    }
}

/// The files in a folder that may be missing.
pub(crate) fn names_in(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, StorageError> {
    match disk.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        names => names.map_err(StorageError::io("listing", dir)),
    }
}

/// Writes and syncs a new file, replacing any existing file with that name.
pub(crate) fn write_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    remove_if_there(disk, path)?;
    let file = disk.create_new(path).map_err(StorageError::io("creating", path))?;
    file.write_at(0, bytes).map_err(StorageError::write(path, 0))?;
    file.sync_data().map_err(StorageError::io("syncing", path))
}

/// Atomically and durably replaces a file's contents.
pub(crate) fn replace_file(
    disk: &dyn Disk,
    path: &Path,
    temporary: &Path,
    bytes: &[u8],
) -> Result<(), StorageError> {
    write_file(disk, temporary, bytes)?;
    rename_durably(disk, temporary, path)
}

/// Renames a file within its folder.
pub(crate) fn rename_durably(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), StorageError> {
    disk.rename(from, to).map_err(StorageError::io("renaming to", to))?;
    sync_dir(disk, to.parent().unwrap_or(Path::new(".")))
}

pub(crate) fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    disk.create_dir(dir).map_err(StorageError::io("creating", dir))?;
    dir.parent().map_or(Ok(()), |parent| sync_dir(disk, parent))
}

pub(crate) fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
}

pub(crate) fn remove_if_there(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    match disk.remove(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(StorageError::io("removing", path)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

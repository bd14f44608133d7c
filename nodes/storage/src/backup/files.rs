//! Lists and copies files for backups.

use crate::disk::{Disk, OsDisk};
use crate::error::StorageError;
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Bytes copied at a time.
const BUFFER_BYTES: usize = 256 * 1024;

/// Lists a folder's contents. Returns an empty list if the folder is missing.
pub(crate) fn entries_of(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    match std::fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.map_err(StorageError::io("listing", dir)),
    }
}

/// All files below `dir`, without the locks of logs. A file that is removed meanwhile is left out.
pub(crate) fn files_below(dir: &Path) -> Result<Vec<(PathBuf, Metadata)>, StorageError> {
    let mut found = Vec::new();
    // Only root may read `lost+found`, at the top of a volume.
    for path in
        entries_of(dir)?.into_iter().filter(|path| !path.ends_with("lock") && !path.ends_with("lost+found"))
    {
        match path.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files_below(&path)?),
            Ok(metadata) if metadata.is_file() => found.push((path, metadata)),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(StorageError::io("reading", &path)(error));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(found)
}

/// Durably copies the number of bytes given in `metadata` to a new file, and returns their digest. The original's
/// modification time is set last, so a copy with that time is complete.
pub(super) fn copy(from: &File, metadata: &Metadata, to: &Path) -> Result<String, StorageError> {
    make_way(to)?;
    let copied = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to).and_then(|file| {
        fileio::owner::inherit(&file, to);
        let (digest, _) = pipe(&mut from.take(metadata.len()), &mut &file)?;
        file.sync_data()?;
        // Some file systems do not store modification times. Each backup then copies everything.
        let _ = file.set_modified(metadata.modified()?);
        Ok(digest)
    });
    copied.map_err(StorageError::io("copying to", to))
}

/// Whether `to` is now a hard link to `from`. Not every file system has them.
pub(super) fn link(from: &Path, to: &Path) -> Result<bool, StorageError> {
    let temporary = to.with_extension("tmp");
    make_way(&temporary)?;
    if std::fs::hard_link(from, &temporary).is_err() {
        return Ok(false);
    }
    std::fs::rename(&temporary, to).map_err(StorageError::io("renaming to", to))?;
    // A rename does nothing if both names already link to the same file.
    make_way(&temporary).map(|()| true)
}

/// Removes a folder and its contents, if it exists.
pub(super) fn remove_folder(dir: &Path) -> Result<(), StorageError> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(StorageError::io("removing", dir)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// A name within a backup, without its first folder.
pub(super) fn below_top(name: &Path) -> PathBuf {
    name.iter().skip(1).collect()
}

/// The digest and the length of a file.
pub(super) fn digest_of(path: &Path) -> Result<(String, u64), StorageError> {
    let read = File::open(path).and_then(|mut file| pipe(&mut file, &mut io::sink()));
    read.map_err(StorageError::io("reading", path))
}

/// Makes the names of these files durable, and those of their folders up to `top`.
pub(super) fn sync_folders(top: &Path, files: &[PathBuf]) -> Result<(), StorageError> {
    let folders: BTreeSet<&Path> = files.iter().flat_map(|file| file.ancestors().skip(1)).collect();
    let mut folders = folders.into_iter().filter(|folder| folder.starts_with(top));
    folders.try_for_each(|folder| OsDisk.sync_dir(folder).map_err(StorageError::io("syncing", folder)))
}

/// Creates the folder of a new file, and removes a file of that name. Files are never written in place: they may be links
/// to an earlier backup.
fn make_way(path: &Path) -> Result<(), StorageError> {
    let dir = path.parent().unwrap_or(Path::new("."));
    OsDisk.create_dir(dir).map_err(StorageError::io("creating", dir))?;
    crate::files::remove_if_there(&OsDisk, path)
}

fn pipe(from: &mut dyn Read, to: &mut dyn Write) -> io::Result<(String, u64)> {
    let (mut digest, mut bytes, mut buffer) = (Sha256::new(), 0, vec![0; BUFFER_BYTES]);
    loop {
        let length = from.read(&mut buffer)?;
        if length == 0 {
            return Ok((HEXLOWER.encode(&digest.finalize()), bytes));
        }
        digest.update(&buffer[..length]);
        to.write_all(&buffer[..length])?;
        bytes += length as u64;
    }
}

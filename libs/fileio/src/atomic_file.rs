//! Atomic file writes: a reader sees either the old or the new contents, even after a power cut at any moment.
//!
//! ```text
//!   write a temporary file in the same directory ─▶ fsync it ─▶ rename or link it ─▶ fsync the directory
//! ```

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Atomically replaces the file at `path`. Only one process may write it at a time.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    NewFile::beside(path, mode)?.with(bytes)?.replace()
}

/// Like [`replace`], but a power cut may leave the file empty. For files that each start writes again.
pub fn replace_unsynced(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut new = NewFile::beside(path, mode)?.with(bytes)?;
    fs::rename(&new.temporary, path)?;
    new.is_renamed = true;
    Ok(())
}

/// A temporary file that has not been moved to its final path yet. It is deleted when dropped.
#[must_use]
pub struct NewFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    is_renamed: bool,
}

impl NewFile {
    /// For the only writer of `path`. The temporary name is always the same, so power cuts leave one file at most.
    pub fn beside(path: &Path, mode: u32) -> io::Result<Self> {
        Self::open(path, ".new", mode)
    }

    /// For a `path` that other processes may write at the same time. The temporary name is random.
    pub fn beside_shared(path: &Path, mode: u32) -> io::Result<Self> {
        Self::open(
            path,
            &format!(".{:08x}.new", getrandom::u32().map_err(|why| io::Error::other(why.to_string()))?),
            mode,
        )
    }

    fn open(path: &Path, suffix: &str, mode: u32) -> io::Result<Self> {
        let name = path.file_name().ok_or_else(|| io::Error::other("the path has no file name"))?;
        let temporary = path.with_file_name(OsString::from_iter([".".as_ref(), name, suffix.as_ref()]));
        // A leftover from an earlier process may have another mode, or be a link.
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
        let new = NewFile { file, temporary, path: path.to_owned(), is_renamed: false };
        crate::owner::preserve(&new.file, path);
        // The umask may have removed permissions that the file's readers need.
        if new.file.metadata()?.mode() & mode != mode {
            new.file.set_permissions(Permissions::from_mode(mode))?;
        }
        Ok(new)
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    pub fn temporary_path(&self) -> &Path {
        &self.temporary
    }

    /// Appends `bytes`.
    pub fn with(mut self, bytes: &[u8]) -> io::Result<Self> {
        self.file.write_all(bytes)?;
        Ok(self)
    }

    /// Renames the file to its final name, replacing any existing file. Its inode does not change.
    pub fn replace(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.path)?;
        self.is_renamed = true;
        sync_folder_of(&self.path)
    }

    /// Moves the file to its final path, or fails with [`ErrorKind::AlreadyExists`] if that path exists.
    pub fn create(self) -> io::Result<()> {
        self.file.sync_all()?;
        match fs::hard_link(&self.temporary, &self.path) {
            Ok(()) => {
                let path = self.path.clone();
                drop(self);
                sync_folder_of(&path)
            }
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(error),
            // USB drives may not support hard links. In that case, an empty file reserves the name first.
            Err(_) => File::create_new(&self.path).and_then(|_| self.replace()),
        }
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_renamed {
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

/// The directory that contains `path`.
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Makes the directory entry of `path` durable.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::Mode;
    use rustix::process::umask;

    /// The text and mode of a file that is alone in its directory.
    fn only_file(path: &Path) -> (String, u32) {
        assert_eq!(fs::read_dir(folder_of(path)).unwrap().count(), 1, "nothing is left beside the file");
        (fs::read_to_string(path).unwrap(), fs::metadata(path).unwrap().mode() & 0o777)
    }

    #[test]
    fn a_secret_file_is_private_regardless_of_leftovers_from_an_older_file_or_a_power_cut() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keyring.json");
        replace(&path, b"old", 0o644).unwrap();
        std::mem::forget(NewFile::beside(&path, 0o644).unwrap().with(b"half of it").unwrap());
        assert_eq!(fs::read(&path).unwrap(), b"old");
        replace(&path, b"new", 0o600).unwrap();
        assert_eq!(only_file(&path), ("new".to_owned(), 0o600));
    }

    #[test]
    fn a_public_file_is_readable_regardless_of_the_umask() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("standing.json");
        let before = umask(Mode::from_raw_mode(0o077));
        let replaced = replace(&path, b"one", 0o644);
        umask(before);
        replaced.unwrap();
        assert_eq!(only_file(&path), ("one".to_owned(), 0o644));
    }

    #[test]
    fn of_two_writers_that_create_one_name_only_the_first_wins() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("factory.key");
        let late = NewFile::beside_shared(&path, 0o644).unwrap().with(b"late").unwrap();
        NewFile::beside_shared(&path, 0o600).unwrap().with(b"early").unwrap().create().unwrap();
        assert_eq!(late.create().unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(only_file(&path), ("early".to_owned(), 0o600));
    }
}

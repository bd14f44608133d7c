//! Writes and reads the files of the factory and of sales.
//!
//! - A file of secrets has mode 0600 in a directory of mode 0700. It is refused if others could read it.
//! - A file is complete or absent.
//! - An existing file is never overwritten, except by functions called `replace`. Even then the old or the new file
//!   exists at every moment.

use events::limits::{FILE_BYTES_MAX, LARGE_FILE_BYTES_MAX};
use events::text::{TextError, decode};
use fileio::atomic_file::{NewFile, sync_folder_of};
use fileio::text_file::read_up_to;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const SECRET_FILE: u32 = 0o600;
const PUBLIC_FILE: u32 = 0o644;
const SECRET_FOLDER: u32 = 0o700;
const OTHERS: u32 = 0o077;

/// An error from reading or writing a file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{path} exists and is never overwritten: move it first, or choose another path")]
    Exists { path: PathBuf },
    #[error("{path} does not exist: check the path, or create it first")]
    Missing { path: PathBuf },
    #[error(
        "{path} contains secrets but other users can read it (mode {mode:03o}): run `chmod 600 {path}`, \
         and replace the secrets if anyone could have read them"
    )]
    ReadableByOthers { path: PathBuf, mode: u32 },
    #[error(
        "directory {path} contains secrets but other users can access it (mode {mode:03o}): run `chmod 700 {path}`"
    )]
    FolderOpenToOthers { path: PathBuf, mode: u32 },
    #[error("{path}: {source}")]
    TooLarge { path: PathBuf, source: io::Error },
    #[error("{path}: {why}")]
    NoText { path: PathBuf, why: TextError },
    #[error("could not {doing} {path}: {source}")]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
}

/// Creates a directory for secrets (mode 0700), or checks that other users cannot access an existing one.
pub fn secret_folder(path: &Path) -> Result<(), FileError> {
    match fs::metadata(path) {
        Ok(found) => {
            let mode = found.mode() & 0o777;
            if mode & OTHERS != 0 {
                return Err(FileError::FolderOpenToOthers { path: path.to_owned(), mode });
            }
            Ok(())
        }
        Err(e) if e.kind() == ErrorKind::NotFound => {
            let made = DirBuilder::new().recursive(true).mode(SECRET_FOLDER).create(path);
            made.and_then(|()| sync_folder_of(path)).map_err(io_error("create directory", path))
        }
        Err(e) => Err(io_error("inspect", path)(e)),
    }
}

/// Writes a new file of secrets, mode 0600.
pub fn create_secret(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    create(path, bytes, SECRET_FILE)
}

/// Writes a new file that everybody may read, mode 0644.
pub fn create_public(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    create(path, bytes, PUBLIC_FILE)
}

/// Checks that [`create_public`] could write a file of this name, and leaves no file behind.
pub fn check_new_public(path: &Path) -> Result<(), FileError> {
    if path.exists() {
        return Err(FileError::Exists { path: path.to_owned() });
    }
    NewFile::beside_shared(path, PUBLIC_FILE).map(drop).map_err(io_error("create", path))
}

/// Writes a file of secrets (mode 0600) that replaces an older one. The caller must make sure that nothing in the
/// older one is still needed.
pub fn replace_secret(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    replace(path, bytes, SECRET_FILE)
}

/// Writes a file that everybody may read (mode 0644) in place of an older one.
pub fn replace_public(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    replace(path, bytes, PUBLIC_FILE)
}

/// Reads a file of secrets, such as a list of codes, that nobody but its owner can read.
pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let (file, bytes) = read(path, LARGE_FILE_BYTES_MAX)?;
    check_closed(&file, path)?;
    Ok(bytes)
}

/// Reads a secret file with `parse`, and then checks that only its owner can read it. In this order, a public file that
/// is passed by mistake is reported as the wrong file.
pub fn load_secret<T, E: From<FileError>>(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<T, E> {
    let (file, bytes) = read(path, FILE_BYTES_MAX)?;
    let parsed = parse(&bytes)?;
    check_closed(&file, path)?;
    Ok(parsed)
}

fn check_closed(file: &File, path: &Path) -> Result<(), FileError> {
    let mode = file.metadata().map_err(io_error("inspect", path))?.mode() & 0o777;
    match mode & OTHERS {
        0 => Ok(()),
        _ => Err(FileError::ReadableByOthers { path: path.to_owned(), mode }),
    }
}

/// Reads a file without secrets.
pub fn read_public(path: &Path) -> Result<Vec<u8>, FileError> {
    read(path, FILE_BYTES_MAX).map(|(_, mut bytes)| std::mem::take(&mut *bytes))
}

/// As [`read_public`], for a file that grows with the number of units.
pub(crate) fn read_large(path: &Path) -> Result<Vec<u8>, FileError> {
    read(path, LARGE_FILE_BYTES_MAX).map(|(_, mut bytes)| std::mem::take(&mut *bytes))
}

/// Reads a text of secrets in any usual encoding.
pub fn read_secret_text(path: &Path) -> Result<Zeroizing<String>, FileError> {
    text_of(path, &read_secret(path)?)
}

/// Reads a text without secrets in any usual encoding.
pub fn read_public_text(path: &Path) -> Result<Zeroizing<String>, FileError> {
    text_of(path, &read_public(path)?)
}

pub(crate) fn text_of(path: &Path, bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    decode(bytes).map_err(|why| FileError::NoText { path: path.to_owned(), why })
}

/// Locks a directory against other processes until it is dropped. It waits for a process that has the lock.
pub fn lock_folder(folder: &Path) -> Result<File, FileError> {
    let opened = File::open(folder).map_err(open_error(folder))?;
    opened.lock().map_err(io_error("lock", folder))?;
    Ok(opened)
}

pub(crate) fn io_error<'a>(doing: &'static str, path: &'a Path) -> impl Fn(io::Error) -> FileError + 'a {
    move |source| FileError::Io { doing, path: path.to_owned(), source }
}

fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    write_beside(path, bytes, mode)?.replace().map_err(io_error("write", path))
}

fn create(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    if path.exists() {
        return Err(FileError::Exists { path: path.to_owned() });
    }
    write_beside(path, bytes, mode)?.create().map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => FileError::Exists { path: path.to_owned() },
        _ => io_error("write", path)(error),
    })
}

fn write_beside(path: &Path, bytes: &[u8], mode: u32) -> Result<NewFile, FileError> {
    let new = NewFile::beside_shared(path, mode).map_err(io_error("create", path))?;
    new.with(bytes).map_err(io_error("write", path))
}

fn read(path: &Path, most: usize) -> Result<(File, Zeroizing<Vec<u8>>), FileError> {
    let mut file = File::open(path).map_err(open_error(path))?;
    let bytes = read_up_to(&mut file, most).map_err(|source| match source.kind() {
        ErrorKind::FileTooLarge => FileError::TooLarge { path: path.to_owned(), source },
        _ => io_error("read", path)(source),
    })?;
    Ok((file, bytes))
}

fn open_error(path: &Path) -> impl Fn(io::Error) -> FileError + '_ {
    move |e| match e.kind() {
        ErrorKind::NotFound => FileError::Missing { path: path.to_owned() },
        _ => io_error("open", path)(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o777
    }

    #[test]
    fn a_secret_file_and_its_directory_are_private() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("factory/keys");
        secret_folder(&folder).unwrap();
        let path = folder.join("factory.key");
        create_secret(&path, b"secret").unwrap();
        assert_eq!((mode(&folder), mode(&path)), (0o700, 0o600));
        assert_eq!(read_secret(&path).unwrap().as_slice(), b"secret");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1, "nothing is left beside the file");
    }

    #[test]
    fn an_existing_file_is_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("factory.key");
        create_secret(&path, b"first").unwrap();
        std::assert_matches!(create_secret(&path, b"second"), Err(FileError::Exists { .. }));
        std::assert_matches!(create_public(&path, b"third"), Err(FileError::Exists { .. }));
        assert_eq!(read_secret(&path).unwrap().as_slice(), b"first");
    }

    #[test]
    fn a_secret_file_that_others_can_read_is_rejected_with_advice() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("station.key");
        create_secret(&path, b"secret").unwrap();
        for open in [0o640, 0o604, 0o644, 0o620] {
            fs::set_permissions(&path, fs::Permissions::from_mode(open)).unwrap();
            let refused = read_secret(&path).unwrap_err().to_string();
            assert!(refused.contains("chmod 600"), "{refused}");
        }
    }

    #[test]
    fn a_directory_open_to_others_is_rejected_with_advice() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("keys");
        fs::create_dir(&folder).unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)).unwrap();
        let refused = secret_folder(&folder).unwrap_err().to_string();
        assert!(refused.contains("chmod 700"), "{refused}");
    }

    #[test]
    fn a_missing_file_is_named() {
        let refused = read_secret(Path::new("/nonexistent/factory.key")).unwrap_err();
        std::assert_matches!(refused, FileError::Missing { .. });
        assert!(refused.to_string().contains("/nonexistent/factory.key"));
    }

    #[test]
    fn a_replaced_file_stays_private() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lot.firmware.json");
        replace_secret(&path, b"one").unwrap();
        replace_secret(&path, b"two").unwrap();
        assert_eq!(mode(&path), 0o600);
        assert_eq!(read_secret(&path).unwrap().as_slice(), b"two");
    }
}

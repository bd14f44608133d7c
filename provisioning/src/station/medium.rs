//! Stores the journal's bytes. It is a trait so that tests can cut the power between any two writes.

use crate::files::{FileError, io_error, read_large, replace_secret};
use fileio::atomic_file::sync_folder_of;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The extension of the file with the journal's summary.
const SUMMARY: &str = "summary";

/// Append-only bytes, which are durable only after [`Medium::sync`].
pub trait Medium: Send {
    fn read(&mut self) -> io::Result<Vec<u8>>;
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<()>;
    /// Truncates the file to `length`, durably.
    fn cut(&mut self, length: u64) -> io::Result<()>;
    /// The path to show in error messages.
    fn path(&self) -> PathBuf;
    /// The text that [`Medium::keep_summary`] stored, if there is one.
    fn summary(&mut self) -> Option<Vec<u8>> {
        None
    }
    /// Stores a summary beside the journal. It only saves time, and may be lost.
    fn keep_summary(&mut self, _text: &[u8]) {}
}

/// The journal's file, locked against a second process.
#[derive(Debug)]
pub struct FileMedium {
    file: File,
    path: PathBuf,
}

impl FileMedium {
    /// Opens or creates the file; `None` if another process has locked it.
    pub fn open(path: &Path) -> Result<Option<Self>, FileError> {
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path)
            .map_err(io_error("open", path))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(e)) => return Err(io_error("lock", path)(e)),
        }
        sync_folder_of(path).map_err(io_error("fsync the directory of", path))?;
        Ok(Some(FileMedium { file, path: path.to_owned() }))
    }
}

impl Medium for FileMedium {
    fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.file.seek(SeekFrom::Start(0))?;
        self.file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn cut(&mut self, length: u64) -> io::Result<()> {
        self.file.set_len(length)?;
        self.file.sync_all()
    }

    fn path(&self) -> PathBuf {
        self.path.clone()
    }

    fn summary(&mut self) -> Option<Vec<u8>> {
        read_large(&self.path.with_added_extension(SUMMARY)).ok()
    }

    fn keep_summary(&mut self, text: &[u8]) {
        // Without a summary the next command reads the whole journal.
        let _ = replace_secret(&self.path.with_added_extension(SUMMARY), text);
    }
}

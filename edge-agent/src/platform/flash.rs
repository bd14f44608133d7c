//! The storage interface of the state file. It has five operations, so that a test can cut the power between any two.

use rustix::fs::{Access, FallocateFlags, access, fallocate};
use rustix::io::Errno;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Each file gets this much space, so that it can grow in a full partition.
const ALLOCATED_BYTES: u64 = 16 * 1024;

/// One folder of small files. A change is durable only after the matching `sync_…` returned.
pub trait Flash {
    /// The whole file; `None` if there is none.
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>>;
    /// Creates or truncates the file and writes all of it. This is not durable yet.
    fn write(&mut self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// Makes the file's content durable.
    fn sync_file(&mut self, name: &str) -> io::Result<()>;
    /// Atomically replaces `to` with `from`. This is not durable yet.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;
    /// Makes the file names in the folder durable.
    fn sync_names(&mut self) -> io::Result<()>;
}

impl Flash for Box<dyn Flash + Send> {
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        (**self).read(name)
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        (**self).write(name, bytes)
    }

    fn sync_file(&mut self, name: &str) -> io::Result<()> {
        (**self).sync_file(name)
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        (**self).rename(from, to)
    }

    fn sync_names(&mut self) -> io::Result<()> {
        (**self).sync_names()
    }
}

/// A directory on disk, with mode 0700. Its files have mode 0600, because they contain session secrets.
pub struct FolderFlash {
    folder: PathBuf,
}

impl FolderFlash {
    /// Opens the folder and creates it if it is not there.
    pub fn open(folder: &Path) -> io::Result<Self> {
        // Even a needless attempt blocks in a frozen file system.
        if !folder.is_dir() {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        }
        Ok(FolderFlash::at(folder))
    }

    /// The folder need not exist yet.
    pub(crate) fn at(folder: &Path) -> Self {
        FolderFlash { folder: folder.to_owned() }
    }

    /// Opens a folder that must exist already; creates nothing.
    pub fn existing(folder: &Path) -> io::Result<Self> {
        fs::metadata(folder)?;
        Ok(FolderFlash::at(folder))
    }
}

/// Whether the file system, or the folder's own mode or attributes, forbid its owner to write.
pub(crate) fn is_read_only(folder: &Path) -> bool {
    let existing = folder.ancestors().find(|it| it.exists()).unwrap_or(folder);
    matches!(access(existing, Access::WRITE_OK), Err(Errno::ROFS | Errno::PERM))
        || folder.metadata().is_ok_and(|it| it.permissions().readonly())
}

impl Flash for FolderFlash {
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.folder.join(name)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o600);
        let mut file = options.open(self.folder.join(name))?;
        file.write_all(bytes)?;
        if bytes.is_empty() {
            return file.set_len(0);
        }
        // Truncating frees blocks, which another program could take.
        if file.metadata()?.len() > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        let _unsupported = fallocate(&file, FallocateFlags::KEEP_SIZE, 0, ALLOCATED_BYTES);
        Ok(())
    }

    fn sync_file(&mut self, name: &str) -> io::Result<()> {
        File::open(self.folder.join(name))?.sync_all()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.folder.join(from), self.folder.join(to))
    }

    fn sync_names(&mut self) -> io::Result<()> {
        File::open(&self.folder)?.sync_all()
    }
}

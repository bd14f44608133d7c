//! A disk wrapper that denies access to the archive path unless the directory there is this node's archive.

use super::identity::{AcceptedLoss, ArchiveIdentity};
use crate::disk::{Disk, DiskFile, DiskLock};
use parking_lot::Mutex;
use platform::entropy::Entropy;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

/// Checks the archive's id before each access below it. An unknown archive reads as missing, and cannot be written.
pub struct ArchiveGuard {
    identity: ArchiveIdentity,
    entropy: Arc<dyn Entropy>,
    recording: Mutex<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

impl ArchiveGuard {
    #[must_use]
    pub fn new(identity: ArchiveIdentity, entropy: Arc<dyn Entropy>) -> Self {
        ArchiveGuard { identity, entropy, recording: Mutex::new(()) }
    }

    fn disk_for(&self, path: &Path, access: Access) -> io::Result<&dyn Disk> {
        if !path.starts_with(&self.identity.archive) {
            return Ok(&*self.identity.disk);
        }
        let kind = if access == Access::Read { ErrorKind::NotFound } else { ErrorKind::Other };
        let is_recorded = || {
            self.identity.check().map(|known| known.is_some()).map_err(|error| io::Error::new(kind, error))
        };
        if !is_recorded()? && (access == Access::Write || self.identity.has_manifest()?) {
            let _recording = self.recording.lock();
            if !is_recorded()? {
                let recorded = self.identity.record(AcceptedLoss::default(), &*self.entropy);
                // An archive that is mounted read-only can still be read.
                if access == Access::Write {
                    recorded?;
                }
            }
        }
        Ok(&*self.identity.disk)
    }
}

impl Disk for ArchiveGuard {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk_for(dir, Access::Write)?.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk_for(dir, Access::Read)?.list(dir)
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk_for(path, Access::Read)?.open_read(path)
    }

    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk_for(path, Access::Write)?.open_write(path)
    }

    fn create_new(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk_for(path, Access::Write)?.create_new(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk_for(to, Access::Write)?.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk_for(to, Access::Write)?.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk_for(path, Access::Write)?.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.identity.disk.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.identity.disk.free_bytes(dir)
    }

    fn are_on_one(&self, dir: &Path, other: &Path) -> io::Result<bool> {
        self.identity.disk.are_on_one(dir, other)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk_for(path, Access::Write)?.lock(path)
    }
}

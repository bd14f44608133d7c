//! Allows only one agent per state directory. The cluster would detect two processes that share a state as a clone.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

const NAME: &str = "lock";

#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("another muster-agent is already using `{}`", .0.display())]
    Held(PathBuf),
    #[error("cannot lock `{}`: {source}", file.display())]
    Io { file: PathBuf, source: io::Error },
}

/// Held until it is dropped or the process exits for any reason.
#[derive(Debug)]
pub struct InstanceLock {
    _file: File,
}

impl InstanceLock {
    pub fn acquire(state_dir: &Path) -> Result<Self, LockError> {
        // A file that is open for writing cannot be on read-only or frozen flash, and prevents a read-only remount.
        match InstanceLock::open(state_dir, OpenOptions::new().read(true)) {
            Err(LockError::Io { .. }) => {}
            taken => return taken,
        }
        let create =
            || InstanceLock::open(state_dir, OpenOptions::new().write(true).create(true).truncate(false));
        drop(create()?);
        // NFS locks only files that are open for writing.
        InstanceLock::open(state_dir, OpenOptions::new().read(true)).or_else(|_| create())
    }

    fn open(state_dir: &Path, options: &OpenOptions) -> Result<Self, LockError> {
        let file = state_dir.join(NAME);
        let opened = options.open(&file).map_err(|source| LockError::Io { file: file.clone(), source })?;
        match opened.try_lock() {
            Ok(()) => Ok(InstanceLock { _file: opened }),
            Err(TryLockError::WouldBlock) => Err(LockError::Held(state_dir.to_owned())),
            Err(TryLockError::Error(source)) => Err(LockError::Io { file, source }),
        }
    }

    /// Whether an agent uses the folder now. This creates no file.
    #[must_use]
    pub fn is_held(state_dir: &Path) -> bool {
        File::open(state_dir.join(NAME))
            .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_agent_on_the_same_state_is_refused_until_the_first_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let first = InstanceLock::acquire(folder.path()).unwrap();
        std::assert_matches!(InstanceLock::acquire(folder.path()), Err(LockError::Held(_)));
        drop(first);
        InstanceLock::acquire(folder.path()).unwrap();
    }
}

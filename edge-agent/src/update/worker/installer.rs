//! Allows only one installer at a time. A hook keeps running after its agent crashes, and two concurrent hooks would
//! corrupt a slot.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An empty file in the update directory. It is the hook's standard input, so the hook holds the lock until it exits.
const LOCK: &str = "installer";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Takes the lock once no hook from an earlier start holds it. This may take as long as a hook may run.
pub(super) async fn lock_installer(folder: &Path, time_limit: Duration) -> io::Result<File> {
    let (file, until) = (folder.join(LOCK), Instant::now() + time_limit);
    let mut is_told = false;
    loop {
        let mut options = OpenOptions::new();
        let lock = options.read(true).write(true).create(true).truncate(true).mode(0o600).open(&file)?;
        match lock.try_lock() {
            Ok(()) => return Ok(lock),
            Err(TryLockError::Error(error)) => return Err(error),
            Err(TryLockError::WouldBlock) if Instant::now() >= until => {
                tracing::warn!("an installer from a previous run has not exited; starting a new one");
                std::fs::remove_file(&file)?;
            }
            Err(TryLockError::WouldBlock) => {
                if !std::mem::replace(&mut is_told, true) {
                    tracing::info!("an installer from a previous run is still running; waiting for it");
                }
                sleep(POLL_INTERVAL).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_orphaned_installer_is_awaited_but_not_indefinitely() {
        let folder = tempfile::tempdir().unwrap();
        let first = lock_installer(folder.path(), Duration::ZERO).await.unwrap();
        let mut hook = std::process::Command::new("/bin/cat").stdin(first).spawn().unwrap();
        assert!(hook.wait().unwrap().success(), "its standard input is empty");

        let first = lock_installer(folder.path(), Duration::ZERO).await.unwrap();
        let mut waiting = Box::pin(lock_installer(folder.path(), Duration::from_mins(1)));
        let waits = tokio::time::timeout(Duration::from_millis(1), &mut waiting).await;
        assert!(waits.is_err());
        drop(first);
        let _second = waiting.await.unwrap();
        let _third = lock_installer(folder.path(), Duration::ZERO).await.unwrap();
    }
}

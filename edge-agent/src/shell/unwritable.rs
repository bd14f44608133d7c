//! Handles flash that is full, or that the kernel remounted read-only after an error. The agent then behaves as if it
//! were offline: hooks run, and apps get the license token until its lease ends. It sends nothing, because a terminal
//! that forgets what it has sent looks like a clone to the cluster.

use fileio::atomic_file::NewFile;
use rustix::io::Errno;
use std::error::Error;
use std::io;
use std::path::Path;
use std::time::Duration;

const TRY_AGAIN_AFTER: Duration = Duration::from_secs(15);
/// More than the agent writes during startup.
const PROBE_BYTES: usize = 32 * 1024;

/// Whether `error` was caused by full or read-only flash.
pub fn is_cause_of(error: &(dyn Error + 'static)) -> bool {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let mut numbers = causes.filter_map(|cause| Errno::from_io_error(cause.downcast_ref::<io::Error>()?));
    numbers.any(|number| [Errno::ROFS, Errno::NOSPC, Errno::DQUOT].contains(&number))
}

/// Returns when a file can be written in `state_dir`.
pub async fn until_writable(state_dir: &Path) {
    let write =
        || NewFile::beside(&state_dir.join("probe"), 0o600)?.with(&vec![1; PROBE_BYTES])?.file().sync_all();
    loop {
        tokio::time::sleep(TRY_AGAIN_AFTER).await;
        if write().is_ok() {
            return;
        }
    }
}

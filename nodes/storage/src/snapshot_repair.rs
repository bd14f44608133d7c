//! Lets a backup ask the running node to check a folder of snapshots at once. Only the node sets a file aside, because the
//! fault may be in the backup's copy.

use crate::backup::files::entries_of;
use crate::snapshot_file::SnapshotFiles;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Backups omit temporary files, and a node removes them when it starts.
const REQUEST_FILE: &str = "check-requested.tmp";
/// Enough to check and write the snapshot of a million devices.
const REPLACED_WITHIN: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl SnapshotFiles {
    /// Whether a check was requested since the last call.
    #[must_use]
    pub fn take_check_request(&self) -> bool {
        let request = self.options.dir.join(REQUEST_FILE);
        self.disk.open_read(&request).is_ok() && self.disk.remove(&request).is_ok()
    }
}

/// Asks the node to check the folder of a damaged file. Returns false if the folder is not writable.
pub(crate) fn request_check(damaged: &Path) -> bool {
    std::fs::write(damaged.with_file_name(REQUEST_FILE), []).is_ok()
}

/// Requests a check, and blocks until the node has written a newer snapshot. Returns false if it has not done so in time.
#[must_use]
pub fn replace(damaged: &Path) -> bool {
    let Some(dir) = damaged.parent().filter(|_| request_check(damaged)) else { return false };
    let is_newer = |file: &PathBuf| file.extension() == damaged.extension() && file.as_path() > damaged;
    let deadline = Instant::now() + REPLACED_WITHIN;
    while Instant::now() < deadline {
        if entries_of(dir).is_ok_and(|files| files.iter().any(is_newer)) {
            return true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    false
}

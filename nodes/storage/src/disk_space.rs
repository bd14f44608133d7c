//! Monitors free disk space. A full disk stops the node, so before that happens the node stops accepting messages and
//! reports why.

use super::disk::Disk;
use platform::ticks;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Free disk space and the reserve, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub free_bytes: u64,
    pub reserve_bytes: u64,
}

impl DiskSpace {
    /// Before the first measurement.
    #[must_use]
    pub fn unknown(reserve_bytes: u64) -> Self {
        DiskSpace { free_bytes: u64::MAX, reserve_bytes }
    }

    /// Whether the node may accept messages.
    #[must_use]
    pub fn is_enough(&self) -> bool {
        self.free_bytes >= self.reserve_bytes
    }
}

pub struct DiskSpaceWatch {
    pub disk: Arc<dyn Disk>,
    /// The data directory.
    pub dir: PathBuf,
    pub space: watch::Sender<DiskSpace>,
}

impl DiskSpaceWatch {
    pub async fn run(self) {
        let mut due = ticks::every(LOOK_EVERY);
        loop {
            due.tick().await;
            let (disk, dir) = (self.disk.clone(), self.dir.clone());
            // An error here does not matter, since writes report a failing disk.
            let Ok(Ok(free_bytes)) = tokio::task::spawn_blocking(move || disk.free_bytes(&dir)).await else {
                continue;
            };
            let now = DiskSpace { free_bytes, ..*self.space.borrow() };
            self.space.send_if_modified(|known| std::mem::replace(known, now) != now);
        }
    }
}

//! Writes and syncs the artifact's file outside the agent's loop. Flash may take seconds for a write, and heartbeats
//! and watchdog messages must not wait for it.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Bytes that are collected before a write.
const WRITE_BYTES: usize = 256 * 1024;
/// Bytes that are written before a sync. Otherwise the last sync of a large artifact would take minutes.
const SYNC_BYTES: usize = 4 * 1024 * 1024;

pub(super) struct Sink {
    /// None during a write, and after a failed one.
    open: Option<OpenFile>,
}

struct OpenFile {
    file: File,
    gathered: Vec<u8>,
    unsynced: usize,
}

impl Sink {
    /// Opened for writing from byte `from` on.
    pub async fn open(file: PathBuf, from: u64) -> io::Result<Self> {
        let open = run_blocking(move || {
            let mut options = OpenOptions::new();
            let mut file = options.write(true).create(true).truncate(false).mode(0o600).open(file)?;
            if from > 0 {
                file.seek(SeekFrom::Start(from))?;
            }
            Ok(OpenFile { file, gathered: Vec::with_capacity(WRITE_BYTES), unsynced: 0 })
        });
        Ok(Sink { open: Some(open.await?) })
    }

    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut open = self.take()?;
        open.gathered.extend_from_slice(bytes);
        if open.gathered.len() >= WRITE_BYTES {
            open = run_blocking(move || open.write()).await?;
        }
        self.open = Some(open);
        Ok(())
    }

    /// Returns when the file and its name in `folder` are durable.
    pub async fn finish(mut self, folder: &Path) -> io::Result<()> {
        let (open, folder) = (self.take()?, folder.to_owned());
        run_blocking(move || {
            open.write()?.file.sync_all()?;
            File::open(folder)?.sync_all()
        })
        .await
    }

    fn take(&mut self) -> io::Result<OpenFile> {
        self.open.take().ok_or_else(|| io::Error::other("an earlier write of the artifact failed"))
    }
}

impl OpenFile {
    fn write(mut self) -> io::Result<Self> {
        self.file.write_all(&self.gathered)?;
        self.unsynced += self.gathered.len();
        self.gathered.clear();
        if self.unsynced >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(self)
    }
}

/// Runs `work` on a thread that may block.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

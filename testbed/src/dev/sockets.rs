//! Where the license sockets of the real agents are.

use anyhow::{Context as _, Result};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The longest path of a Unix socket on Linux.
const PATH_BYTES_MAX: usize = 107;

pub struct LicenseSockets {
    dir: PathBuf,
    _temporary: Option<TempDir>,
}

impl LicenseSockets {
    /// In the run's directory, or in a temporary one if that path is too long for a socket.
    pub(super) fn create(run_dir: &Path) -> Result<Self> {
        let sockets = LicenseSockets { dir: run_dir.to_owned(), _temporary: None };
        if sockets.of_agent(0).as_os_str().len() <= PATH_BYTES_MAX {
            return Ok(sockets);
        }
        let temporary = TempDir::with_prefix("muster-dev-").context("creating a directory for sockets")?;
        control::files::close_dir(temporary.path())?;
        Ok(LicenseSockets { dir: temporary.path().to_owned(), _temporary: Some(temporary) })
    }

    pub(super) fn of_agent(&self, number: usize) -> PathBuf {
        self.dir.join(format!("agent-{number}.sock"))
    }
}

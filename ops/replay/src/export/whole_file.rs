//! Writes a file atomically: it gets its final name only when complete, and an error leaves nothing behind.

use anyhow::{Context as _, Result};
use fileio::atomic_file::NewFile;
use ops_present::unfinished::UnfinishedPath;
use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

/// Only the file's owner can read it, because it contains terminal data.
pub(super) struct WholeFile {
    temporary: NewFile,
    path: PathBuf,
    _begun: UnfinishedPath,
}

impl WholeFile {
    /// Begins a temporary file beside `path`, which is deleted when this is dropped.
    pub(super) fn beside(path: &Path) -> Result<Self> {
        let why = || format!("writing {}", path.display());
        let temporary = NewFile::beside_shared(path, 0o600).with_context(why)?;
        let begun = UnfinishedPath::at(temporary.temporary_path().to_owned());
        Ok(WholeFile { temporary, path: path.to_owned(), _begun: begun })
    }

    pub(super) fn writer(&self) -> Result<BufWriter<File>> {
        let file = self.temporary.file().try_clone();
        Ok(BufWriter::new(file.with_context(|| format!("writing {}", self.path.display()))?))
    }

    /// Syncs the file to disk and renames it to its final name.
    pub(super) fn appear(self) -> Result<()> {
        self.temporary.replace().with_context(|| format!("writing {}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ops_present::unfinished::remove_all;

    #[test]
    #[allow(clippy::unwrap_used, reason = "a test that panics has failed")]
    fn an_immediate_exit_keeps_finished_files_and_removes_temporary_ones() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        WholeFile::beside(&path("whole")).unwrap().appear().unwrap();
        let half = WholeFile::beside(&path("half")).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
        // Simulates a second Ctrl-C, which runs no destructors.
        remove_all();
        assert!(path("whole").exists() && !half.temporary.temporary_path().exists());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}

//! Creates a data directory atomically: it gets its final name only when complete, and an error leaves nothing behind.

use anyhow::{Context as _, Result};
use events::keyring::Keyring;
use nodes_client::exit::{USAGE, coded};
use ops_present::unfinished::UnfinishedPath;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A temporary folder beside the final one, which is deleted when this is dropped.
pub(super) struct PendingFolder {
    folder: TempDir,
    _begun: UnfinishedPath,
    data: PathBuf,
    keyring: PathBuf,
}

impl PendingFolder {
    /// Refuses existing names, so that no log and no keyring is overwritten.
    pub(super) fn beside(data: &Path, keyring: &Path) -> Result<Self> {
        for taken in [data, keyring] {
            if std::fs::symlink_metadata(taken).is_ok() {
                let what = format!("{} already exists; choose another name, or remove it", taken.display());
                return Err(coded(USAGE, what));
            }
        }
        if keyring.starts_with(data) {
            let what = "the keyring must not be in the data directory; choose another --keyring";
            return Err(coded(USAGE, what));
        }
        let name = data
            .file_name()
            .context("the directory needs a name")
            .map_err(|e| coded(USAGE, e.to_string()))?;
        let parent = data.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let folder = tempfile::Builder::new()
            .prefix(&format!(".{}.", name.to_string_lossy()))
            .suffix(".unfinished")
            .tempdir_in(parent)
            .map_err(|error| {
                coded(USAGE, format!("creating a directory in {}: {error}", parent.display()))
            })?;
        let begun = UnfinishedPath::at(folder.path().to_owned());
        Ok(PendingFolder { folder, _begun: begun, data: data.to_owned(), keyring: keyring.to_owned() })
    }

    /// The temporary data folder.
    pub(super) fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Like every keyring, the file is readable only by its owner.
    pub(super) fn write_keyring(&self, keyring: &Keyring) -> Result<()> {
        nodes_client::files::write_secret(
            &self.folder.path().join("keyring.json"),
            keyring.to_json().as_bytes(),
        )
    }

    /// Gives both their final names: the keyring first, so that there is never a log without its keyring.
    pub(super) fn appear(self) -> Result<()> {
        let (keyring, data) = (self.folder.path().join("keyring.json"), self.data());
        // Unlike a rename, a hard link never replaces a file that was created meanwhile.
        std::fs::hard_link(&keyring, &self.keyring)
            .or_else(|_| copy_new(&keyring, &self.keyring))
            .with_context(|| format!("writing {}", self.keyring.display()))?;
        std::fs::rename(&data, &self.data)
            .inspect_err(|_| drop(std::fs::remove_file(&self.keyring)))
            .with_context(|| format!("renaming the finished directory to {}", self.data.display()))?;
        Ok(())
    }
}

/// Copies a keyring to another file system.
fn copy_new(from: &Path, to: &Path) -> std::io::Result<()> {
    let text = zeroize::Zeroizing::new(std::fs::read(from)?);
    let mut options = std::fs::OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(0o600).open(to)?;
    file.write_all(&text)?;
    file.sync_all()
}

//! Detects a copied state directory by a file that contains its own inode number (protocol.md rule 8). If somebody
//! copies the files into an image, a slot or another terminal, the copy has another inode. This does not detect a
//! copy of the whole partition.

use fileio::atomic_file::NewFile;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const NAME: &str = "home";

/// The result of comparing the number in the file with the file's inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderOrigin {
    /// The file does not exist yet, or cannot be read.
    Unknown,
    Same,
    Moved {
        born: u64,
        here: u64,
    },
}

#[derive(Serialize, Deserialize)]
struct OriginFile {
    inode: u64,
}

/// Compares the number in the file with the file's inode, without changing anything.
#[must_use]
pub fn look(state_dir: &Path) -> FolderOrigin {
    let file = state_dir.join(NAME);
    let origin = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice::<OriginFile>(&bytes).ok());
    match (origin, fs::metadata(&file)) {
        (Some(OriginFile { inode }), Ok(metadata)) if inode == metadata.ino() => FolderOrigin::Same,
        (Some(OriginFile { inode }), Ok(metadata)) => {
            FolderOrigin::Moved { born: inode, here: metadata.ino() }
        }
        _ => FolderOrigin::Unknown,
    }
}

/// Writes the file if there is none.
pub fn settle(state_dir: &Path) -> io::Result<FolderOrigin> {
    let found = look(state_dir);
    if found != FolderOrigin::Unknown {
        return Ok(found);
    }
    let new = NewFile::beside(&state_dir.join(NAME), 0o600)?;
    let origin = OriginFile { inode: new.file().metadata()?.ino() };
    new.with(&serde_json::to_vec(&origin)?)?.replace()?;
    Ok(FolderOrigin::Same)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copied_state_directory_is_distinguished_from_one_created_in_place() {
        let (folder, image) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        assert_eq!(look(folder.path()), FolderOrigin::Unknown);
        assert_eq!(settle(folder.path()).unwrap(), FolderOrigin::Same);
        assert_eq!(settle(folder.path()).unwrap(), FolderOrigin::Same);
        fs::copy(folder.path().join(NAME), image.path().join(NAME)).unwrap();
        std::assert_matches!(settle(image.path()).unwrap(), FolderOrigin::Moved { .. });
    }

    #[test]
    fn a_torn_file_is_rewritten() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(NAME), "{\"ino").unwrap();
        assert_eq!(settle(folder.path()).unwrap(), FolderOrigin::Same);
        assert_eq!(look(folder.path()), FolderOrigin::Same);
    }
}

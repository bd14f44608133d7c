//! Deletes the artifact on a full disk. It can be downloaded again, while the agent must be able to write its state.

use super::store::{artifact, discard};
use super::updater::folder;
use rustix::fs::statvfs;
use std::io;
use std::path::Path;

/// Enough space to write all of the agent's own files again, in bytes.
const STATE_BYTES: u64 = 256 * 1024;
/// Space on the disk that updates must not use, in bytes.
const RESERVED_BYTES: u64 = 16 * 1024 * 1024;

/// Whether there is enough space for more bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FreeSpace {
    Enough,
    /// Other files use the space.
    NotNow,
    /// The disk is too small.
    Never,
}

pub(super) fn room_for(folder: &Path, bytes: u64) -> io::Result<FreeSpace> {
    let disk = statvfs(folder)?;
    let need = bytes.saturating_add(RESERVED_BYTES);
    let has = |blocks: u64| blocks.saturating_mul(disk.f_frsize) >= need;
    Ok(match (has(disk.f_bavail), has(disk.f_blocks)) {
        (true, _) => FreeSpace::Enough,
        (false, true) => FreeSpace::NotNow,
        (false, false) => FreeSpace::Never,
    })
}

/// Deletes the artifact in this folder if there is not enough space left for the agent's state.
pub(super) fn delete_artifact_if_full(folder: &Path) -> io::Result<()> {
    if free_bytes(folder)? < STATE_BYTES { discard(folder) } else { Ok(()) }
}

/// Bytes that may still be written there.
fn free_bytes(folder: &Path) -> io::Result<u64> {
    let disk = statvfs(folder)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Deletes the artifact if there is not enough space for the agent's state, and returns whether it did.
pub fn free_space_for_state(state_dir: &Path) -> io::Result<bool> {
    give_way_at(state_dir, free_bytes(state_dir)?)
}

fn give_way_at(state_dir: &Path, free: u64) -> io::Result<bool> {
    let folder = folder(state_dir);
    if free >= STATE_BYTES || !artifact(&folder).exists() {
        return Ok(false);
    }
    discard(&folder).map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_artifact_is_deleted_only_when_the_state_has_no_free_space() {
        let state_dir = tempfile::tempdir().unwrap();
        assert!(!give_way_at(state_dir.path(), 0).unwrap(), "there is none");
        let folder = folder(state_dir.path());
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(artifact(&folder), [0; 100]).unwrap();
        assert!(!give_way_at(state_dir.path(), STATE_BYTES).unwrap());
        assert!(artifact(&folder).exists());
        assert!(give_way_at(state_dir.path(), STATE_BYTES - 1).unwrap());
        assert!(!artifact(&folder).exists());
    }
}

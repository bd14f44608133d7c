//! Keeps files usable for a service's user when root runs a command on that service's directories.

use crate::atomic_file::folder_of;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

/// Changes the owner of a file that root has just created at `path` to the owner of its directory. Files of other users
/// are unchanged.
pub fn inherit(file: &File, path: &Path) {
    if let (Ok(own), Ok(folder)) = (file.metadata(), fs::metadata(folder_of(path)))
        && own.uid() == 0
        && folder.uid() != 0
    {
        // Some file systems have no owners, and root in a container may lack the capability.
        let _ = fchown(file, Some(folder.uid()), Some(folder.gid()));
    }
}

/// As [`inherit`], but only if the file will replace one that the directory's owner has now.
pub(crate) fn preserve(file: &File, path: &Path) {
    if let (Ok(old), Ok(folder)) = (fs::symlink_metadata(path), fs::metadata(folder_of(path)))
        && old.uid() == folder.uid()
    {
        inherit(file, path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::atomic_file::replace;
    use std::os::unix::fs::chown;

    #[test]
    fn a_file_that_root_replaces_keeps_its_owner_and_a_new_secret_stays_private() {
        let folder = tempfile::tempdir().unwrap();
        let (keyring, token) = (folder.path().join("keyring.json"), folder.path().join("token"));
        fs::write(&keyring, "old").unwrap();
        if [folder.path(), &keyring].iter().any(|path| chown(path, Some(990), Some(991)).is_err()) {
            return testkit::skip("needs root");
        }
        [&keyring, &token].iter().for_each(|path| replace(path, b"new", 0o600).unwrap());
        let owner = |path: &Path| path.metadata().map(|file| (file.uid(), file.gid())).unwrap();
        assert_eq!((owner(&keyring), owner(&token)), ((990, 991), (0, 0)));
    }
}

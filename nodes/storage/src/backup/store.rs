//! The folder of one node's backups: its lock, its owner, damaged files that backups share, and pruning.

use super::files::{self, entries_of};
use super::{Backup, BackupError, folder_of_node, folders_of, numbered_in};
use crate::config::StorageConfig;
use crate::disk::{Disk, DiskLock, OsDisk};
use crate::error::StorageError;
use crate::files::remove_if_there;
use events::ids::Generation;
use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

const LOCK_FILE: &str = "lock";
/// Locked during an upload, and contains the name of its backup.
const UPLOAD_LOCK_FILE: &str = "upload.lock";
const DAMAGE_FILE: &str = "damaged.txt";
/// A backup is renamed to this before it is deleted, so that a partly deleted backup is never mistaken for a complete
/// one.
const PRUNED_FOLDER: &str = "pruned";

/// Which backups to keep. The newest one always stays.
#[derive(Clone, Copy, Debug)]
pub struct KeepPolicy {
    pub last: usize,
    /// Keep the newest backup of each day (UTC), for this many days that have a backup.
    pub daily: usize,
}

/// The locked folder `DIR/node-<n>`.
pub struct BackupStore {
    pub(super) dir: PathBuf,
    _lock: Box<dyn DiskLock>,
}

impl BackupStore {
    /// Creates the directory if it is missing. When run as root, assigns it to the owner of the data directory.
    pub fn open(config: &StorageConfig, to: &Path) -> Result<BackupStore, BackupError> {
        let dir = folder_of_node(to, config.node);
        let absolute = std::path::absolute(&dir).map_err(StorageError::io("finding", &dir))?;
        let existing = absolute.ancestors().find(|dir| dir.exists()).unwrap_or(&absolute);
        let real = existing.canonicalize().unwrap_or_default();
        let is_around = |source: &PathBuf| source.canonicalize().is_ok_and(|source| real.starts_with(source));
        if let Some(source_dir) = folders_of(config).into_iter().map(|(_, dir)| dir).find(is_around) {
            return Err(BackupError::InsideSource { to: to.to_owned(), source_dir });
        }
        let no_log = |_| BackupError::NoLog { dir: config.data_directory.clone() };
        let owner = config.data_directory.metadata().map_err(no_log)?;
        OsDisk.create_dir(&dir).map_err(StorageError::io("creating", &dir))?;
        let first_new = absolute.ancestors().take_while(|dir| *dir != existing).last();
        if owner.uid() != 0 {
            let tops = [first_new.unwrap_or(&dir).to_owned()]
                .into_iter()
                .chain(entries_of(&dir).unwrap_or_default());
            tops.filter(|top| top.symlink_metadata().is_ok_and(|top| top.uid() == 0))
                .for_each(|top| give(&top, &owner));
        }
        let lock = OsDisk.lock(&dir.join(LOCK_FILE)).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => BackupError::Busy { dir: dir.clone() },
            ErrorKind::PermissionDenied => BackupError::ForeignFiles { path: dir.clone() },
            _ => StorageError::io("locking", &dir)(error).into(),
        })?;
        Ok(BackupStore { dir, _lock: lock })
    }

    /// Unlocks the store for further backups, which do not prune `backup` until the returned lock is dropped. Only one
    /// upload runs at a time.
    pub fn begin_upload(self, backup: &Backup) -> Result<Box<dyn DiskLock>, BackupError> {
        let path = self.dir.join(UPLOAD_LOCK_FILE);
        let lock = OsDisk.lock(&path).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => BackupError::UploadRunning,
            _ => StorageError::io("locking", &path)(error).into(),
        })?;
        let name = backup.dir.file_name().unwrap_or_default().as_encoded_bytes();
        std::fs::write(&path, name).map_err(StorageError::io("writing", &path))?;
        Ok(lock)
    }

    fn backup_being_uploaded(&self) -> Option<PathBuf> {
        let path = self.dir.join(UPLOAD_LOCK_FILE);
        let name = std::fs::read_to_string(&path).ok()?;
        OsDisk.lock(&path).is_err().then(|| self.dir.join(name))
    }

    /// Deletes the backups that the policy does not keep, and returns them. Backups of a replaced history never displace
    /// those of a current one, whose longest backup always stays.
    pub fn prune(&self, keep: KeepPolicy, newest: &Backup) -> Result<Vec<PathBuf>, StorageError> {
        let trash = self.dir.join(PRUNED_FOLDER);
        files::remove_folder(&trash)?;
        let all: Vec<_> = numbered_in(&self.dir)?.into_iter().map(|(_, dir)| dir).collect();
        let open = |dir: &PathBuf| Backup::open_at(dir, newest.summary.cluster, None, &newest.keys).ok();
        let identified: Vec<_> =
            all.iter().filter_map(open).filter(|it| it.history().generation > Generation(0)).collect();
        let replaced = super::identity::replaced_generations(identified.iter());
        let generations: BTreeSet<_> = identified.iter().map(|it| it.history().generation).collect();
        let mut pruned = keep.rejects(all);
        let uploading = self.backup_being_uploaded();
        pruned.retain(|dir| Some(dir) != uploading.as_ref());
        for generation in generations.difference(&replaced) {
            let own = || identified.iter().filter(|it| it.history().generation == *generation);
            let longest = own().rev().max_by_key(|it| it.summary.last_index).map(|it| &it.dir);
            let rejected = keep.rejects(own().map(|it| it.dir.clone()).collect());
            pruned.retain(|dir| {
                Some(dir) != longest && (rejected.contains(dir) || own().all(|it| it.dir != *dir))
            });
        }
        for dir in &pruned {
            std::fs::rename(dir, &trash).map_err(StorageError::io("removing", dir))?;
            files::remove_folder(&trash)?;
        }
        Ok(pruned)
    }

    /// The files that a check found damaged.
    pub(super) fn noted_damage(&self) -> BTreeSet<PathBuf> {
        let text = std::fs::read_to_string(self.dir.join(DAMAGE_FILE)).unwrap_or_default();
        text.lines().map(PathBuf::from).collect()
    }

    /// Replaces damaged files in earlier backups with the files from `good`, where the two should be identical.
    pub(super) fn repair(&self, good: &Backup, names: &BTreeSet<PathBuf>) -> Result<(), StorageError> {
        for (_, dir) in
            numbered_in(&self.dir)?.into_iter().filter(|(_, dir)| !names.is_empty() && *dir != good.dir)
        {
            let Ok(earlier) = Backup::open_at(&dir, good.summary.cluster, None, &good.keys) else { continue };
            for (name, digest) in &earlier.digests {
                if let Some(copy) = names.iter().find(|copy| good.digests.get(*copy) == Some(digest)) {
                    files::link(&good.dir.join(copy), &dir.join(name))?;
                }
            }
        }
        remove_if_there(&OsDisk, &self.dir.join(DAMAGE_FILE))
    }
}

impl KeepPolicy {
    /// Returns the backups that the policy does not keep. `backups` is sorted newest first.
    fn rejects(self, backups: Vec<PathBuf>) -> Vec<PathBuf> {
        let mut days = BTreeSet::new();
        let mut is_kept = |at: usize, dir: &Path| {
            let name = dir.file_name().unwrap_or_default().to_string_lossy();
            // Never prune a directory that a user has renamed.
            let Some((day, _)) =
                name.split_once('-').and_then(|(_, time)| time.strip_suffix('Z')?.split_once('T'))
            else {
                return true;
            };
            let is_daily = days.len() < self.daily && days.insert(day.to_owned());
            is_daily || at < self.last.max(1)
        };
        backups.into_iter().enumerate().filter(|(at, dir)| !is_kept(*at, dir)).map(|(_, dir)| dir).collect()
    }
}

/// Tells the next backup to replace these files, if `backup` is still where it was taken.
pub(super) fn note_damage(backup: &Path, names: &[&Path]) {
    let Some(dir) = backup.parent().filter(|dir| dir.join(LOCK_FILE).exists()) else { return };
    let path = dir.join(DAMAGE_FILE);
    let lines: String = names.iter().map(|name| format!("{}\n", name.display())).collect();
    // The folder may be mounted read-only.
    if let Ok(mut file) = File::options().append(true).create(true).open(&path) {
        fileio::owner::inherit(&file, &path);
        let _ = file.write_all(lines.as_bytes());
    }
}

/// Changes the owner of a file or directory tree. Does nothing unless run as root, and does not follow symbolic links.
fn give(path: &Path, owner: &Metadata) {
    let is_given = lchown(path, Some(owner.uid()), Some(owner.gid())).is_ok();
    if is_given && path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
        entries_of(path).unwrap_or_default().iter().for_each(|entry| give(entry, owner));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pruning_keeps_the_last_backups_one_for_each_day_and_renamed_ones() {
        let names = [
            "000007-2026-12-26T120500Z",
            "000006-2026-12-26T120000Z",
            "000005-2026-12-26T115500Z",
            "000004-2026-12-24T235500Z",
            "000003-2026-12-24T235000Z",
            "000002-before-upgrade",
            "000001-2026-12-23T235500Z",
        ];
        let pruned = |last, daily| -> Vec<_> {
            let pruned = KeepPolicy { last, daily }.rejects(names.map(PathBuf::from).to_vec());
            pruned.iter().map(|dir| dir.to_string_lossy()[5..6].to_owned()).collect()
        };
        assert_eq!(pruned(2, 2), ["5", "3", "1"]);
        assert_eq!(pruned(0, 0), ["6", "5", "4", "3", "1"]);
        assert_eq!(pruned(0, 9), ["6", "5", "3"]);
    }
}

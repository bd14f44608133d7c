//! Selects the backup to restore from a directory that contains one backup, one node's backups, or several nodes'
//! backups.

use super::files::entries_of;
use super::{
    Backup, BackupError, DATA, DIGESTS_FILE, SUMMARY_FILE, UNFINISHED_FOLDER, folder_of_node, numbered_in,
};
use crate::config::NodeConfig;
use crate::storage::error::StorageError;
use events::ids::{ClusterId, NodeId};
use events::log::keys::SegmentKeys;
use events::log::segment::HeaderKeyError;
use std::path::{Path, PathBuf};

/// The complete backups that were found, the newest first, and why others were skipped.
type Candidates = (Vec<Backup>, Vec<BackupError>);

impl Backup {
    /// Opens the backup in `from`, or the newest one of this node below it.
    pub fn open(from: &Path, config: &NodeConfig, keys: &SegmentKeys) -> Result<Backup, BackupError> {
        let own = folder_of_node(from, config.node);
        let parent = if own.is_dir() { own } else { from.to_owned() };
        if let Some((_, newest)) = numbered_in(&parent)?.first() {
            return Backup::open_at(newest, config.cluster, Some(config.node), keys);
        }
        let none = BackupError::NoBackupOfNode { dir: from.to_owned(), node: config.node };
        let (found, skipped) = newest_in(&parent, config.cluster, Some(config.node), keys)?;
        found.into_iter().next().ok_or_else(|| skipped.into_iter().next().unwrap_or(none))
    }

    /// Opens the newest complete backup of each node below `from`, the newest first. There is at least one.
    pub fn open_newest_of_each(
        from: &Path,
        cluster: ClusterId,
        keys: &SegmentKeys,
    ) -> Result<Candidates, BackupError> {
        let (mut found, mut skipped) = (Vec::new(), Vec::new());
        for parent in [from.to_owned()].into_iter().chain(node_folders_in(from)) {
            let (newest, errors) = newest_in(&parent, cluster, None, keys)?;
            found.extend(newest.into_iter().next());
            skipped.extend(errors);
        }
        found.sort_by_key(|backup: &Backup| std::cmp::Reverse(backup.summary.taken_at));
        match found.is_empty() {
            true => Err(skipped.into_iter().next().unwrap_or(BackupError::NoBackup { dir: from.to_owned() })),
            false => Ok((found, skipped)),
        }
    }

    /// Finds the newest sibling backup in which each of the `damaged` files is either intact or not needed.
    pub(super) fn sibling_without(&self, damaged: &[&Path]) -> Option<PathBuf> {
        let mut siblings = entries_of(self.dir.parent()?).ok()?;
        siblings.retain(|dir| *dir != self.dir && !dir.ends_with(UNFINISHED_FOLDER));
        siblings.sort_unstable();
        let (cluster, node) = (self.summary.cluster, Some(self.summary.node));
        let is_usable = |other: &Backup| {
            damaged.iter().all(|name| !other.digests.contains_key(*name) || other.is_intact(name))
        };
        let opened =
            siblings.iter().rev().filter_map(|dir| Backup::open_at(dir, cluster, node, &self.keys).ok());
        opened.into_iter().find(is_usable).map(|backup| backup.dir)
    }
}

/// The folders `node-<n>` in `dir`.
pub(super) fn node_folders_in(dir: &Path) -> Vec<PathBuf> {
    let is_of_node = |path: &PathBuf| {
        let number = path.file_name().and_then(|name| name.to_str()?.strip_prefix("node-"));
        number.is_some_and(|number| number.parse::<NodeId>().is_ok())
    };
    let mut folders = entries_of(dir).unwrap_or_default();
    folders.retain(is_of_node);
    folders.sort_unstable();
    folders
}

/// Whether the error concerns a key newer than those in `keys`. A missing key with a lower number was retired.
pub(super) fn is_keyring_older(error: &StorageError, keys: &SegmentKeys) -> bool {
    matches!(error, StorageError::Key { source: HeaderKeyError::UnknownKey { id }, .. } if *id > keys.newest().id())
}

fn is_backup(dir: &Path) -> bool {
    [SUMMARY_FILE, DIGESTS_FILE, DATA].iter().any(|name| dir.join(name).exists())
}

/// `parent` itself, or the backups directly below it: numbered ones, or copies under any name.
fn newest_in(
    parent: &Path,
    cluster: ClusterId,
    node: Option<NodeId>,
    keys: &SegmentKeys,
) -> Result<Candidates, BackupError> {
    let numbered: Vec<_> = numbered_in(parent)?.into_iter().map(|(_, dir)| dir).collect();
    let is_in_order = !numbered.is_empty();
    let dirs = match (is_backup(parent), is_in_order) {
        (_, true) => numbered,
        (true, false) => vec![parent.to_owned()],
        (false, false) => entries_of(parent)?.into_iter().filter(|dir| is_backup(dir)).collect(),
    };
    let (mut found, mut skipped) = (Vec::new(), Vec::new());
    for dir in dirs {
        match Backup::open_at(&dir, cluster, node, keys).and_then(|it| it.check_presence().map(|()| it)) {
            Ok(backup) if is_in_order => return Ok((vec![backup], skipped)),
            Ok(backup) => found.push(backup),
            Err(BackupError::Storage(error)) if is_keyring_older(&error, keys) => {
                return Err(BackupError::OldKeyring(error));
            }
            Err(error) => skipped.push(error),
        }
    }
    found.sort_by_key(|backup: &Backup| std::cmp::Reverse(backup.summary.taken_at));
    Ok((found, skipped))
}

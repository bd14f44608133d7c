//! Puts a backup into an empty data directory.
//!
//! ```text
//!   `restoring` ──▶ files, each compared with its digest ──▶ `restored.json` ──▶ `restoring` is removed
//!   a node refuses to start; a restore begins again           the node starts a new generation, and removes it
//! ```

use super::files::{self, files_below};
use super::{ARCHIVE, Backup, BackupError, DATA, ReportProgress, sources};
use crate::config::NodeConfig;
use crate::storage::disk::OsDisk;
use crate::storage::error::StorageError;
use crate::storage::files::remove_if_there;
use crate::storage::retention::MANIFEST_FILE;
use crate::storage::{LOG_FOLDER, json_file, log};
use events::ids::{Generation, NodeId};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Is in the data directory while a restore is not finished.
pub const RESTORING_FILE: &str = "restoring";
/// Is in the data directory until the cluster has the generation that this file names, or a later one.
pub const RESTORED_FILE: &str = "restored.json";

/// The generation of a restore is its time in seconds. A counter would repeat when one backup is restored twice, and
/// terminals would then ignore directives as old.
#[must_use]
pub fn generation_at(now: Timestamp) -> Generation {
    Generation::try_from(now.as_millis() / 1000).unwrap_or(Generation::MAX)
}

/// What `restored.json` says.
#[derive(Serialize, Deserialize)]
pub struct RestoreNote {
    pub generation: Generation,
    /// The members that the node does not wait for.
    pub without: Vec<NodeId>,
}

pub enum RestoreOutcome {
    Restored,
    /// An archive survived, so that of the backup was not needed.
    KeptArchive,
    /// The node still waited for other members, and only its note was changed.
    RestoredBefore,
}

/// Restores the data directory, and the archive if it is gone. No file that was there is changed.
pub fn restore(
    backup: &Backup,
    config: &NodeConfig,
    without: Vec<NodeId>,
    now: Timestamp,
    progress: ReportProgress<'_>,
) -> Result<RestoreOutcome, BackupError> {
    backup.check_presence()?;
    let data = &config.data_directory;
    let (marker, note_file) = (data.join(RESTORING_FILE), data.join(RESTORED_FILE));
    let note = RestoreNote { generation: generation_at(now), without };
    if note_file.exists() && !marker.exists() && !note.without.is_empty() {
        let _lock = log::prepare(&OsDisk, &data.join(LOG_FOLDER))?;
        json_file::persist(&OsDisk, &note_file, &note)?;
        hand_over(data, nearest_existing(data).1, &[note_file]);
        return Ok(RestoreOutcome::RestoredBefore);
    }
    let mut targets = sources(config);
    let is_in_archive =
        |file: &Path| targets.iter().any(|(name, dir)| *name == ARCHIVE && file.starts_with(dir));
    let present = || -> Result<Vec<PathBuf>, StorageError> {
        let files = files_below(data)?.into_iter().map(|(file, _)| file);
        Ok(files.filter(|file| *file != marker && !is_in_archive(file)).collect())
    };
    let remove_all = || present()?.iter().try_for_each(|file| remove_if_there(&OsDisk, file));
    if let Some(file) = present()?.pop().filter(|_| !marker.exists()) {
        return Err(BackupError::NotEmpty { file });
    }
    let owners: Vec<_> = targets.iter().map(|(_, dir)| nearest_existing(dir)).collect();
    let _lock = log::prepare(&OsDisk, &data.join(LOG_FOLDER))?;
    File::create(&marker).map_err(StorageError::io("creating", &marker))?;
    files::sync_folders(data, std::slice::from_ref(&marker))?;
    remove_all()?;

    let kept_archive = targets.iter().any(|(name, dir)| *name == ARCHIVE && dir.join(MANIFEST_FILE).exists());
    targets.retain(|(name, _)| *name == DATA || !kept_archive);
    let mut done = 0;
    for ((name, dir), (top, owner)) in targets.iter().zip(owners) {
        let mut written = copy_folder(backup, name, dir, &mut |bytes| {
            done += bytes;
            progress(done, backup.summary.bytes);
        })?;
        if *name == DATA {
            json_file::persist(&OsDisk, &note_file, &note)?;
            written.extend([note_file.clone(), data.join(LOG_FOLDER).join("lock")]);
        }
        hand_over(&top, owner, &written);
        files::sync_folders(&top, &written)?;
    }
    remove_if_there(&OsDisk, &marker)?;
    files::sync_folders(data, &[marker])?;
    Ok(if kept_archive { RestoreOutcome::KeptArchive } else { RestoreOutcome::Restored })
}

/// Copies one folder of the backup, and returns the files in their new place. Manifests come last, since an archive with
/// its manifest counts as complete.
fn copy_folder(
    backup: &Backup,
    folder: &str,
    to: &Path,
    count: &mut dyn FnMut(u64),
) -> Result<Vec<PathBuf>, BackupError> {
    let mut names: Vec<&Path> =
        backup.digests.keys().filter_map(|name| name.strip_prefix(folder).ok()).collect();
    names.sort_by_key(|name| (name.ends_with(MANIFEST_FILE), *name == Path::new(MANIFEST_FILE)));
    for name in &names {
        let (in_backup, target) = (Path::new(folder).join(name), to.join(name));
        let (file, digest) = (backup.dir.join(&in_backup), &backup.digests[&in_backup]);
        if target.exists() {
            match files::digest_of(&target)?.0 == *digest {
                true => continue,
                false => return Err(BackupError::NotEmpty { file: target }),
            }
        }
        let opened = File::open(&file).and_then(|source| Ok((source.metadata()?, source)));
        let (metadata, source) = opened.map_err(StorageError::io("opening", &file))?;
        let temporary = target.with_extension("tmp");
        if files::copy(&source, &metadata, &temporary)? != *digest {
            remove_if_there(&OsDisk, &temporary)?;
            return Err(BackupError::Damaged { file });
        }
        std::fs::rename(&temporary, &target).map_err(StorageError::io("renaming to", &target))?;
        count(metadata.len());
    }
    Ok(names.into_iter().map(|name| to.join(name)).collect())
}

/// The folder itself or the nearest one above it that exists, with its user and group.
fn nearest_existing(dir: &Path) -> (PathBuf, Option<(u32, u32)>) {
    let existing = dir.ancestors().find_map(|dir| Some((dir, dir.metadata().ok()?)));
    existing.map_or((dir.to_owned(), None), |(dir, it)| (dir.to_owned(), Some((it.uid(), it.gid()))))
}

/// Gives new files to the owner of the folder above them: root restores, and the node runs as another user. Only root may
/// do so, and the files of any other user are right as they are.
fn hand_over(top: &Path, owner: Option<(u32, u32)>, files: &[PathBuf]) {
    let paths: BTreeSet<&Path> = files.iter().flat_map(|file| file.ancestors()).collect();
    for path in paths.into_iter().filter(|path| path.starts_with(top) && *path != top) {
        let _ = std::os::unix::fs::chown(path, owner.map(|(user, _)| user), owner.map(|(_, group)| group));
    }
}

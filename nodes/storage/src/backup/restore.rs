//! Restores a backup into an empty data directory.
//!
//! ```text
//!   write `restoring` ──▶ copy files, verifying digests ──▶ write `restored.json` ──▶ remove `restoring`
//!
//!   while `restoring` exists:       the node refuses to start, and a restore starts over
//!   while `restored.json` exists:   the node starts a new generation, and then removes the file
//! ```

use super::files::{self, files_below};
use super::listing::NOT_BACKED_UP;
use super::{ARCHIVE, Backup, BackupError, DATA, ReportProgress, Selection, UndoneChange, folders_of};
use crate::bootstrap::BIRTH_FILE;
use crate::config::StorageConfig;
use crate::disk::{DiskLock, OsDisk};
use crate::error::StorageError;
use crate::files::{remove_if_there, replace_file, sync_dir, write_file};
use crate::history_record::{HistoryRecord, REHEARSAL_FILE, RecordedMember};
use crate::retention::{MANIFEST_FILE, Manifest, RetiredSegments};
use crate::segment_file::Owner;
use crate::{LOG_FOLDER, json_file, log};
use data_encoding::BASE64;
use events::ids::{Epoch, Generation, LogIndex, NodeId};
use events::keyring::{Keyring, Purpose};
use events::log::takeover::Lineage;
use events::time::Timestamp;
use events::vocabulary::restore::ChangeOrigin;
use platform::entropy::{EntropyRng, OsEntropy};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::File;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// A marker in the data directory while a restore is unfinished. It lists the archives that the restore has set aside.
pub const RESTORING_FILE: &str = "restoring";
/// A marker in the data directory until the cluster reaches the generation that it names, or a later one.
pub const RESTORED_FILE: &str = "restored.json";

/// A restore's generation is its time in seconds, unless a higher one already exists. A counter would repeat if one
/// backup were restored twice, and terminals would then ignore commands as outdated.
#[must_use]
pub fn generation_at(now: Timestamp) -> Generation {
    u32::try_from(now.as_millis() / 1000).map_or(Generation::MAX, Generation)
}

/// The contents of `restored.json`.
#[derive(Default, Serialize, Deserialize)]
pub struct RestoreNote {
    pub generation: Generation,
    /// The members that the node does not wait for.
    pub without: Vec<NodeId>,
    /// For a rebuilt log: the term of the new membership entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt_in_term: Option<u64>,
    /// For a rebuilt log: the backup's members that are not in the new cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_members: Vec<NodeId>,
    /// The restored history, and its last entry. Versions before 0.3.0 write none of the following fields.
    #[serde(default)]
    pub restored: Option<(Lineage, LogIndex)>,
    /// Every generation that the restore found. The new one is higher, and replaces them.
    #[serde(default)]
    pub seen: BTreeSet<Generation>,
    /// The members that the log has added, perhaps after the recovery point.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added_members: Vec<NodeId>,
    /// Logged again after the entry that starts the generation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeat: Vec<UndoneChange>,
    /// Their reasons, which can name customers: encrypted, and in Base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasons: Option<String>,
    /// The first and the last change that the operator could select.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reviewed: Option<RangeInclusive<ChangeOrigin>>,
    /// The next two outlive the note, so they are stored in other files.
    #[serde(skip)]
    pub predecessors: Vec<Vec<RecordedMember>>,
    #[serde(skip)]
    pub rehearsal: bool,
}

impl RestoreNote {
    pub fn store_selection(&mut self, selection: Selection, keyring: &Keyring) {
        (self.repeat, self.reviewed) = (selection.changes, selection.reviewed);
        let reasons = Vec::from_iter(self.repeat.iter_mut().map(|change| std::mem::take(&mut change.reason)));
        let text = postcard::to_vec(&reasons).unwrap_or_default();
        let wrapped =
            keyring.wrap(&mut EntropyRng(&OsEntropy), Purpose::RepeatedReasons, &[], Epoch(0), &text);
        self.reasons = postcard::to_vec(&wrapped).ok().map(|bytes| BASE64.encode(&bytes));
    }

    /// If the reasons cannot be decrypted, the changes are still repeated.
    #[must_use]
    pub fn into_selection(mut self, keyring: &Keyring) -> Selection {
        let reasons = self.reasons.and_then(|encoded| {
            let wrapped = postcard::from_bytes(&BASE64.decode(encoded.as_bytes()).ok()?).ok()?;
            let text = keyring.unwrap(Purpose::RepeatedReasons, &[], Epoch(0), &wrapped).ok()?;
            postcard::from_bytes::<Vec<String>>(&text).ok()
        });
        self.repeat.iter_mut().zip(reasons.into_iter().flatten()).for_each(|(change, it)| change.reason = it);
        Selection { changes: self.repeat, reviewed: self.reviewed }
    }

    /// Whether the node will be able to read it. Only a selection of very many changes is too large.
    #[must_use]
    pub fn fits_in_file(&self) -> bool {
        serde_json::to_vec_pretty(self).is_ok_and(|text| (text.len() as u64) < json_file::BYTES_MAX - 4_096)
    }

    /// Returns the marker of a node that is fully restored and still waiting for its cluster.
    #[must_use]
    pub fn waiting_in(data: &Path) -> Option<RestoreNote> {
        let note = json_file::read(&OsDisk, &data.join(RESTORED_FILE)).ok().flatten();
        note.filter(|_| !data.join(RESTORING_FILE).exists())
    }
}

/// What the restore did with a surviving archive.
pub enum RestoreOutcome {
    NoArchive,
    /// The archive contains everything in the backup, and remains in use.
    KeptArchive,
    /// The archive was renamed to this path.
    MovedArchive(PathBuf),
}

/// Changes the members that a restored node does not wait for. The node must be stopped.
pub fn update_note(config: &StorageConfig, note: &RestoreNote) -> Result<(), BackupError> {
    let _lock = log::prepare(&OsDisk, &config.data_directory.join(LOG_FOLDER))?;
    Ok(json_file::persist(&OsDisk, &config.data_directory.join(RESTORED_FILE), note)?)
}

/// Restores the data directory, and the archive unless it has survived. No file that was there is changed.
pub fn restore(
    backup: &Backup,
    config: &StorageConfig,
    note: &RestoreNote,
    progress: ReportProgress<'_>,
) -> Result<RestoreOutcome, BackupError> {
    backup.check_presence()?;
    let is_resumed_rebuild = !archives_set_aside(config).is_empty();
    let (restoring, _lock) = Restoring::begin(config)?;
    let mut targets = folders_of(config);
    let survivor = targets.iter().find(|(name, dir)| *name == ARCHIVE && dir.join(MANIFEST_FILE).exists());
    let outcome = match survivor {
        None => RestoreOutcome::NoArchive,
        Some((_, archive)) if !is_resumed_rebuild && fits(backup, archive)? => RestoreOutcome::KeptArchive,
        Some(_) => restoring.set_archive_aside()?,
    };
    targets.retain(|(name, _)| *name == DATA || !matches!(outcome, RestoreOutcome::KeptArchive));
    let mut done = 0;
    for (name, dir) in &targets {
        let top = dir.ancestors().find(|dir| dir.exists()).unwrap_or(dir);
        let written = copy_folder(backup, name, dir, &mut |bytes| {
            done += bytes;
            progress(done, backup.summary.bytes);
        })?;
        files::sync_folders(top, &written)?;
    }
    restoring.finish(note)?;
    Ok(outcome)
}

/// The data directory of a restore that has begun.
pub(super) struct Restoring<'a> {
    config: &'a StorageConfig,
    marker: PathBuf,
}

impl<'a> Restoring<'a> {
    /// Marks an empty data directory as being restored, or empties the directory of an interrupted restore. Also
    /// returns the lock on its log.
    pub fn begin(config: &'a StorageConfig) -> Result<(Self, Box<dyn DiskLock>), BackupError> {
        let (data, marker) = (&config.data_directory, config.data_directory.join(RESTORING_FILE));
        Backup::check_destination(config)?;
        let lock = log::prepare(&OsDisk, &data.join(LOG_FOLDER))?;
        let restoring = Restoring { config, marker };
        restoring.mark(&archives_set_aside(config))?;
        let present = files_below(data)?.into_iter().map(|(file, _)| file);
        present
            .filter(|file| *file != restoring.marker)
            .try_for_each(|file| remove_if_there(&OsDisk, &file))?;
        Ok((restoring, lock))
    }

    /// Renames the node's archive, so that the restore can write a new one.
    pub fn set_archive_aside(&self) -> Result<RestoreOutcome, StorageError> {
        let Some(retention) = &self.config.retention else { return Ok(RestoreOutcome::NoArchive) };
        let archive = retention.archive_of(self.config.node);
        let aside = (1..).map(|number| archive.with_extension(format!("before-restore-{number}")));
        let aside = aside.into_iter().find(|dir| !dir.exists()).unwrap_or_default();
        // Record this first: a restarted restore must find the renamed archive, and must not keep a half-written one.
        self.mark(&[archives_set_aside(self.config), vec![aside.clone()]].concat())?;
        if files::entries_of(&archive)?.iter().all(|entry| entry.ends_with("lost+found")) {
            return Ok(RestoreOutcome::NoArchive);
        }
        std::fs::rename(&archive, &aside)
            .map_err(StorageError::io("moving the surviving archive to", &aside))?;
        sync_dir(&OsDisk, &retention.archive_directory)?;
        Ok(RestoreOutcome::MovedArchive(aside))
    }

    pub fn finish(self, note: &RestoreNote) -> Result<(), StorageError> {
        let data = &self.config.data_directory;
        if note.rehearsal {
            write_file(&OsDisk, &data.join(REHEARSAL_FILE), &[])?;
        }
        HistoryRecord { predecessors: note.predecessors.clone(), ..HistoryRecord::default() }
            .write(&OsDisk, data)?;
        json_file::persist(&OsDisk, &data.join(RESTORED_FILE), note)?;
        remove_if_there(&OsDisk, &self.marker)?;
        sync_dir(&OsDisk, data)
    }

    fn mark(&self, set_aside: &[PathBuf]) -> Result<(), StorageError> {
        let names = set_aside.iter().filter_map(|dir| dir.file_name());
        let lines: String = names.map(|name| format!("{}\n", name.display())).collect();
        replace_file(&OsDisk, &self.marker, &self.marker.with_extension("tmp"), lines.as_bytes())
    }
}

impl Backup {
    /// Rejects a data directory that contains anything other than a bootstrap file or the remains of an interrupted
    /// restore.
    pub fn check_destination(config: &StorageConfig) -> Result<(), BackupError> {
        let (data, marker) = (&config.data_directory, config.data_directory.join(RESTORING_FILE));
        let is_harmless =
            |file: &PathBuf| *file == data.join(BIRTH_FILE) || *file == marker.with_extension("tmp");
        let mut present = files_below(data)?.into_iter().map(|(file, _)| file);
        match present.find(|file| !is_harmless(file)).filter(|_| !marker.exists()) {
            Some(file) => Err(BackupError::NotEmpty { file }),
            None => Ok(()),
        }
    }
}

/// The archives that an interrupted restore has renamed, or was about to.
pub(super) fn archives_set_aside(config: &StorageConfig) -> Vec<PathBuf> {
    let text = std::fs::read_to_string(config.data_directory.join(RESTORING_FILE)).unwrap_or_default();
    let Some(retention) = &config.retention else { return Vec::new() };
    text.lines().map(|name| retention.archive_directory.join(name)).collect()
}

/// Whether a surviving archive lists every segment that was removed from the backup's log and is listed in the backup's
/// archive.
fn fits(backup: &Backup, archive: &Path) -> Result<bool, StorageError> {
    let owner = Owner { cluster: None, node: None, keys: backup.keys.clone() };
    let retired = RetiredSegments::read(&OsDisk, &backup.data_directory().join(LOG_FOLDER), &owner)?;
    let (own, Ok(Some(found))) =
        (Manifest::read(&OsDisk, &backup.dir.join(ARCHIVE))?, Manifest::read(&OsDisk, archive))
    else {
        return Ok(false);
    };
    let horizon = |dir: &Path| crate::horizon::read_record(&OsDisk, dir).ok().flatten();
    if horizon(archive) != horizon(&backup.data_directory()) {
        return Ok(false);
    }
    let digest = |manifest: &Manifest, segment| manifest.find(segment).map(|line| line.sha256.clone());
    let mut needed = 1..=retired.map_or(0, |retired| retired.through);
    Ok(needed.all(|segment| {
        own.as_ref().and_then(|own| digest(own, segment)).is_none_or(|it| Some(it) == digest(&found, segment))
    }))
}

/// Copies one folder of the backup, and returns the files in their new place. Manifests come last, since an archive with
/// its manifest counts as complete.
fn copy_folder(
    backup: &Backup,
    folder: &str,
    to: &Path,
    count: &mut dyn FnMut(u64),
) -> Result<Vec<PathBuf>, BackupError> {
    let names = backup.digests.keys().filter_map(|name| name.strip_prefix(folder).ok());
    // An earlier release backs up all files of a newer node, so the exclusions are applied here too.
    let mut names: Vec<&Path> =
        names.filter(|name| !NOT_BACKED_UP.iter().any(|own| name.ends_with(own))).collect();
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
            return Err(backup.damaged(&[&in_backup]));
        }
        std::fs::rename(&temporary, &target).map_err(StorageError::io("renaming to", &target))?;
        count(metadata.len());
    }
    Ok(names.into_iter().map(|name| to.join(name)).collect())
}

//! Takes a backup without stopping the running node, and verifies that it is complete.

use super::copier::{Copier, Previous};
use super::store::BackupStore;
use super::{
    ARCHIVE, Backup, BackupError, BackupSummary, DATA, DIGESTS_FILE, HistoryIdentity, RESTORING_FILE,
    ReportProgress, RestoreNote, SUMMARY_FILE, UNFINISHED_FOLDER, files, numbered_in,
};
use crate::config::StorageConfig;
use crate::disk::{Disk, OsDisk};
use crate::error::{Corruption, CorruptionKind, StorageError};
use crate::files::write_file;
use crate::gaps::{BACKFILL_FOLDER, GapTracker};
use crate::history_record::{HistoryRecord, RecordedMember};
use crate::horizon::read_record;
use crate::log_reader::LogReader;
use crate::retention::{AcceptedLoss, ArchiveIdentity};
use crate::scrub::Scrub;
use crate::segment_file::Owner;
use crate::snapshot_file::{SnapshotFiles, SnapshotOptions};
use crate::theft_record::TheftRecord;
use crate::{CHANGES_FOLDER, LOG_FOLDER, SNAPSHOT_FOLDER, json_file, segment_number_of, snapshot_repair};
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::log::hard_state::HardState;
use events::log::keys::SegmentKeys;
use events::time::Timestamp;
use platform::entropy::OsEntropy;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The file's name within the data directory.
pub(super) const LAST_BACKUP_FILE: &str = "last-backup.json";
/// Backups include it, so that a restored node knows that uploads are expected.
const LAST_UPLOAD_FILE: &str = "last-upload.json";
/// How long a backup waits for the node to write the entries that it has applied.
const WRITTEN_WITHIN: Duration = Duration::from_secs(10);
const CHECKED_EVERY: Duration = Duration::from_millis(20);

/// The record of a node's last good backup, from which the node reports its age.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LastBackup {
    pub taken_at: Timestamp,
    /// After this time the node raises a health issue.
    pub max_age_seconds: u64,
}

impl LastBackup {
    /// The last upload, or else the time since which one is expected.
    pub fn read_upload(disk: &dyn Disk, data: &Path) -> Result<Option<Self>, StorageError> {
        json_file::read(disk, &data.join(LAST_UPLOAD_FILE))
    }

    pub fn write_upload(&self, data: &Path) -> Result<(), StorageError> {
        json_file::persist(&OsDisk, &data.join(LAST_UPLOAD_FILE), self)
    }

    pub fn read(disk: &dyn Disk, data: &Path) -> Result<Option<Self>, StorageError> {
        json_file::read(disk, &data.join(LAST_BACKUP_FILE))
    }

    pub fn write(&self, data: &Path) -> Result<(), StorageError> {
        json_file::persist(&OsDisk, &data.join(LAST_BACKUP_FILE), self)
    }
}

pub struct TakeOptions<'a> {
    pub config: &'a StorageConfig,
    pub keyring: &'a Keyring,
    pub keys: &'a SegmentKeys,
    pub members: &'a [RecordedMember],
    /// The last entry that the node had applied when the backup began. `None` if the node did not respond.
    pub applied: Option<LogIndex>,
    /// Share no file with an earlier backup.
    pub full: bool,
    pub now: Timestamp,
}

/// A backup that was just taken.
pub struct NewBackup {
    pub backup: Backup,
    /// The bytes that were copied. The rest is shared with the previous backup.
    pub copied_bytes: u64,
    /// The files that were damaged in the previous backup.
    pub replaced: Vec<PathBuf>,
    /// Descriptions of history that the node itself does not have.
    pub not_included: Vec<String>,
}

/// Takes a backup into a new folder of the store.
pub fn take(
    store: &BackupStore,
    options: &TakeOptions<'_>,
    progress: ReportProgress<'_>,
) -> Result<NewBackup, BackupError> {
    let TakeOptions { config, keyring, keys, members, applied, full, now } = *options;
    let accepted = check_source(config)?;
    let newest = numbered_in(&store.dir)?.into_iter().next();
    let number = newest.as_ref().map_or(1, |(number, _)| number + 1);
    let previous = match newest.map(|(_, dir)| Backup::open_at(&dir, config.cluster, Some(config.node), keys))
    {
        Some(Err(error @ (BackupError::OtherCluster { .. } | BackupError::OtherNode { .. }))) => {
            return Err(error);
        }
        // Nothing is shared with a damaged backup, or with one whose key was retired.
        opened => opened.and_then(Result::ok).filter(|_| !full),
    };
    let (dir, suspects) = (store.dir.join(UNFINISHED_FOLDER), store.noted_damage());
    if full {
        files::remove_folder(&dir)?;
    }
    let earlier = previous.clone();
    let previous = previous.map(|backup| Previous::new(backup, number, &suspects));
    let mut copier = Copier { dir, previous, ..Copier::default() };
    if let Some(applied) = applied {
        wait_for_commit_record(config, keys, applied);
    }
    copier.copy_one_moment(config, progress)?;
    // The archive may have been unmounted meanwhile.
    check_source(config)?;
    check_snapshot(&copier, config, keys)?;
    let damaged_changes = omit_damaged_changes(&mut copier, config, keys);
    let bytes = copier.remove_others()?;
    let state = check_log(&copier, config, keys).map_err(BackupError::FailedCheck)?;
    let committed = committed_index(&state);
    // A crash can lose the record of a commit, but a cluster's only node commits every entry that it has stored.
    let tail_end =
        state.last.filter(|last| applied.is_none() && members.len() == 1 && last.index > committed);
    let last_index = tail_end.map_or(committed, |last| last.index);
    let mut not_included = check_history(&copier.dir, config, keys, accepted)?;
    not_included.extend(damaged_changes);
    not_included.extend(applied.filter(|applied| *applied > last_index).map(|applied| {
        format!(
            "entries {} to {applied}, which the node has applied but not yet written to its disk",
            last_index + 1
        )
    }));
    let in_use = |list: KeyList| Some((list.as_str().to_owned(), *keyring.key_numbers(list).0.first()?));
    let recorded =
        TheftRecord::read(&OsDisk, &config.data_directory, config.cluster).map(|it| it.stolen_through);
    // Pruning must not remove the last evidence of a theft.
    let inherited = super::theft::newest_in([store.dir.clone()], config.cluster).map(|it| it.stolen_through);
    let theft = TheftRecord::new(keyring, recorded.max(inherited).unwrap_or(0));
    let summary = BackupSummary {
        cluster: config.cluster,
        node: config.node,
        taken_at: now,
        last_index,
        includes_tail: tail_end.is_some(),
        bytes,
        digests_sha256: write_digests(&copier)?,
        keys_in_use: KeyList::WRAPPING.into_iter().filter_map(in_use).collect(),
        history: HistoryIdentity::default(),
        stolen_through: theft.map(|it| it.stolen_through),
    };
    let mut backup =
        Backup { dir: copier.dir.clone(), summary, digests: copier.digests, keys: keys.clone(), spare: None };
    if let Some(horizon) = read_record(&OsDisk, &backup.data_directory()).map_err(BackupError::FailedCheck)? {
        backup
            .replay_snapshots()
            .horizons()
            .verify(&backup.data_directory(), &horizon)
            .map_err(BackupError::FailedCheck)?;
    }
    let held = |list: KeyList| (list.as_str().to_owned(), keyring.key_numbers(list).0.into_iter().collect());
    let mut history = backup.derive_identity(&earlier);
    (history.members, history.keys) = (members.to_vec(), KeyList::WRAPPING.map(held).into());
    backup.summary.history = history;
    let owner = Owner { cluster: Some(config.cluster), node: Some(config.node), keys: keys.clone() };
    json_file::persist_sealed(&OsDisk, &copier.dir.join(SUMMARY_FILE), &backup.summary, &owner)?;

    let time: String =
        now.to_string().chars().take_while(|c| !".Z".contains(*c)).filter(|c| *c != ':').collect();
    let dir = store.dir.join(format!("{number:06}-{time}Z"));
    std::fs::rename(&copier.dir, &dir).map_err(StorageError::io("renaming to", &dir))?;
    files::sync_folders(store.dir.parent().unwrap_or(&store.dir), std::slice::from_ref(&dir))?;
    backup.dir = dir;
    store.repair(&backup, &(&copier.replaced | &suspects))?;
    Ok(NewBackup {
        backup,
        copied_bytes: copier.copied_bytes,
        replaced: Vec::from_iter(copier.replaced),
        not_included,
    })
}

/// Refuses a node that is fenced, or that was restored and has not taken over yet.
pub fn check_active(data: &Path) -> Result<(), BackupError> {
    let record = HistoryRecord::read(&OsDisk, data).unwrap_or_default();
    if record.awaits_operator || RestoreNote::waiting_in(data).is_some() {
        return Err(BackupError::RestoreWaits);
    }
    let replacing = record.replacing(record.generation);
    replacing.map_or(Ok(()), |statement| Err(BackupError::Fenced { by: statement.takeover.generation() }))
}

/// Refuses a data directory without a log, and a folder that is not the node's archive.
fn check_source(config: &StorageConfig) -> Result<AcceptedLoss, BackupError> {
    let data = &config.data_directory;
    let log = files::entries_of(&data.join(LOG_FOLDER))?;
    if data.join(RESTORING_FILE).exists() || !log.iter().any(|file| segment_number_of(file).is_some()) {
        return Err(BackupError::NoLog { dir: data.clone() });
    }
    let archive = ArchiveIdentity::of(config, Arc::new(OsDisk));
    Ok(archive.map(|archive| archive.check()).transpose()?.flatten().unwrap_or_default())
}

/// Waits until the node's files record the commit of `index`, or the time is up. A node acknowledges an entry before it
/// writes that record.
fn wait_for_commit_record(config: &StorageConfig, keys: &SegmentKeys, index: LogIndex) {
    let recorded = || {
        let reader = LogReader::open(Arc::new(OsDisk), config.data_directory.join(LOG_FOLDER), keys.clone());
        let mut reader = reader.ok()?.starting_near(LogIndex::MAX);
        // The check of the copy reports any damage.
        reader.by_ref().for_each(drop);
        Some(committed_index(&reader.report().standing))
    };
    let deadline = Instant::now() + WRITTEN_WITHIN;
    while recorded() < Some(index) && Instant::now() < deadline {
        std::thread::sleep(CHECKED_EVERY);
    }
}

fn committed_index(state: &HardState) -> LogIndex {
    state.committed.max(state.floor).map_or(0, |position| position.index)
}

fn check_snapshot(copier: &Copier, config: &StorageConfig, keys: &SegmentKeys) -> Result<(), BackupError> {
    let damaged = damage_in(SNAPSHOT_FOLDER, copier, config, keys).map_err(BackupError::FailedCheck)?;
    let Some(Corruption { path, offset, .. }) = damaged.into_iter().next() else { return Ok(()) };
    let file = config.data_directory.join(SNAPSHOT_FOLDER).join(path.file_name().unwrap_or_default());
    Err(BackupError::DamagedSnapshot { file, offset })
}

/// A restore does not need the recent changes, so they never fail a backup. Describes the files that were left out.
fn omit_damaged_changes(copier: &mut Copier, config: &StorageConfig, keys: &SegmentKeys) -> Vec<String> {
    let damaged = damage_in(CHANGES_FOLDER, copier, config, keys).unwrap_or_default();
    let omit = |damage: Corruption| {
        let name = Path::new(CHANGES_FOLDER).join(damage.path.file_name().unwrap_or_default());
        copier.digests.remove(&Path::new(DATA).join(&name));
        let file = config.data_directory.join(name);
        snapshot_repair::request_check(&file);
        format!("{}, which is damaged and not needed for a restore; check that disk", file.display())
    };
    damaged.into_iter().map(omit).collect()
}

/// Decrypts the copies of a folder's snapshot files, if one of them is new.
fn damage_in(
    folder: &str,
    copier: &Copier,
    config: &StorageConfig,
    keys: &SegmentKeys,
) -> Result<Vec<Corruption>, StorageError> {
    let folder = Path::new(DATA).join(folder);
    if !copier.digests.keys().any(|name| name.starts_with(&folder) && copier.copied.contains(name)) {
        return Ok(Vec::new());
    }
    let (dir, cluster, node) = (copier.dir.join(folder), config.cluster, config.node);
    let options = SnapshotOptions { dir, cluster, node, keys: keys.clone(), reserve_bytes: 0 };
    SnapshotFiles::untouched(Arc::new(OsDisk), Arc::new(OsEntropy), options).check_all(|| true)
}

/// Decrypts the segments that are new in the copy, and returns the state at the end of its log.
fn check_log(copier: &Copier, config: &StorageConfig, keys: &SegmentKeys) -> Result<HardState, StorageError> {
    let names = || copier.digests.keys();
    let mut state = HardState::default();
    for folder in [BACKFILL_FOLDER, LOG_FOLDER] {
        let log = Path::new(DATA).join(folder);
        let segments =
            || names().filter(|name| name.parent() == Some(&log) && segment_number_of(name).is_some());
        let first = segments().find(|name| copier.copied.contains(*name)).or(segments().next_back());
        let Some(first) = first.and_then(|name| segment_number_of(name)) else { continue };
        let scrub = Scrub { disk: Arc::new(OsDisk), dir: copier.dir.join(&log), keys: keys.clone() };
        if let Some(missing) = scrub.first_missing()? {
            let file = config.data_directory.join(folder).join(missing.file_name().unwrap_or_default());
            return Err(StorageError::corrupt(&file, 0, CorruptionKind::Missing));
        }
        let reader = LogReader::open(scrub.disk, scrub.dir, scrub.keys)?;
        let mut reader = reader.of_cluster(config.cluster).checking_end().beginning_with(first);
        reader.by_ref().try_for_each(|history| history.map(drop))?;
        state = reader.report().standing;
    }
    Ok(state)
}

/// Rejects a copy that lacks segments that the node has archived. Returns the history that is missing for a known
/// reason.
fn check_history(
    copy: &Path,
    config: &StorageConfig,
    keys: &SegmentKeys,
    accepted: AcceptedLoss,
) -> Result<Vec<String>, BackupError> {
    let copied =
        ArchiveIdentity { disk: Arc::new(OsDisk), data: copy.join(DATA), archive: copy.join(ARCHIVE) };
    let mut not_included = Vec::new();
    for (log, accepted) in copied.logs(config, keys).iter().zip([accepted.own, accepted.fetched]) {
        let absent = log.absent_segments()?;
        match (absent.check_files(accepted), &config.retention) {
            (Err(StorageError::IncompleteArchive { archive, file }), Some(retention)) => {
                let below = archive.strip_prefix(&copied.archive).unwrap_or(Path::new(""));
                let archive = retention.archive_of(config.node).iter().chain(below).collect();
                return Err(StorageError::IncompleteArchive { archive, file }.into());
            }
            (Err(_), None) => not_included
                .push("the archived segments, because the node no longer has `[retention]`".to_owned()),
            (checked, _) => checked?,
        }
        not_included.extend(
            (accepted > 0)
                .then(|| format!("segments up to {accepted} that were lost with an earlier archive")),
        );
        let cold = |last| {
            format!("the entries up to {last}, whose segments were moved out of the archive (cold storage)")
        };
        not_included.extend(absent.cold_through.map(cold));
    }
    let gaps = GapTracker::open(Arc::new(OsDisk), copied.data.join(BACKFILL_FOLDER))?;
    let missing =
        *gaps.missing().borrow() + gaps.unavailable().map_or(0, |(from, through)| through + 1 - from);
    not_included.extend(
        (missing > 0)
            .then(|| format!("{missing} older entries that the node has not received from its peers")),
    );
    Ok(not_included)
}

/// Makes all file names durable, and returns the digest of the file list.
fn write_digests(copier: &Copier) -> Result<String, StorageError> {
    let lines = copier.digests.iter().map(|(name, digest)| format!("{digest}  {}\n", name.display()));
    let path = copier.dir.join(DIGESTS_FILE);
    write_file(&OsDisk, &path, lines.collect::<String>().as_bytes())?;
    let names: Vec<PathBuf> = copier.digests.keys().map(|name| copier.dir.join(name)).collect();
    files::sync_folders(&copier.dir, &names)?;
    Ok(files::digest_of(&path)?.0)
}

//! Writes a new log from the history of a backup, for any node and up to any entry. Segments are encrypted for one node, so
//! they are written again instead of copied.
//!
//! The log ends with an entry that names the new members. It is not committed: if the nodes found histories of different
//! lengths, the longest log wins the first election, and replaces that entry in the others.
//!
//! That entry has a term far above all earlier ones, so that no member of the old cluster can be elected. Its term also
//! depends on the members, `--until`, `--rehearsal` and the feature level, so that nodes which disagree about them notice it.

use super::plan::{READ_BYTES, RestorePlan, RestoreTarget};
use super::restore::{RestoreNote, RestoreOutcome, Restoring};
use super::{BackupError, ReportProgress};
use crate::bootstrap::{BIRTH_FILE, BootstrapFile, EmptyLogPolicy};
use crate::config::StorageConfig;
use crate::disk::OsDisk;
use crate::error::StorageError;
use crate::files::write_file;
use crate::gaps::{BACKFILL_FOLDER, Gap, GapTracker};
use crate::horizon::HorizonStore;
use crate::log::{DurableLog, LogOptions};
use crate::retention::ArchiveIdentity;
use crate::snapshot_file::{SnapshotFiles, SnapshotOptions, StoredSnapshot};
use crate::view::LogEntry;
use crate::writer::Completion;
use crate::{CURSORS_FILE, LOG_FOLDER, SNAPSHOT_FOLDER};
use bytes::Bytes;
use events::ids::LogIndex;
use events::limits::SEGMENT_BYTES_TARGET;
use events::log::merkle::Frontier;
use events::log::record::{EntryBody, LogPosition, VoteRecord};
use platform::entropy::OsEntropy;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// Each rebuild starts at the next term that is a multiple of this.
pub const TERMS_APART: u64 = 10_000_000_000;
/// The number of terms from that multiple that are reserved for the new membership entry. Elections use later terms.
pub const REBUILD_TERMS: u64 = 1_000_000;

/// The members of the new cluster.
pub struct NewMembership {
    /// The body of their log entry.
    pub body: Bytes,
    /// Turns that body and an encoded state into a Raft snapshot.
    pub snapshot_of: SnapshotEncoder,
}

type SnapshotEncoder = fn(&[u8], (LogPosition, Frontier, Vec<u8>)) -> std::io::Result<StoredSnapshot>;

impl NewMembership {
    fn term_after(&self, plan: &RestorePlan<'_>, note: &RestoreNote) -> u64 {
        let (kind, value) = match plan.target {
            RestoreTarget::BackupFiles | RestoreTarget::Latest => (0, 0),
            RestoreTarget::Index(index) => (1, index),
            RestoreTarget::Time(time) => (2, time.as_millis()),
        };
        let kind = kind | u8::from(note.rehearsal) << 7;
        // A member of an older version could start the generation without the changes that others repeat.
        let level = projector::SNAPSHOT_VERSION.to_le_bytes();
        let (digest, last) =
            (Sha256::digest([&[kind][..], &value.to_le_bytes(), &self.body, &level].concat()), plan.last);
        let digest = u64::from_le_bytes(std::array::from_fn(|at| digest[at]));
        (last.term / TERMS_APART + 1) * TERMS_APART + digest % REBUILD_TERMS
    }
}

/// Fills the empty data directory of `config`, and its archive. An archive that has survived is renamed.
pub fn rebuild(
    plan: &RestorePlan<'_>,
    config: &StorageConfig,
    (membership, mut note): (NewMembership, RestoreNote),
    progress: ReportProgress<'_>,
) -> Result<RestoreOutcome, BackupError> {
    let (data, keys) = (&config.data_directory, &plan.backup.keys);
    let (restoring, lock) = Restoring::begin(config)?;
    BootstrapFile::fresh(config.cluster, config.node, note.generation, &OsEntropy).write_to(&OsDisk, data)?;
    drop(lock);
    let beginning = EmptyLogPolicy::BootstrapFile(data.join(BIRTH_FILE));
    let options =
        LogOptions::new(data.join(LOG_FOLDER), config.cluster, config.node, keys.clone(), beginning);
    let log = DurableLog::open(Arc::new(OsDisk), Arc::new(OsEntropy), options)?;
    let outcome = restoring.set_archive_aside()?;
    copy_snapshot(plan, config, &membership)?;
    if let Some(horizon) = &plan.horizon {
        let from = plan.backup.replay_snapshots().horizons();
        let to = HorizonStore { dirs: vec![data.clone()], ..from.clone() };
        to.save(data, horizon, &from.read(horizon)?)?;
        to.adopt(horizon)?;
    }
    // Without their cursors, webhook receivers would miss undelivered events, and would not be notified of the restore.
    if let Ok(cursors) = std::fs::read(plan.backup.data_directory().join(CURSORS_FILE)) {
        write_file(&OsDisk, &data.join(CURSORS_FILE), &cursors)?;
    }
    if let Some(base) = plan.base {
        let gap = Gap { from: 0, through: base.index, term: base.term };
        GapTracker::open(Arc::new(OsDisk), data.join(BACKFILL_FOLDER))?.note(gap)?;
        durably(|done| log.purge(base, done))?;
    }
    copy_entries(plan, config, &log, &outcome, progress)?;
    let archive = config.retention.as_ref().map(|retention| retention.archive_of(config.node));
    plan.backup.copy_derived(&(plan.first_index()..=plan.last.index), data, archive.as_deref())?;

    let at = LogPosition { term: membership.term_after(plan, &note), index: plan.last.index + 1 };
    // The term includes the time, so two rebuilds from one backup never elect leaders in the same term.
    let vote = VoteRecord {
        term: at.term + REBUILD_TERMS + u64::from(note.generation),
        node: config.node,
        committed: false,
    };
    durably(|done| log.save_vote(vote, done))?;
    durably(|done| log.append(vec![LogEntry { at, body: EntryBody::Membership(membership.body) }], done))?;
    log.close()?;
    note.rebuilt_in_term = Some(at.term);
    restoring.finish(&note)?;
    Ok(outcome)
}

fn copy_snapshot(
    plan: &RestorePlan<'_>,
    config: &StorageConfig,
    membership: &NewMembership,
) -> Result<(), BackupError> {
    let made = plan.initial_state()?.map(|state| (membership.snapshot_of)(&membership.body, state));
    let made =
        made.transpose().map_err(StorageError::io("encoding a snapshot for", &config.data_directory))?;
    let Some(snapshot) = made.or(plan.snapshot()?) else { return Ok(()) };
    let options = SnapshotOptions {
        dir: config.data_directory.join(SNAPSHOT_FOLDER),
        cluster: config.cluster,
        node: config.node,
        keys: plan.backup.keys.clone(),
        reserve_bytes: 0,
    };
    let to = SnapshotFiles::open(Arc::new(OsDisk), Arc::new(OsEntropy), options)?;
    Ok(to.save(snapshot.index, &snapshot.meta, &snapshot.state)?)
}

/// Entries that are only in the backup's archive go directly to the archive, since the data directory may be too small
/// for them.
fn copy_entries(
    plan: &RestorePlan<'_>,
    config: &StorageConfig,
    log: &DurableLog,
    outcome: &RestoreOutcome,
    progress: ReportProgress<'_>,
) -> Result<(), BackupError> {
    let last = plan.last.index;
    // A member with a slightly shorter history then catches up without a snapshot.
    let purge_through = plan.snapshot.unwrap_or(last).min(last.saturating_sub(config.keep_entries));
    let archive_through = plan.parts.first().and_then(|(own, _)| own.removed_through()).map(|at| at.index);
    let (mut next, mut unarchived) = (plan.first_index(), 0);
    for (source, through) in &plan.parts {
        let (history, through) = (source.after(config, outcome).history(), last.min(*through));
        while next <= through {
            let mut entries = history.range(next, READ_BYTES)?;
            entries.retain(|entry| entry.at.index <= through);
            let end = entries.last().map(|entry| entry.at).ok_or(BackupError::Unreadable { index: next })?;
            // A purge floor of 0 is treated as no floor.
            let floor =
                entries.iter().map(|entry| entry.at).rfind(|at| (1..=purge_through).contains(&at.index));
            unarchived += entries.iter().map(|entry| entry.body.bytes().len() as u64).sum::<u64>();
            durably(|done| log.append(entries, done))?;
            log.save_committed(end)?;
            if let Some(floor) = floor {
                log.purge(floor, Box::new(|_| ()))?;
            }
            if unarchived > 4 * SEGMENT_BYTES_TARGET && Some(end.index) <= archive_through {
                unarchived = 0;
                move_to_archive(plan, config)?;
            }
            next = end.index + 1;
            progress(next - plan.first_index(), entries_of(plan));
        }
    }
    Ok(())
}

fn entries_of(plan: &RestorePlan<'_>) -> LogIndex {
    plan.last.index + 1 - plan.first_index()
}

fn move_to_archive(plan: &RestorePlan<'_>, config: &StorageConfig) -> Result<(), StorageError> {
    let Some(archive) = ArchiveIdentity::of(config, Arc::new(OsDisk)) else { return Ok(()) };
    let [retention, _] = archive.logs(config, &plan.backup.keys);
    let archived = retention.archive()?.removable.last().map(|removable| removable.segment);
    archived.map_or(Ok(()), |through| retention.retire(through).map(drop))
}

/// Waits until a change of the log is on disk.
fn durably(change: impl FnOnce(Completion) -> Result<(), StorageError>) -> Result<(), StorageError> {
    let (sender, done) = std::sync::mpsc::channel();
    change(Box::new(move |result| drop(sender.send(result))))?;
    Ok(done.recv().map_err(|_| StorageError::Closed)??)
}

//! The sources from which a restore reads history: a backup, and any other surviving copies.

use super::find::{BackupCatalog, is_keyring_older, node_folders_in};
use super::{ARCHIVE, Backup, BackupError, DATA, RESTORING_FILE, RestoreOutcome, files};
use crate::config::StorageConfig;
use crate::disk::OsDisk;
use crate::error::StorageError;
use crate::gaps::BACKFILL_FOLDER;
use crate::history_record::{HistoryRecord, is_rehearsal};
use crate::log_reader::{History, LogReader};
use crate::node_history::NodeHistory;
use crate::retention::RetiredSegments;
use crate::segment_file::{Owner, SegmentFile, numbers_of_segments};
use crate::view::LogEntry;
use crate::{LOG_FOLDER, segment_number_of};
use events::ids::{ClusterId, LogIndex};
use events::log::keys::SegmentKeys;
use events::log::record::LogPosition;
use fileio::atomic_file::folder_of;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// One node's copy of the history. Damaged parts of it read as missing.
#[derive(Clone)]
pub(super) struct HistorySource {
    pub path: PathBuf,
    /// Its folders that hold segments.
    dirs: Vec<PathBuf>,
    keys: SegmentKeys,
    /// Whether its last entries count without a record of their commit.
    pub includes_tail: bool,
}

impl HistorySource {
    /// `path` is a backup, a data directory, or a folder of segments such as a node's archive.
    pub fn at(path: &Path, keys: &SegmentKeys) -> Option<Self> {
        let tops = [path.to_owned(), path.join(DATA), path.join(ARCHIVE)];
        let dirs = tops.iter().flat_map(|top| [top.join(LOG_FOLDER), top.join(BACKFILL_FOLDER), top.clone()]);
        let has_segments = |dir: &PathBuf| {
            files::entries_of(dir).unwrap_or_default().iter().any(|file| segment_number_of(file).is_some())
        };
        let dirs: Vec<_> = dirs.filter(has_segments).collect();
        (!dirs.is_empty()).then(|| HistorySource {
            path: path.to_owned(),
            dirs,
            keys: keys.clone(),
            includes_tail: false,
        })
    }

    /// Like [`HistorySource::at`]; `path` may also hold the archives or the backups of several nodes.
    pub fn all_at(path: &Path, like: &Backup) -> Result<Vec<Self>, BackupError> {
        let mut catalog = BackupCatalog::read(path, like.summary.cluster, &like.keys, false)?;
        catalog.require_current_keyring()?;
        if let Err(error @ (BackupError::OtherCluster { .. } | BackupError::Rehearsal { .. })) =
            catalog.require_backup(None)
        {
            return Err(error);
        }
        let backups = catalog.backups;
        let dirs = [path.to_owned()].into_iter().chain(node_folders_in(path));
        let others = dirs.filter(|dir| backups.iter().all(|backup| backup.dir != *dir));
        let others = others.filter_map(|dir| HistorySource::at(&dir, &like.keys));
        let found: Vec<_> = others.chain(backups.iter().filter_map(Backup::source)).collect();
        if let Some(source) =
            found.iter().find(|it| it.data().is_some_and(|data| is_rehearsal(&OsDisk, data)))
        {
            return Err(BackupError::Rehearsal { dir: source.path.clone() });
        }
        if found.is_empty() { Err(BackupError::NoHistory { dir: path.to_owned() }) } else { Ok(found) }
    }

    /// The data directories of this cluster beside the node's own, such as one that was renamed to `data.old`.
    pub fn survivors(config: &StorageConfig, keys: &SegmentKeys) -> Vec<Self> {
        let mut dirs = files::entries_of(folder_of(&config.data_directory)).unwrap_or_default();
        // A restore that starts over empties its unfinished directory.
        dirs.retain(|dir| dir.join(LOG_FOLDER).is_dir() && !dir.join(RESTORING_FILE).exists());
        dirs.sort_unstable();
        HistorySource::usable(&dirs, config.cluster, keys)
    }

    /// Leaves out what belongs to another cluster or to a rehearsal, because the operator did not name these directories.
    pub fn usable(dirs: &[PathBuf], cluster: ClusterId, keys: &SegmentKeys) -> Vec<Self> {
        let is_usable = |source: &Self| {
            !source.data().is_some_and(|data| is_rehearsal(&OsDisk, data))
                && !matches!(source.check_readable(Some(cluster)), Err(BackupError::OtherCluster { .. }))
        };
        dirs.iter().filter_map(|dir| HistorySource::at(dir, keys)).filter(is_usable).collect()
    }

    /// Reads the entries that this source lacks from `other`, which must have the same history.
    pub fn fall_back_to(&mut self, other: &HistorySource) {
        self.dirs.extend_from_slice(&other.dirs);
    }

    /// The same source after the restore may have renamed it.
    pub fn after(&self, config: &StorageConfig, outcome: &RestoreOutcome) -> HistorySource {
        let own = config.retention.as_ref().map(|retention| retention.archive_of(config.node));
        let moved = match outcome {
            RestoreOutcome::MovedArchive(to) if own.is_some_and(|own| self.was_at(&own)) => {
                HistorySource::at(to, &self.keys)
            }
            _ => None,
        };
        moved.unwrap_or_else(|| self.clone())
    }

    /// Compares folders by their real paths, even if the last part no longer exists.
    pub fn was_at(&self, other: &Path) -> bool {
        let real = |path: &Path| Some(folder_of(path).canonicalize().ok()?.join(path.file_name()?));
        real(&self.path).is_some_and(|own| Some(own) == real(other))
    }

    /// Refuses a source whose newest entries need a newer keyring, or that is not of `cluster`. Both would read as damage.
    pub fn check_readable(&self, cluster: Option<ClusterId>) -> Result<(), BackupError> {
        for dir in &self.dirs {
            let reader = LogReader::open(Arc::new(OsDisk), dir.clone(), self.keys.clone());
            let reader = reader.map(|reader| cluster.into_iter().fold(reader, LogReader::of_cluster));
            let read = reader.and_then(|reader| {
                reader.starting_near(LogIndex::MAX).try_for_each(|history| history.map(drop))
            });
            match read {
                Err(StorageError::OtherCluster { found, expected, .. }) => {
                    return Err(BackupError::OtherCluster { dir: self.path.clone(), found, expected });
                }
                Err(error) if is_keyring_older(&error, &self.keys) => {
                    return Err(BackupError::OldKeyring(error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether this is a data directory whose last segment is damaged, truncated or missing.
    pub fn has_damaged_end(&self, cluster: ClusterId) -> bool {
        let Some(log) = self.log().filter(|_| self.is_data_directory()) else { return false };
        let read = LogReader::open(Arc::new(OsDisk), log.clone(), self.keys.clone()).and_then(|reader| {
            let reader = reader.of_cluster(cluster).checking_end();
            reader.starting_near(LogIndex::MAX).try_for_each(|history| history.map(drop))
        });
        read.is_err()
    }

    pub fn history(&self) -> NodeHistory {
        NodeHistory::new(Arc::new(OsDisk), self.dirs.clone(), self.keys.clone())
            .including_tail(self.includes_tail)
    }

    /// Whether this is the same history up to `last`. A log that was restored earlier has other entries at the same indices.
    pub fn continues(&self, last: &LogEntry) -> bool {
        match self.history().range(last.at.index, 0).unwrap_or_default().first() {
            Some(own) => own == last,
            None => self.removed_through() == Some(last.at),
        }
    }

    /// The last entry that retention has removed from the log.
    pub fn removed_through(&self) -> Option<LogPosition> {
        let owner = Owner { cluster: None, node: None, keys: self.keys.clone() };
        RetiredSegments::read(&OsDisk, self.log()?, &owner).ok()??.standing().last
    }

    /// The entry up to which a snapshot has replaced the log for Raft.
    pub fn purge_floor(&self) -> Option<LogPosition> {
        let mut reader = self.reader(self.log()?, LogIndex::MAX)?;
        reader.by_ref().for_each(drop);
        reader.report().standing.floor
    }

    /// The position before `index`, if a segment begins there.
    pub fn position_before(&self, index: LogIndex) -> Option<LogPosition> {
        let owner = Owner { cluster: None, node: None, keys: self.keys.clone() };
        self.dirs.iter().find_map(|dir| {
            let segments = numbers_of_segments(&OsDisk, dir).unwrap_or_default().into_iter();
            let mut ends = segments.filter_map(|segment| {
                SegmentFile::open_in(&OsDisk, dir, segment, &owner).ok()?.1.standing.last
            });
            ends.find(|last| last.index + 1 >= index).filter(|last| last.index + 1 == index)
        })
    }

    /// The index of the first entry at or after `from`.
    pub fn first_from(&self, from: LogIndex) -> Option<LogIndex> {
        self.dirs.iter().filter_map(|dir| self.indices(dir, from).next()).min()
    }

    /// The index of the last entry, if that is `from` or higher.
    pub fn last_from(&self, from: LogIndex) -> Option<LogIndex> {
        self.dirs.iter().filter_map(|dir| self.indices(dir, from).last()).max()
    }

    /// Empty for an archive.
    pub fn record(&self) -> HistoryRecord {
        self.data().and_then(|data| HistoryRecord::read(&OsDisk, data).ok()).unwrap_or_default()
    }

    pub fn is_data_directory(&self) -> bool {
        self.data() == Some(&self.path)
    }

    fn data(&self) -> Option<&Path> {
        self.log()?.parent()
    }

    fn log(&self) -> Option<&PathBuf> {
        self.dirs.iter().find(|dir| dir.ends_with(LOG_FOLDER))
    }

    fn reader(&self, dir: &Path, near: LogIndex) -> Option<LogReader> {
        let reader = LogReader::open_past_damage(Arc::new(OsDisk), dir.to_owned(), self.keys.clone());
        reader.ok().map(|reader| reader.starting_near(near))
    }

    fn indices(&self, dir: &Path, from: LogIndex) -> impl Iterator<Item = LogIndex> {
        self.reader(dir, from).into_iter().flatten().filter_map(move |history| match history {
            Ok(History::Entry(held)) => Some(held.entry.at.index).filter(|index| *index >= from),
            Ok(History::Gap { .. }) | Err(_) => None,
        })
    }
}

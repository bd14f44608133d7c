//! Plans a restore: determines what it keeps and what it omits, without changing anything.

use super::find::node_folders_in;
use super::left_out::LeftOut;
use super::lineage::LineageScan;
use super::offshoot::Offshoot;
use super::restore::archives_set_aside;
use super::sources::HistorySource;
use super::{Backup, BackupError, ReportProgress};
use crate::config::StorageConfig;
use crate::history_record::HistoryRecord;
use crate::replay_snapshots::PointFile;
use crate::snapshot_file::StoredSnapshot;
use crate::view::LogEntry;
use events::ids::{Generation, LogIndex, NodeId};
use events::log::horizon::Horizon;
use events::log::merkle::Frontier;
use events::log::record::LogPosition;
use events::log::takeover::Lineage;
use events::time::Timestamp;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// Bytes of entries that are read at once.
pub(super) const READ_BYTES: usize = 4 * 1024 * 1024;

/// Where the restored log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreTarget {
    /// The files of the backup are put back as they are.
    BackupFiles,
    Latest,
    Index(LogIndex),
    /// The last entry at or before this time.
    Time(Timestamp),
}

/// What the operator asked for.
#[derive(Clone, Copy)]
pub struct RestoreRequest<'a> {
    pub target: RestoreTarget,
    /// Other sources of later entries.
    pub also: &'a [PathBuf],
    /// The backups that this one is used instead of. The restore must lose none of their entries.
    pub damaged: &'a [&'a Backup],
    /// Backups that were not chosen, but may have later entries.
    pub passed_over: &'a [PathBuf],
    /// A later backup beside the one that the operator named. Its entries are not restored, but say what is undone.
    pub neighbor: Option<&'a PathBuf>,
    /// The longest backup of the newest history after the one that the operator chose. It may be damaged.
    pub successor: Option<&'a Backup>,
    /// Whether the data directories beside the node's own are sources too.
    pub uses_survivors: bool,
    /// The operator chose the backup's generation, so the restore stays in it even if it was replaced.
    pub keeps_generation: bool,
    /// The newest keyring is lost, so archives are read only as far as this one decrypts them.
    pub allows_old_keyring: bool,
}

pub struct RestorePlan<'a> {
    pub backup: &'a Backup,
    pub(super) target: RestoreTarget,
    /// The entry after which the log begins, or `None` if the log has the whole history.
    pub(super) base: Option<LogPosition>,
    pub(super) last: LogPosition,
    /// The time of the last entry that is kept.
    pub recovery_point: Timestamp,
    pub left_out: Option<LeftOut>,
    /// Archives and other copies that continue the backup's history, each with its last entry.
    pub continued_by: Vec<(PathBuf, LogIndex)>,
    /// Those of them that the operator did not name: data directories beside the node's own.
    pub survivors: Vec<PathBuf>,
    /// The last entry that is available without the survivors.
    pub named_through: LogIndex,
    /// The restored entries after it.
    pub only_in_survivors: LeftOut,
    /// Sources that have later entries but do not continue the backup's history, each with its last entry.
    pub unconnected: Vec<(PathBuf, LogIndex)>,
    /// The data directories of this history or a later one whose last entries are lost.
    pub damaged_directories: Vec<PathBuf>,
    /// The history that is restored.
    pub lineage: Lineage,
    /// The generations that the sources contain or know of.
    pub generations: BTreeSet<Generation>,
    /// Members that the last entries removed.
    pub removed_members: BTreeSet<NodeId>,
    /// The index of the backup's snapshot, unless the snapshot is newer than the last restored entry.
    pub(super) snapshot: Option<LogIndex>,
    /// The backup's horizon.
    pub horizon: Option<Horizon>,
    /// What replaces the snapshot if the log lacks its beginning: a replay snapshot with its entry, or else the horizon.
    pub(super) point: Option<(PointFile, LogPosition, Frontier)>,
    /// The backup and the sources that continue it, each with the last entry that is read from it.
    pub(super) parts: Vec<(HistorySource, LogIndex)>,
    /// Still later entries of this history, which follow damage or lack a record of their commit.
    pub tail: Option<Offshoot>,
    /// The history that an earlier restore began, if the operator has chosen the one that it replaced.
    pub successor: Option<Offshoot>,
    /// The newest generation after the restored one, and the last entry that it is known to have.
    successor_end: Option<(Generation, LogIndex)>,
}

impl<'a> RestorePlan<'a> {
    /// Looks for later entries in `also`, in all archives that `config` can see, and beside its data directory.
    pub fn new(
        backup: &'a Backup,
        config: &StorageConfig,
        request: RestoreRequest<'_>,
        progress: ReportProgress<'_>,
    ) -> Result<Self, BackupError> {
        let RestoreRequest { target, also, damaged, uses_survivors, keeps_generation, .. } = request;
        let own = backup.source().ok_or_else(|| BackupError::NoHistory { dir: backup.dir.clone() })?;
        let mut others = Vec::new();
        for path in also {
            others.extend(HistorySource::all_at(path, backup)?);
        }
        others.iter().try_for_each(|source| source.check_readable(Some(config.cluster)))?;
        let mut survivors =
            if uses_survivors { HistorySource::survivors(config, &backup.keys) } else { Vec::new() };
        survivors.retain(|survivor| !also.iter().any(|named| survivor.was_at(named)));
        let records = Vec::from_iter(others.iter().chain(&survivors).map(HistorySource::record));
        let replaced: BTreeSet<_> = records.iter().flat_map(HistoryRecord::replaced).collect();
        // A power cut or damage can lose the record of an acknowledged write's commit. With peers, the entry may have
        // been replaced instead.
        let is_current = |it: &&mut HistorySource| {
            it.is_data_directory() && !replaced.contains(&it.record().generation.max(Generation::FIRST))
        };
        if let [only] = &mut Vec::from_iter(others.iter_mut().chain(&mut survivors).filter(is_current))[..] {
            only.includes_tail = backup.history().members.len() == 1;
        }
        others.extend(damaged.iter().filter_map(|backup| backup.source()));
        others.extend(HistorySource::usable(request.passed_over, config.cluster, &backup.keys));
        others.extend(
            request.successor.filter(|it| !request.passed_over.contains(&it.dir)).and_then(Backup::source),
        );
        let archives =
            config.retention.iter().flat_map(|retention| node_folders_in(&retention.archive_directory));
        let archives = archives_set_aside(config).into_iter().chain(archives);
        others.extend(archives.filter_map(|archive| HistorySource::at(&archive, &backup.keys)));
        if target != RestoreTarget::BackupFiles && !request.allows_old_keyring {
            others.iter().chain(&survivors).try_for_each(|source| source.check_readable(None))?;
        }
        let mut plan = RestorePlan {
            backup,
            target,
            base: None,
            last: LogPosition { term: 0, index: 0 },
            recovery_point: Timestamp::ZERO,
            left_out: None,
            continued_by: Vec::new(),
            survivors: Vec::new(),
            named_through: 0,
            only_in_survivors: LeftOut::default(),
            unconnected: Vec::new(),
            damaged_directories: Vec::new(),
            lineage: backup.history().branches.clone(),
            generations: records.iter().flat_map(HistoryRecord::generations).collect(),
            removed_members: BTreeSet::new(),
            snapshot: None,
            horizon: crate::horizon::read_record(&crate::disk::OsDisk, &backup.data_directory())?,
            point: None,
            parts: vec![(own, backup.summary.last_index)],
            tail: None,
            successor: None,
            successor_end: None,
        };
        plan.connect(&mut others, &replaced, keeps_generation)?;
        plan.named_through = plan.end();
        let found = Vec::from_iter(survivors.iter().map(|survivor| survivor.path.clone()));
        others.extend(survivors);
        plan.connect(&mut others, &replaced, keeps_generation)?;
        plan.survivors =
            found.into_iter().filter(|dir| plan.continued_by.iter().any(|it| it.0 == *dir)).collect();
        if target != RestoreTarget::BackupFiles
            && !keeps_generation
            && replaced.contains(&plan.lineage.generation())
        {
            return Err(BackupError::ReplacedHistory { histories: vec![backup.describe()] });
        }
        let (restorable, named) = (plan.end(), plan.continued_by.len());
        let neighbor = Vec::from_iter(request.neighbor.cloned());
        others.extend(HistorySource::usable(&neighbor, config.cluster, &backup.keys));
        plan.connect(&mut others, &replaced, true)?;
        plan.continued_by.truncate(named);
        let (all, end) =
            (others.iter().chain(plan.parts.iter().skip(1).map(|(source, _)| source)), plan.end());
        let entry = |index| plan.entries_in(index..=index).next()?.ok();
        let generation = plan.lineage.generation();
        let tail = entry(end).and_then(|last| Offshoot::tail(all.clone(), generation, &last));
        (plan.tail, plan.successor) = (tail, Offshoot::successor(all.clone(), generation, end, entry));
        let later = all.clone().filter(|it| it.record().generation > generation);
        let ends = later.map(|it| (it.record().generation, it.last_from(0).unwrap_or(0)));
        plan.successor_end =
            ends.chain(request.successor.map(|it| (it.history().generation, it.summary.last_index))).max();
        let current = all.clone().filter(|it| it.record().generation.max(Generation::FIRST) >= generation);
        plan.damaged_directories =
            current.filter(|it| it.has_damaged_end(config.cluster)).map(|it| it.path.clone()).collect();
        plan.unconnected = all.filter_map(|it| Some((it.path.clone(), it.last_from(end + 1)?))).collect();
        plan.cut(target, restorable, progress)?;
        damaged.iter().try_for_each(|damaged| plan.check_covers(damaged))?;
        plan.lineage = plan.lineage.through(plan.last.index);
        Ok(plan)
    }

    /// The first entry of the restored history.
    #[must_use]
    pub fn first_index(&self) -> LogIndex {
        self.base.map_or(0, |base| base.index + 1)
    }

    #[must_use]
    pub fn last_index(&self) -> LogIndex {
        self.last.index
    }

    /// Whether the nodes must apply the whole log at their first start.
    #[must_use]
    pub fn replays_log(&self) -> bool {
        self.snapshot.is_none()
    }

    /// The snapshot from which the restored node starts.
    pub fn snapshot(&self) -> Result<Option<StoredSnapshot>, BackupError> {
        Ok(if self.replays_log() { None } else { self.backup.snapshot()? })
    }

    /// The encoded state from which a log without its beginning and without a usable snapshot is replayed.
    pub fn initial_state(&self) -> Result<Option<(LogPosition, Frontier, Vec<u8>)>, BackupError> {
        let points = self.backup.replay_snapshots();
        Ok(match (&self.point, &self.horizon) {
            _ if self.snapshot.is_some() => None,
            (Some((point, at, tree)), _) => {
                let file = points.open(point).map_err(|_| BackupError::Unreadable { index: at.index })?.file;
                Some((*at, tree.clone(), file.piece(0, file.total() as usize)?))
            }
            (None, Some(horizon)) => {
                Some((horizon.position(), horizon.tree(), points.horizons().read(horizon)?))
            }
            (None, None) => None,
        })
    }

    /// The restored entries, starting at `from`.
    pub fn entries(&self, from: LogIndex) -> impl Iterator<Item = Result<LogEntry, BackupError>> + use<> {
        self.entries_in(from..=self.last.index)
    }

    /// The entries after the recovery point.
    pub fn entries_left_out(&self) -> impl Iterator<Item = Result<LogEntry, BackupError>> + use<> {
        self.entries_in(self.last.index + 1..=self.left_out.as_ref().map_or(0, |it| it.last_index))
    }

    /// Whether any source has entries that the restore drops.
    #[must_use]
    pub fn has_later_entries(&self) -> bool {
        self.left_out.is_some() || self.tail.is_some() || self.successor_end.is_some()
    }

    /// Says which of those entries cannot be read.
    #[must_use]
    pub fn unreadable_later_entries(&self) -> Option<String> {
        if let Some(index) = self.tail.iter().chain(&self.successor).find_map(Offshoot::first_missing) {
            return Some(format!("the later entries from {index} on are partly unreadable"));
        }
        let read = self.successor.as_ref().map(Offshoot::end);
        if let Some((generation, last)) = self.successor_end.filter(|end| read < Some(*end)) {
            return Some(format!("generation {generation} cannot be read up to its entry {last}"));
        }
        let damaged = self.damaged_directories.first().filter(|_| self.has_later_entries());
        damaged.map(|dir| format!("the end of {} is damaged", dir.display()))
    }

    fn entries_in(
        &self,
        range: RangeInclusive<LogIndex>,
    ) -> impl Iterator<Item = Result<LogEntry, BackupError>> + use<> {
        let parts: Vec<_> = self.parts.iter().map(|(source, last)| (source.history(), *last)).collect();
        let mut buffered = Vec::new().into_iter();
        range.map(move |index| {
            if buffered.len() == 0
                && let Some((history, last)) = parts.iter().find(|(_, last)| index <= *last)
            {
                let mut entries = history.range(index, READ_BYTES)?;
                entries.retain(|entry| entry.at.index <= *last);
                buffered = entries.into_iter();
            }
            buffered.next().ok_or(BackupError::Unreadable { index })
        })
    }

    /// The last entry that any source provides.
    pub(super) fn end(&self) -> LogIndex {
        self.parts.last().map_or(self.backup.summary.last_index, |(_, last)| *last)
    }

    /// Fails if a restore from `damaged` would have kept entries that this plan lacks.
    fn check_covers(&self, damaged: &Backup) -> Result<(), BackupError> {
        let (own, wanted) = (self.backup.history(), damaged.history());
        let ends_as_asked = match self.target {
            RestoreTarget::Index(_) => true,
            RestoreTarget::Time(_) => self.left_out.is_some(),
            RestoreTarget::BackupFiles | RestoreTarget::Latest => false,
        };
        let lost = if !ends_as_asked && self.last.index < damaged.summary.last_index {
            let (first, last) = (self.last.index + 1, damaged.summary.last_index);
            format!(
                "entries {first} to {last}: every change between {} and {}",
                self.recovery_point, wanted.last_entry_at
            )
        } else if wanted.first_index < own.first_index {
            format!("the history before entry {}", own.first_index)
        } else {
            return Ok(());
        };
        Err(BackupError::LosesEntries { damaged: damaged.dir.clone(), sound: self.backup.dir.clone(), lost })
    }

    /// Appends the sources that continue the history so far. A source that continues into a later generation wins over
    /// one that continues the history which that generation replaced.
    fn connect(
        &mut self,
        others: &mut Vec<HistorySource>,
        replaced: &BTreeSet<Generation>,
        keeps_generation: bool,
    ) -> Result<(), BackupError> {
        let entry = |source: &HistorySource, index| source.history().range(index, 0).ok()?.into_iter().next();
        let is_rebuild = self.target != RestoreTarget::BackupFiles;
        let mut end = self.end();
        while let Some(known) = self.parts.last().and_then(|(source, last)| entry(source, *last)) {
            let mut candidates = Vec::new();
            for (at, source) in others.iter().enumerate().filter(|(_, source)| source.continues(&known)) {
                let mut scan = LineageScan::from(self.lineage.clone(), end);
                let last = scan.read(&source.history(), end + 1..=LogIndex::MAX) - 1;
                self.generations.extend(scan.lineage.generations());
                if last > end && !(keeps_generation && scan.lineage != self.lineage) {
                    candidates.push((scan.lineage, last, at));
                }
            }
            let best = candidates.iter().rev().max_by_key(|(lineage, last, _)| (lineage.generation(), *last));
            let Some((lineage, last, at)) = best.cloned() else { break };
            let is_rival = |generation| !lineage.contains(generation) && !replaced.contains(&generation);
            if is_rebuild && let Some(rival) = candidates.iter().find(|it| is_rival(it.0.generation())) {
                let [one, other] = [at, rival.2].map(|at| others[at].path.clone());
                return Err(BackupError::RivalSources { one, other });
            }
            let source = others.remove(at);
            (self.lineage, end) = (lineage, last);
            self.continued_by.push((source.path.clone(), end));
            self.parts.push((source, end));
        }
        Ok(())
    }
}

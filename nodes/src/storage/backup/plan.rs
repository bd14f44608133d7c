//! Plans a restore: determines what it keeps and what it omits, without changing anything.

use super::find::node_folders_in;
use super::restore::archives_set_aside;
use super::sources::HistorySource;
use super::{Backup, BackupError, DATA, ReportProgress};
use crate::config::NodeConfig;
use crate::storage::SNAPSHOT_FOLDER;
use crate::storage::view::LogEntry;
use events::batch::{access, split_stamp};
use events::ids::{LogIndex, NodeId};
use events::log::record::{EntryBody, LogPosition};
use events::time::Timestamp;
use events::vocabulary::Event;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Bytes of entries that are read at once.
pub(super) const READ_BYTES: usize = 4 * 1024 * 1024;
/// The last entries of a backup are read for their time, and for changes of members that its files do not show yet.
const RECENT_ENTRIES: LogIndex = 1_000;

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

/// Entries after the recovery point that still exist.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LeftOut {
    pub last_index: LogIndex,
    pub until: Timestamp,
    /// The number of events by their name, without routine ones such as heartbeats.
    pub changes: BTreeMap<String, u64>,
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
    /// Sources that have later entries but do not continue the backup's history, each with its last entry.
    pub unconnected: Vec<(PathBuf, LogIndex)>,
    /// Members that the last entries removed.
    pub removed_members: BTreeSet<NodeId>,
    /// The index of the backup's snapshot, unless the snapshot is newer than the last restored entry.
    pub(super) snapshot: Option<LogIndex>,
    /// The backup and the sources that continue it, each with the last entry that is read from it.
    pub(super) parts: Vec<(HistorySource, LogIndex)>,
}

impl<'a> RestorePlan<'a> {
    /// Looks for later entries in `also`, and then in all archives that `config` can see.
    pub fn new(
        backup: &'a Backup,
        config: &NodeConfig,
        (target, also): (RestoreTarget, &[PathBuf]),
        progress: ReportProgress<'_>,
    ) -> Result<Self, BackupError> {
        let own = HistorySource::at(&backup.dir, &backup.keys);
        let own = own.ok_or_else(|| BackupError::NoHistory { dir: backup.dir.clone() })?;
        let mut others = Vec::new();
        for path in also {
            others.extend(HistorySource::all_at(path, backup)?);
        }
        others.iter().try_for_each(|source| source.check_readable(Some(config.cluster)))?;
        let archives =
            config.retention.iter().flat_map(|retention| node_folders_in(&retention.archive_directory));
        let archives = archives_set_aside(config).into_iter().chain(archives);
        others.extend(archives.filter_map(|archive| HistorySource::at(&archive, &backup.keys)));
        if target != RestoreTarget::BackupFiles {
            others.iter().try_for_each(|source| source.check_readable(None))?;
        }
        let mut plan = RestorePlan {
            backup,
            target,
            base: None,
            last: LogPosition { term: 0, index: 0 },
            recovery_point: Timestamp::ZERO,
            left_out: None,
            continued_by: Vec::new(),
            unconnected: Vec::new(),
            removed_members: BTreeSet::new(),
            snapshot: None,
            parts: vec![(own, backup.summary.last_index)],
        };
        plan.connect(others);
        plan.cut(target, progress)?;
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

    /// Appends each source that continues the history so far, preferring earlier sources in the list.
    fn connect(&mut self, mut others: Vec<HistorySource>) {
        let first = |source: &HistorySource, index| source.history().range(index, 0).ok()?.into_iter().next();
        let mut last = self.parts.first().and_then(|(own, last)| first(own, *last));
        let mut end = self.backup.summary.last_index;
        while let Some(known) = &last
            && let Some(at) = others.iter().position(|it| it.continues(known) && first(it, end + 1).is_some())
        {
            let source = others.remove(at);
            let history = source.history();
            while let Some(entry) = history.range(end + 1, READ_BYTES).unwrap_or_default().pop() {
                (end, last) = (entry.at.index, Some(entry));
            }
            self.continued_by.push((source.path.clone(), end));
            self.parts.push((source, end));
        }
        let all = others.iter().chain(self.parts.iter().skip(1).map(|(source, _)| source));
        self.unconnected = all.filter_map(|it| Some((it.path.clone(), it.last_from(end + 1)?))).collect();
    }

    /// Reads the history, and finds the last entry to keep.
    fn cut(&mut self, target: RestoreTarget, progress: ReportProgress<'_>) -> Result<(), BackupError> {
        let backup_end = self.backup.summary.last_index;
        let end = self.parts.last().map_or(backup_end, |(_, last)| *last);
        let recent = backup_end.saturating_sub(RECENT_ENTRIES);
        let (mut next, until_index, until_time) = match target {
            RestoreTarget::BackupFiles => (recent, backup_end, None),
            RestoreTarget::Latest => (0, end, None),
            RestoreTarget::Index(wanted) if wanted > end => {
                return Err(BackupError::BeyondEnd { wanted, last: end });
            }
            RestoreTarget::Index(index) => (0, index, None),
            RestoreTarget::Time(time) => (0, end, Some(time)),
        };
        let (mut stamp, mut expected, mut first_after_gap) = (Timestamp::ZERO, 0, None);
        for (source, last) in &self.parts {
            let history = source.history();
            while next <= *last {
                let entries = history.range(next, READ_BYTES)?;
                next = match entries.last() {
                    Some(entry) => entry.at.index.min(*last) + 1,
                    None => source.first_from(next + 1).unwrap_or(LogIndex::MAX).min(last + 1),
                };
                for entry in entries.iter().take_while(|entry| entry.at.index <= *last) {
                    stamp = stamp.max(entry.stamp().unwrap_or_default());
                    if entry.at.index > until_index || until_time.is_some_and(|until| stamp > until) {
                        self.left_out.get_or_insert_default().add(entry, stamp);
                        continue;
                    }
                    if std::mem::replace(&mut expected, entry.at.index + 1) != entry.at.index {
                        first_after_gap = Some(entry.at);
                    }
                    (self.last, self.recovery_point) = (entry.at, stamp);
                    let events = if entry.at.index >= recent { events_of(entry) } else { Vec::new() };
                    self.removed_members.extend(events.iter().filter_map(|event| match event {
                        Event::MemberRemoved(removed) => Some(removed.node),
                        _ => None,
                    }));
                }
                progress(next, end + 1);
            }
        }
        self.snapshot = self.backup.digests.keys().find_map(|name| snapshot_index(name));
        if target == RestoreTarget::BackupFiles {
            self.last.index = backup_end;
            return Ok(());
        }
        if self.recovery_point == Timestamp::ZERO {
            return Err(BackupError::BeforeBeginning);
        }
        self.snapshot = self.snapshot.filter(|index| *index <= self.last.index);
        if until_time.is_none() && self.last.index != until_index {
            return Err(BackupError::NoSnapshot { first: until_index + 1, last: until_index });
        }
        first_after_gap.map_or(Ok(()), |first| self.begin_at(first))
    }

    /// The entries before `first` are missing, so the log must continue the snapshot.
    fn begin_at(&mut self, first: LogPosition) -> Result<(), BackupError> {
        let floor = self.parts.first().and_then(|(own, _)| own.purge_floor());
        // The log must know the term of the entry after which it begins.
        let base = floor.filter(|floor| floor.index + 1 == first.index).unwrap_or(first);
        self.base = Some(base);
        match self.snapshot >= Some(base.index) {
            true => Ok(()),
            false => Err(BackupError::NoSnapshot { first: first.index, last: self.last.index }),
        }
    }
}

impl LeftOut {
    fn add(&mut self, entry: &LogEntry, stamp: Timestamp) {
        (self.last_index, self.until) = (entry.at.index, stamp);
        for name in events_of(entry).iter().filter_map(name_of_change) {
            *self.changes.entry(name).or_default() += 1;
        }
    }
}

/// Returns `None` for routine events, which the cluster and its terminals generate again on their own.
fn name_of_change(event: &Event) -> Option<String> {
    match event {
        Event::DeviceActivated(activated) if activated.code.is_none() => None,
        Event::OperationOrdered(order) => Some(format!("{} ({})", event.name(), order.kind)),
        Event::Tick(_)
        | Event::CheckpointSigned(_)
        | Event::SessionResumed(_)
        | Event::AbilitiesSeen(_)
        | Event::ConnectionSeen(_)
        | Event::HeartbeatObserved(_)
        | Event::SpoolDrained(_)
        | Event::RejectionSummary(_)
        | Event::OperationSettled(_)
        | Event::SecretsRewrapped(_)
        | Event::UsageReported(_)
        | Event::ServiceAddressesSeen(_)
        | Event::RequestKeyed(_)
        | Event::WriteKeyed(_)
        | Event::WriteConditioned(_)
        | Event::WriteAttributed(_)
        | Event::WriteListed(_)
        | Event::WriteGuarded(_) => None,
        other => Some(other.name().to_owned()),
    }
}

fn events_of(entry: &LogEntry) -> Vec<Event> {
    let EntryBody::Batch(payload) = &entry.body else { return Vec::new() };
    let batch = split_stamp(payload).and_then(|(_, batch)| access(batch));
    batch.map(|batch| batch.decode_events().flatten().collect()).unwrap_or_default()
}

fn snapshot_index(name: &Path) -> Option<LogIndex> {
    let file = name.strip_prefix(Path::new(DATA).join(SNAPSHOT_FOLDER)).ok()?.to_str()?;
    file.strip_prefix("snapshot-")?.strip_suffix(".snap")?.parse().ok()
}

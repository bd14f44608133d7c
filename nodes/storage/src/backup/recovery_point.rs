//! Finds the entry at which a restored log ends, and the state from which it is replayed.

use super::left_out::events_of;
use super::plan::{READ_BYTES, RestorePlan, RestoreTarget};
use super::sources::HistorySource;
use super::{BackupError, ReportProgress};
use crate::replay_snapshots::PointFile;
use events::ids::LogIndex;
use events::log::horizon::Horizon;
use events::log::record::LogPosition;
use events::time::Timestamp;
use events::vocabulary::Event;

/// The last entries of a backup are read for their time, and for changes of members that its files do not show yet.
const RECENT_ENTRIES: LogIndex = 1_000;

impl RestorePlan<'_> {
    /// Reads the history, and finds the last entry to keep, which is at most `end`.
    pub(super) fn cut(
        &mut self,
        target: RestoreTarget,
        end: LogIndex,
        progress: ReportProgress<'_>,
    ) -> Result<(), BackupError> {
        let backup_end = self.backup.summary.last_index;
        let total = self.end() + 1;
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
        self.base = self.horizon.as_ref().map(Horizon::position);
        next = next.max(self.first_index());
        let (mut stamp, mut expected, mut first_after_gap) = (Timestamp::ZERO, self.first_index(), None);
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
                    if entry.at.index > self.named_through {
                        self.only_in_survivors.add(entry, stamp);
                    }
                    let events = if entry.at.index >= recent { events_of(entry) } else { Vec::new() };
                    self.removed_members.extend(events.iter().filter_map(|event| match event {
                        Event::MemberRemoved(removed) => Some(removed.node),
                        _ => None,
                    }));
                }
                progress(next, total);
            }
        }
        self.snapshot = self.backup.snapshot_index();
        if target == RestoreTarget::BackupFiles {
            self.last.index = backup_end;
            return Ok(());
        }
        if self.recovery_point == Timestamp::ZERO {
            return Err(self
                .horizon
                .as_ref()
                .map_or(BackupError::BeforeBeginning, |it| BackupError::Expired(it.expired())));
        }
        self.snapshot = self.snapshot.filter(|index| *index <= self.last.index);
        if until_time.is_none() && self.last.index != until_index {
            return Err(BackupError::NoSnapshot { first: until_index + 1, last: until_index });
        }
        if let Some(first) = first_after_gap {
            self.begin_at(first);
        }
        self.choose_state()
    }

    /// The entries before `first` are missing. The log must know the term of the entry after which it begins.
    fn begin_at(&mut self, first: LogPosition) {
        let before = |own: &HistorySource| {
            own.purge_floor()
                .filter(|floor| floor.index + 1 == first.index)
                .or_else(|| own.position_before(first.index))
        };
        self.base = self.parts.first().and_then(|(own, _)| before(own)).or(Some(first));
    }

    /// A log without its beginning needs a state from within it.
    fn choose_state(&mut self) -> Result<(), BackupError> {
        let Some(base) = self.base.filter(|base| self.snapshot < Some(base.index)) else { return Ok(()) };
        let points = self.backup.replay_snapshots();
        let usable = |point: PointFile| {
            let entry = self.entries(point.name.index).next()?.ok()?;
            let open = points.open(&point).and_then(|open| open.bound_to(&entry)).ok()?;
            open.check().ok().map(|()| (point, entry.at, open.binding.tree))
        };
        let newest = points
            .list(self.last.index)
            .into_iter()
            .rev()
            .filter(|it| it.name.index >= base.index)
            .find_map(usable);
        (self.snapshot, self.point) = (None, newest);
        match self.point.is_some() || self.horizon.as_ref().is_some_and(|it| it.index == base.index) {
            true => Ok(()),
            false => Err(BackupError::NoSnapshot { first: base.index + 1, last: self.last.index }),
        }
    }
}

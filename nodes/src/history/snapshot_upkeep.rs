//! Maintains a log's replay snapshots (*points* in this code): removes unusable ones, and replays the log to create
//! missing ones. A node does this in the background, and `muster log index` does it for a directory.

use super::{HistoryError, HistoryReader, apply};
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::TreeHash;
use events::log::recent::RecentTree;
use events::time::Timestamp;
use nodes_storage::error::StorageError;
use nodes_storage::replay_snapshots::{
    Binding, PointError, PointFile, PointName, Position, ReplaySnapshots, ReplayStart, Spacing,
};
use nodes_storage::view::LogEntry;
use projector::{ApplyError, Effect, Projector};
use std::time::Instant;

/// Maintains the replay snapshots of a log that ends at `through`. All methods block.
pub struct SnapshotUpkeep<'a> {
    pub log: &'a HistoryReader,
    pub points: &'a ReplaySnapshots,
    pub through: LogIndex,
    /// Called for each entry that is read; returns whether to continue.
    pub goes_on: &'a mut dyn FnMut(LogIndex) -> bool,
}

/// A projector that verifies its entries against the signed checkpoints among them, and writes replay snapshots.
struct SnapshotReplay<'a> {
    log: &'a HistoryReader,
    points: &'a ReplaySnapshots,
    state: Projector,
    tree: RecentTree,
    /// The leaf of the last entry, if that is a batch.
    leaf: Option<TreeHash>,
    written: Vec<PointName>,
}

impl<'a> SnapshotUpkeep<'a> {
    /// Removes replay snapshots that are damaged, or from another feature level or history, and returns the reasons. A
    /// snapshot whose entry is not available locally is kept, because it could not be rebuilt.
    pub fn remove_unusable(&mut self) -> Result<Vec<String>, HistoryError> {
        let mut removed = Vec::new();
        for point in self.points.list(self.through) {
            if !(self.goes_on)(point.name.index) {
                return Err(HistoryError::NobodyAsks);
            }
            let began = Instant::now();
            let (index, open) = (point.name.index, self.points.open(&point));
            let hint = open.as_ref().ok().and_then(|open| open.binding.place);
            let entry = match self.log.first_of(index..=index, hint) {
                Err(HistoryError::NobodyAsks) => return Err(HistoryError::NobodyAsks),
                first => first.ok(),
            };
            let checked = open.and_then(|open| match &entry {
                Some((entry, _)) => open.bound_to(entry)?.check(),
                None => open.check(),
            });
            self.log.rest(began);
            match checked {
                // The cause may be transient: the disk is unavailable, or the keyring is out of date.
                Ok(()) | Err(PointError::Unreadable(StorageError::Io { .. })) => {}
                Err(PointError::Unreadable(StorageError::Key { .. })) if entry.is_none() => {}
                Err(why) => {
                    self.points.remove(&point)?;
                    removed.push(format!("{}: {why}", point.path.display()));
                }
            }
        }
        Ok(removed)
    }

    /// Creates missing replay snapshots, newest first. Recent ones count as missing only if `with_recent` is set, since
    /// a node copies them from its Raft snapshots. If part of the log is unavailable, the other parts are processed
    /// before the error is returned.
    pub fn fill(&mut self, with_recent: bool) -> Result<(), HistoryError> {
        let points = self.points.list(self.through);
        let is_end_open = Spacing::of(&points, self.through)
            .zip(points.last())
            .is_none_or(|(spacing, newest)| with_recent && spacing.is_due_at_end(newest));
        let mut result =
            if is_end_open { self.fill_after(points.last(), self.through, None) } else { Ok(()) };
        // More is known about the end of the log now. If thinning fails, the caller's own thinning reports the error.
        let _ = self.points.thin(self.through);
        let points = self.points.list(self.through);
        let Some(spacing) = Spacing::of(&points, self.through) else { return result };
        for (number, next) in points.iter().enumerate().rev() {
            let previous = points[..number].last();
            let position = previous.map(|previous| previous.name.position).unwrap_or_default();
            if !matches!(result, Err(HistoryError::NobodyAsks)) && spacing.lacks(position, next, with_recent)
            {
                result = result.and(self.fill_after(previous, next.name.index - 1, Some(spacing)));
            }
        }
        result
    }

    /// Creates a replay snapshot that is never thinned, at the last batch that satisfies `is_early`.
    pub fn pin(&mut self, is_early: impl Fn(LogIndex, Timestamp) -> bool) -> Result<(), HistoryError> {
        let mut fold = self.fold_from(self.log.start(&is_early, 0)?);
        let expired = self.log.horizon().map(|horizon| horizon.index);
        if let Some(last) = fold.tree.size().checked_sub(1).filter(|last| Some(*last) > expired) {
            fold.leaf = Some(leaf_of(&self.log.first_of(last..=last, None)?.0)?);
        }
        // Entries without a batch are applied only together with the next batch.
        let mut waiting = Vec::new();
        self.read(fold.tree.size(), self.through, |entry| {
            waiting.push(entry.clone());
            let Some(stamp) = entry.stamp() else { return Ok(true) };
            if !is_early(entry.at.index, stamp.max(fold.state.stamp())) {
                return Ok(false);
            }
            waiting.drain(..).try_for_each(|entry| fold.take(&entry)).map(|()| true)
        })?;
        Ok(fold.save(fold.state.to_snapshot().into(), true)?)
    }

    /// Replays from `previous` up to `through`, and writes the replay snapshots that are due.
    fn fill_after(
        &mut self,
        previous: Option<&PointFile>,
        through: LogIndex,
        known: Option<Spacing>,
    ) -> Result<(), HistoryError> {
        let start = match previous {
            Some(previous) => self.log.start(|index, _| index <= previous.name.index, through)?,
            None => self.log.beginning()?,
        };
        let (mut fold, end) = (self.fold_from(start), self.through);
        let (mut last, mut size) = (fold.position(), previous.map_or(0, |previous| previous.bytes));
        let mut measure_at = last.doubled().max(Position::FIRST);
        self.read(fold.tree.size(), through, |entry| {
            fold.take(entry)?;
            let position = fold.position();
            let spacing = known.unwrap_or_else(|| Spacing::estimated(position, entry.at.index, end));
            // The size of a state is known only once it is encoded.
            if fold.leaf.is_some() && (spacing.is_due(last, position, size) || position >= measure_at) {
                let state = Bytes::from(fold.state.to_snapshot());
                (size, measure_at) = (state.len() as u64, position.doubled());
                if spacing.is_due(last, position, size) {
                    fold.save(state, false)?;
                    last = position;
                }
            }
            Ok(true)
        })
    }

    fn fold_from(&self, ReplayStart { state, tree }: ReplayStart) -> SnapshotReplay<'a> {
        SnapshotReplay {
            log: self.log,
            points: self.points,
            state,
            tree: tree.into(),
            leaf: None,
            written: Vec::new(),
        }
    }

    /// Passes entries to `take` while it returns true.
    fn read(
        &mut self,
        from: LogIndex,
        through: LogIndex,
        mut take: impl FnMut(&LogEntry) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        self.log.try_read(from, through, |entry| match (self.goes_on)(entry.at.index) {
            true => take(entry),
            false => Err(HistoryError::NobodyAsks),
        })
    }
}

impl SnapshotReplay<'_> {
    fn take(&mut self, entry: &LogEntry) -> Result<(), HistoryError> {
        let (applied, leaf) = (apply(&mut self.state, entry)?, leaf_of(entry)?);
        self.tree.push(leaf);
        self.leaf = applied.as_ref().map(|_| leaf);
        for effect in applied.iter().flat_map(|applied| &applied.effects) {
            if let Effect::Compare(signed) = effect
                && self.tree.root_at(signed.size).is_some_and(|own| own != signed.root)
            {
                // These snapshots would otherwise outlive the repair of the log.
                for point in
                    self.points.list(entry.at.index).iter().filter(|it| self.written.contains(&it.name))
                {
                    self.points.remove(point)?;
                }
                return Err(HistoryError::Altered { checkpoint: entry.at.index });
            }
        }
        Ok(())
    }

    fn position(&self) -> Position {
        Position::of(self.state.applied(), self.state.heartbeats())
    }

    /// Writes a replay snapshot with this state, if the last entry is a batch.
    fn save(&mut self, state: Bytes, is_pinned: bool) -> Result<(), StorageError> {
        let Some(leaf) = self.leaf else { return Ok(()) };
        let (index, stamp) = (self.state.applied(), self.state.stamp());
        let name = PointName { index, stamp, position: self.position(), is_pinned };
        let piece = |offset: u64, length| Ok(state.slice(offset as usize..offset as usize + length));
        // Use another reader, since this one would lose its position.
        let place =
            self.log.archive.again().placed_range(index, None, 0)?.first().and_then(|(_, place)| *place);
        let binding = Binding { leaf, tree: self.tree.frontier(), place };
        self.written.push(name);
        self.points.save(name, &binding, state.len() as u64, &piece)
    }
}

pub(super) fn leaf_of(entry: &LogEntry) -> Result<TreeHash, ApplyError> {
    let index = entry.at.index;
    entry_leaf_hash(entry.at.term, &entry.body).map_err(|source| ApplyError::Entry { index, source })
}

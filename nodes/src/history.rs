//! Rereads this node's log while the node is serving, for queries that the current state cannot answer.

mod horizon;
mod past_changes;
mod snapshot_upkeep;

pub use past_changes::PastChanges;
pub use snapshot_upkeep::SnapshotUpkeep;

use nodes_storage::error::StorageError;
use nodes_storage::log_reader::EntryLocation;
use nodes_storage::node_history::{NodeHistory, PlacedEntry, SPAN_READ_BYTES};
use nodes_storage::retention::MissingSegments;
use nodes_storage::tree_index::{EntrySink, HistorySource};

use events::ids::LogIndex;
use events::log::horizon::Expired;
use events::log::record::EntryBody;
use events::time::Timestamp;
use nodes_storage::replay_snapshots::{PointError, ReplayStart};
use nodes_storage::view::LogEntry;
use projector::{AppliedEntry, ApplyError, Projector};
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Bytes of the log that are read at once.
const READ_BYTES: usize = 4 * 1024 * 1024;
/// An entry that Raft has just purged reaches the files within this time.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
const LOOKS_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// Why a history query failed.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("the caller cancelled the request")]
    NobodyAsks,
    #[error("entry {missing} of the log is not on this node")]
    Incomplete { missing: LogIndex },
    #[error("entries {} to {} of the log are not on this node: {absent}", absent.from, absent.through)]
    MovedAway { absent: MissingSegments },
    #[error(
        "the cluster has {0} devices, too many to replay the log for a query; this node's limit is \
         `api.whole_story_devices_max`"
    )]
    TooManyDevices(usize),
    #[error("the entries before entry {checkpoint} do not match the Merkle root that its checkpoint signs")]
    Altered { checkpoint: LogIndex },
    #[error(transparent)]
    Expired(#[from] Expired),
    #[error("the snapshot of the horizon is unusable: {0}")]
    Horizon(PointError),
    #[error(transparent)]
    Unreadable(#[from] StorageError),
    #[error(transparent)]
    Unfoldable(#[from] ApplyError),
}

/// One reader's view of the log.
pub struct HistoryReader {
    archive: NodeHistory,
    asked: Weak<()>,
    /// Whether it throttles itself to half of a core.
    rests: bool,
}

impl HistoryReader {
    /// Reading stops once `asked` is dropped, so that the node does no work for an abandoned request.
    #[must_use]
    pub fn new(own: &NodeHistory, asked: &Arc<()>) -> Self {
        // Each reader needs its own archive handle, which remembers a file position. Two readers sharing one would
        // start over on every read.
        HistoryReader { archive: own.again(), asked: Arc::downgrade(asked), rests: true }
    }

    /// Disables throttling, for a program that does nothing else.
    #[must_use]
    pub fn without_rest(self) -> Self {
        HistoryReader { rests: false, ..self }
    }

    /// The newest replay snapshot whose index and log time are early enough, or the beginning. If its segment is in cold
    /// storage, the error names all files up to `through`.
    pub fn start(
        &self,
        is_early: impl Fn(LogIndex, Timestamp) -> bool,
        through: LogIndex,
    ) -> Result<ReplayStart, HistoryError> {
        let Some(points) = self.archive.starting_points() else { return Ok(ReplayStart::default()) };
        let entry_at = |index, hint| match self.first_of(index..=through.max(index), hint) {
            // The replay snapshot may belong to a longer history.
            Err(HistoryError::Incomplete { .. }) => Ok(None),
            first => first.map(|(entry, _)| Some(entry)),
        };
        let found = points.newest(
            &is_early,
            entry_at,
            |point| point.load(&is_early),
            |point, why| {
                tracing::warn!(file = %point.path.display(), %why, "skipping a replay snapshot");
            },
        );
        match (found?, self.horizon()) {
            (Some(start), _) => Ok(start),
            (None, Some(horizon)) if !is_early(horizon.index, horizon.stamp) => Err(horizon.expired().into()),
            (None, _) => self.beginning(),
        }
    }

    /// The first entry of a span.
    pub(crate) fn first_of(
        &self,
        span: RangeInclusive<LogIndex>,
        hint: Option<EntryLocation>,
    ) -> Result<PlacedEntry, HistoryError> {
        let (missing, mut first) = (*span.start(), None);
        self.read_placed(span, hint, 0, &mut |entry, place| {
            first = Some((entry.clone(), place));
            true
        })?;
        first.ok_or(HistoryError::Incomplete { missing })
    }

    /// Passes the entries from `from` up to `through` to `take`, while that returns true.
    pub fn try_read(
        &self,
        from: LogIndex,
        through: LogIndex,
        mut take: impl FnMut(&LogEntry) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        let mut goes_on = Ok(true);
        if from <= through {
            self.read(from, through, |entry| {
                goes_on = take(entry);
                !matches!(goes_on, Ok(true)) || entry.at.index >= through
            })?;
        }
        goes_on.map(drop)
    }

    /// Passes the entries from `from` up to `through` to `take`, until that returns true. A missing entry is an error.
    /// Blocking: it sleeps for as long as it works, so that ingress keeps at least half of the core.
    pub fn read(
        &self,
        from: LogIndex,
        through: LogIndex,
        mut take: impl FnMut(&LogEntry) -> bool,
    ) -> Result<(), HistoryError> {
        self.read_placed(from..=through, None, READ_BYTES, &mut |entry, _| take(entry))
    }

    fn read_placed(
        &self,
        span: RangeInclusive<LogIndex>,
        mut hint: Option<EntryLocation>,
        bytes_max: usize,
        take: EntrySink<'_>,
    ) -> Result<(), HistoryError> {
        let ((mut next, through), mut missing_since) = (span.into_inner(), None);
        loop {
            if self.asked.strong_count() == 0 {
                return Err(HistoryError::NobodyAsks);
            }
            let began = Instant::now();
            if let Some(horizon) = self.horizon().filter(|horizon| next <= horizon.index) {
                return Err(horizon.expired().into());
            }
            let entries = self.archive.placed_range(next, hint, bytes_max);
            if !entries.as_ref().is_ok_and(|entries| !entries.is_empty())
                && let Some(absent) = self.archive.missing(&(next..=through))
            {
                return Err(HistoryError::MovedAway { absent });
            }
            let entries = entries?;
            let Some((last, place)) = entries.last() else {
                if next > through {
                    return Ok(());
                }
                if missing_since.get_or_insert(began).elapsed() > WRITTEN_WITHIN {
                    return Err(HistoryError::Incomplete { missing: next });
                }
                std::thread::sleep(LOOKS_AGAIN_AFTER);
                continue;
            };
            (next, hint, missing_since) = (last.at.index + 1, place.or(hint), None);
            if entries.iter().any(|(entry, place)| take(entry, *place)) {
                return Ok(());
            }
            self.rest(began);
        }
    }

    fn rest(&self, works_since: Instant) {
        if self.rests {
            std::thread::sleep(works_since.elapsed());
        }
    }
}

/// Applies the next entry. Returns `None` for an entry without a batch.
pub fn apply(state: &mut Projector, entry: &LogEntry) -> Result<Option<AppliedEntry>, ApplyError> {
    match &entry.body {
        EntryBody::Blank | EntryBody::Membership(_) => state.skip(entry.at.index).map(|()| None),
        EntryBody::Batch(payload) => state.apply(entry.at.index, payload).map(Some),
    }
}

impl HistorySource for &HistoryReader {
    type Error = HistoryError;

    fn read_span(
        &mut self,
        span: RangeInclusive<LogIndex>,
        hint: Option<EntryLocation>,
        take: EntrySink<'_>,
    ) -> Result<(), HistoryError> {
        self.read_placed(span, hint, SPAN_READ_BYTES, take)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::log::keys::{KeyEncryptionKey, SegmentKeys};
    use nodes_storage::disk::OsDisk;

    #[test]
    fn reading_stops_when_nobody_waits_for_it() {
        let keys = SegmentKeys::new(vec![KeyEncryptionKey::new(1, [1; 32])]).unwrap();
        let asked = Arc::new(());
        let archive = NodeHistory::new(Arc::new(OsDisk), Vec::new(), keys);
        let nothing = HistoryReader::new(&archive, &asked);
        std::assert_matches!(nothing.read(0, 0, |_| false), Err(HistoryError::Incomplete { missing: 0 }));
        drop(asked);
        std::assert_matches!(nothing.read(0, 0, |_| false), Err(HistoryError::NobodyAsks));
    }
}

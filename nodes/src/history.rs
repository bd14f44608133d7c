//! Reads this node's log again while the node serves, for what its state does not contain.

mod past_changes;

pub use past_changes::PastChanges;

use crate::storage::error::StorageError;
use crate::storage::log_reader::EntryPlace;
use crate::storage::node_history::{NodeHistory, SPAN_READ_BYTES};
use crate::storage::retention::MissingSegments;
use crate::storage::tree_index::{EntrySink, HistorySource};
use crate::storage::view::LogEntry;
use events::ids::LogIndex;
use projector::ApplyError;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Bytes of the log that are read at once.
const READ_BYTES: usize = 4 * 1024 * 1024;
/// An entry that raft purged a moment ago is in the files after this time.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
const LOOKS_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// Why the log gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("whoever asked has gone")]
    NobodyAsks,
    #[error("entry {missing} of the log is not on this node")]
    Incomplete { missing: LogIndex },
    #[error("entries {} to {} of the log are not on this node: {absent}", absent.from, absent.through)]
    MovedAway { absent: MissingSegments },
    #[error(
        "this node folds its log a second time for no more than `api.whole_story_devices_max`: there are {0}"
    )]
    TooManyDevices(usize),
    #[error(transparent)]
    Unreadable(#[from] StorageError),
    #[error(transparent)]
    Unfoldable(#[from] ApplyError),
}

/// The log for one reader.
pub struct HistoryReader {
    archive: NodeHistory,
    asked: Weak<()>,
}

impl HistoryReader {
    /// Reading stops once `asked` is dropped, since the node would otherwise work for nobody.
    #[must_use]
    pub fn new(own: &NodeHistory, asked: &Arc<()>) -> Self {
        // An archive of its own, since it remembers its place in the files: two readers that share one would begin
        // anew at every read.
        HistoryReader { archive: own.again(), asked: Arc::downgrade(asked) }
    }

    /// Passes the entries from `from` up to `through` to `take`, until that returns true; a missing one is an error. It
    /// sleeps as long as it works, so that ingress keeps at least half of the core. Blocks.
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
        mut hint: Option<EntryPlace>,
        bytes_max: usize,
        take: EntrySink<'_>,
    ) -> Result<(), HistoryError> {
        let ((mut next, through), mut missing_since) = (span.into_inner(), None);
        loop {
            if self.asked.strong_count() == 0 {
                return Err(HistoryError::NobodyAsks);
            }
            let began = Instant::now();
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
            std::thread::sleep(began.elapsed());
        }
    }
}

impl HistorySource for &HistoryReader {
    type Error = HistoryError;

    fn read_span(
        &mut self,
        span: RangeInclusive<LogIndex>,
        hint: Option<EntryPlace>,
        take: EntrySink<'_>,
    ) -> Result<(), HistoryError> {
        self.read_placed(span, hint, SPAN_READ_BYTES, take)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::disk::OsDisk;
    use events::log::keys::{KeyEncryptionKey, SegmentKeys};

    #[test]
    fn reading_stops_when_nobody_waits_for_it() {
        let keys = SegmentKeys::new(vec![KeyEncryptionKey::new(1, [1; 32])]).unwrap();
        let asked = Arc::new(());
        let archive = NodeHistory::new(Arc::new(OsDisk), Vec::new(), keys);
        let nothing = HistoryReader::new(&archive, &asked);
        assert!(matches!(nothing.read(0, 0, |_| false), Err(HistoryError::Incomplete { missing: 0 })));
        drop(asked);
        assert!(matches!(nothing.read(0, 0, |_| false), Err(HistoryError::NobodyAsks)));
    }
}

//! Keeps event ids unambiguous across a restore from a backup. The restored log reuses indices, so an index alone does
//! not say which history a watcher saw.
//!
//! ```text
//!   id = log index                       usually
//!   id = mark × 10¹² + log index         for 30 days after a restore; the mark, 1 to 8999, is derived from its time
//! ```
//!
//! An id thus remains an integer that JavaScript represents exactly. The generation cannot serve as the mark, since two
//! restores from one backup get the same generation.

use events::ids::LogIndex;
use events::time::Timestamp;
use projector::Projector;

const INDICES: u64 = 1_000_000_000_000;
const MARKS: u64 = 8_999;
/// After this time, ids from before a restore are no longer recognized as such.
const RECENT_MILLIS: u64 = 30 * 86_400_000;

/// The last restore of the cluster, as of one entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastRestore {
    /// None if there never was one.
    pub at: Option<Timestamp>,
    is_recent: bool,
}

/// The log index in an event's id.
#[must_use]
pub const fn index_of(id: u64) -> LogIndex {
    id % INDICES
}

impl LastRestore {
    #[must_use]
    pub fn of(fold: &Projector) -> Self {
        LastRestore::new(fold.restored_at(), fold.stamp())
    }

    #[must_use]
    pub fn new(at: Option<Timestamp>, now: Timestamp) -> Self {
        LastRestore { at, is_recent: at.is_some_and(|at| now.millis_since(at) < RECENT_MILLIS) }
    }

    /// The time of the restore, while clients may still present ids from before it.
    #[must_use]
    pub fn recent(self) -> Option<Timestamp> {
        self.at.filter(|_| self.is_recent)
    }

    fn mark(self) -> u64 {
        self.at.map_or(0, |at| 1 + at.as_millis() % MARKS)
    }

    #[must_use]
    pub fn id_of(self, index: LogIndex) -> u64 {
        if self.is_recent { self.mark() * INDICES + index } else { index }
    }

    /// Whether an id has the mark of another restore.
    #[must_use]
    pub fn disowns(self, id: u64) -> bool {
        id >= INDICES && id / INDICES != self.mark()
    }

    /// Whether an id may belong to the history before this restore.
    #[must_use]
    pub fn doubts(self, id: u64) -> bool {
        self.disowns(id) || self.is_recent && (1..INDICES).contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_id_is_the_log_index_except_for_thirty_days_after_a_restore() {
        let at = Timestamp::from_millis(1_800_000_000_000);
        let after = |millis| LastRestore::new(Some(at), at.plus_millis(millis));
        let (never, recent, old) = (LastRestore::default(), after(1), after(RECENT_MILLIS));
        assert_eq!((never.id_of(812), old.id_of(812)), (812, 812));
        assert!(!never.doubts(812) && !old.doubts(812) && recent.doubts(812) && !recent.doubts(0));
        let marked = recent.id_of(812);
        assert!(marked < 1 << 53 && index_of(marked) == 812);
        assert!(!recent.doubts(marked) && !old.doubts(marked));
        let again = LastRestore::new(Some(at.plus_millis(60_000)), at.plus_millis(60_000));
        assert!(again.disowns(marked) && never.disowns(marked), "a second restore, told or not");
    }
}

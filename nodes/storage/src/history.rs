//! The items and the report that a log reader returns.

use super::log_reader::EntryLocation;
use super::segment_file::segment_number_of;
use super::view::LogEntry;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::hard_state::HardState;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A part of history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum History {
    Entry(HistoryEntry),
    /// These entries are not in this log: the node received them as a snapshot, or retention removed them (then
    /// [`LogReport::retired_through`] says so). Both ends are included.
    Gap {
        from: LogIndex,
        through: LogIndex,
    },
}

/// A committed entry and its place on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryEntry {
    pub entry: LogEntry,
    pub file: Arc<Path>,
    /// The offset of the entry's frame, in bytes.
    pub offset: u64,
}

impl HistoryEntry {
    #[must_use]
    pub fn place(&self) -> Option<EntryLocation> {
        let (at, segment) = (self.entry.at, segment_number_of(&self.file)?);
        Some(EntryLocation { index: at.index, term: at.term, segment, offset: self.offset.try_into().ok()? })
    }
}

/// Counts of what was read; complete once the iterator ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogReport {
    pub cluster: Option<ClusterId>,
    pub node: Option<NodeId>,
    pub segments: u64,
    pub frames: u64,
    pub bytes: u64,
    /// The number of committed entries returned.
    pub entries: u64,
    /// Entries at the end that are not known committed.
    pub uncommitted: u64,
    pub standing: HardState,
    pub torn_tail: Option<TornTail>,
    /// Retention removed the entries up to this one; an archive has them.
    pub retired_through: Option<LogIndex>,
}

/// Trailing bytes that do not form a complete frame, because the node is writing or has crashed. The node removes them
/// when it opens the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub file: PathBuf,
    pub offset: u64,
    pub bytes: u64,
}

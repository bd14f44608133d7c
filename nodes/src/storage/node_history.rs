//! Ranges of committed history, for a peer that repairs its log: read from the files, also while the node writes them
//! and if some are damaged.

use super::disk::Disk;
use super::error::StorageError;
use super::log::DurableLog;
use super::log_reader::{History, LogReader};
use super::retention::MissingSegments;
use super::view::LogEntry;
use events::ids::LogIndex;
use events::log::keys::SegmentKeys;
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::Frontier;
use parking_lot::Mutex;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bytes that are read at once when everything is read.
const READ_BYTES: usize = 4 * 1024 * 1024;

/// The committed history of one node: its own log, what it fetched to fill that one's gaps, and what it archived.
pub struct NodeHistory {
    disk: Arc<dyn Disk>,
    /// Folders of segments; any of them may be missing.
    dirs: Vec<PathBuf>,
    keys: SegmentKeys,
    /// The log that this node is writing, if its newest entries are needed too.
    running: Option<Arc<DurableLog>>,
    /// Where the last range ended, since ranges are requested in order.
    reading: Mutex<Option<Cursor>>,
}

struct Cursor {
    next: LogIndex,
    reader: LogReader,
}

/// The entries that were read, and the reader for the rest if the end was not reached.
type Read = (Vec<LogEntry>, Option<Cursor>);

impl NodeHistory {
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, dirs: Vec<PathBuf>, keys: SegmentKeys) -> Self {
        NodeHistory { disk, dirs, keys, running: None, reading: Mutex::new(None) }
    }

    /// The same history with its newest entries. The files contain the committed index only some time after entries
    /// were applied; `running` knows it at once.
    #[must_use]
    pub fn beside(&self, running: &Arc<DurableLog>) -> NodeHistory {
        NodeHistory { running: Some(Arc::clone(running)), ..self.again() }
    }

    /// Entries from `from` on, without a gap, until their bodies exceed `bytes_max`; none if `from` is not held or
    /// not known committed. Entries that are unreadable in one folder may be in another. Blocks on the disk.
    pub fn range(&self, from: LogIndex, bytes_max: usize) -> Result<Vec<LogEntry>, StorageError> {
        let mut reading = self.reading.lock();
        if let Some(kept) = reading.take_if(|kept| kept.next == from)
            && let Ok((entries, left)) = kept.read_on(bytes_max)
            && !entries.is_empty()
        {
            *reading = left;
            return Ok(entries);
        }
        // The reader's knowledge of a growing log may be outdated.
        *reading = None;
        let mut failed = None;
        for dir in self.dirs.iter().filter(|dir| self.disk.list(dir).is_ok()) {
            match self.read_in(dir, from, bytes_max) {
                Ok((entries, left)) if !entries.is_empty() => {
                    *reading = left;
                    return Ok(entries);
                }
                Ok(_) => {}
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        let newest = self.newest(from, bytes_max)?;
        if newest.is_empty() { failed.map_or(Ok(newest), Err) } else { Ok(newest) }
    }

    /// The archived segments with entries of `span` whose files were moved away.
    #[must_use]
    pub fn missing(&self, span: &RangeInclusive<LogIndex>) -> Option<MissingSegments> {
        MissingSegments::find(&*self.disk, &self.dirs, span)
    }

    /// Committed entries of the running log from `from` on; none if they are purged there.
    fn newest(&self, from: LogIndex, bytes_max: usize) -> Result<Vec<LogEntry>, StorageError> {
        let Some(log) = &self.running else { return Ok(Vec::new()) };
        let end = log.standing().committed.map_or(0, |committed| committed.index + 1);
        let mut entries = log.entries(from..end, bytes_max)?.read()?;
        if entries.first().is_some_and(|first| first.at.index != from) {
            entries.clear();
        }
        Ok(entries)
    }

    fn read_in(&self, dir: &Path, from: LogIndex, bytes_max: usize) -> Result<Read, StorageError> {
        let reader = LogReader::open_past_damage(Arc::clone(&self.disk), dir.to_owned(), self.keys.clone())?;
        Cursor { next: from, reader: reader.starting_near(from) }.read_on(bytes_max)
    }
}

impl NodeHistory {
    /// The same history, for another reader.
    #[must_use]
    pub fn again(&self) -> NodeHistory {
        let again = NodeHistory::new(Arc::clone(&self.disk), self.dirs.clone(), self.keys.clone());
        NodeHistory { running: self.running.clone(), ..again }
    }

    /// The same folders on another disk.
    pub(super) fn on(&self, disk: Arc<dyn Disk>) -> NodeHistory {
        NodeHistory { disk, ..self.again() }
    }

    /// The frontier of the tree of all entries up to `through`; none if one of them is not held. Reads the whole log.
    pub fn frontier(&self, through: LogIndex) -> Result<Option<Frontier>, StorageError> {
        let mut frontier = Frontier::default();
        while frontier.size() <= through {
            if !self.grow(&mut frontier, through)? {
                return Ok(None);
            }
        }
        Ok(Some(frontier))
    }

    /// Adds the next entries of this history, up to `through`, to a tree; false if the next one is missing.
    pub fn grow(&self, frontier: &mut Frontier, through: LogIndex) -> Result<bool, StorageError> {
        let entries = self.range(frontier.size(), READ_BYTES)?;
        let before = frontier.size();
        for entry in entries.iter().take_while(|entry| entry.at.index <= through) {
            let Ok(leaf) = entry_leaf_hash(entry.at.term, &entry.body) else { break };
            frontier.push(leaf);
        }
        Ok(frontier.size() > before)
    }
}

impl Cursor {
    fn read_on(mut self, bytes_max: usize) -> Result<Read, StorageError> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes <= bytes_max {
            let read = match self.reader.next().transpose() {
                Err(error) if entries.is_empty() => return Err(error),
                // The entries before the error are good.
                Err(_) => None,
                Ok(read) => read,
            };
            match read {
                None => return Ok((entries, None)),
                Some(History::Entry(held)) if held.entry.at.index < self.next => {}
                Some(History::Entry(held)) if held.entry.at.index == self.next => {
                    self.next += 1;
                    bytes += held.entry.body.bytes().len();
                    entries.push(held.entry);
                }
                Some(History::Gap { through, .. }) if through < self.next => {}
                // A gap follows, so no more consecutive entries are here.
                Some(History::Entry(_) | History::Gap { .. }) => return Ok((entries, None)),
            }
        }
        Ok((entries, Some(self)))
    }
}

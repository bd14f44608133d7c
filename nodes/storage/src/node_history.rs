//! Reads ranges of committed history for peers and proofs. It works while the node writes the files, and if some of
//! them are damaged.

use crate::replay_snapshots::ReplaySnapshots;
use platform::shared_keyring::SharedKeyring;

use super::disk::Disk;
use super::error::StorageError;
use super::gaps::BACKFILL_FOLDER;
use super::log::DurableLog;
use super::log_reader::{EntryLocation, History, LogReader};
use super::retention::MissingSegments;
use super::tree_index::{EntrySink, HistorySource, TreeIndex};
use super::view::LogEntry;
use crate::config::StorageConfig;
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
/// The number of bytes read at once from a range that may be short.
pub const SPAN_READ_BYTES: usize = 256 * 1024;

/// The committed history of one node: its own log, its backfill log and its archive.
pub struct NodeHistory {
    disk: Arc<dyn Disk>,
    /// Folders of segments; any of them may be missing.
    dirs: Vec<PathBuf>,
    keys: SegmentKeys,
    starting_points: Option<ReplaySnapshots>,
    /// The log that this node is writing, if its newest entries are needed too.
    running: Option<Arc<DurableLog>>,
    includes_tail: bool,
    /// Where the last range ended, since ranges are requested in order.
    reading: Mutex<Option<Cursor>>,
}

struct Cursor {
    next: LogIndex,
    reader: LogReader,
}

/// An entry and its place, if it was read from a file.
pub type PlacedEntry = (LogEntry, Option<EntryLocation>);

/// The entries that were read, and the reader for the rest if the end was not reached.
type Read = (Vec<PlacedEntry>, Option<Cursor>);

impl NodeHistory {
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, dirs: Vec<PathBuf>, keys: SegmentKeys) -> Self {
        NodeHistory {
            disk,
            dirs,
            keys,
            starting_points: None,
            running: None,
            includes_tail: false,
            reading: Mutex::new(None),
        }
    }

    #[must_use]
    pub fn with_starting_points(self, points: ReplaySnapshots) -> Self {
        NodeHistory { starting_points: Some(points), ..self }
    }

    /// See [`LogReader::including_tail`].
    pub(crate) fn including_tail(self, includes_tail: bool) -> Self {
        NodeHistory { includes_tail, ..self }
    }

    #[must_use]
    pub fn starting_points(&self) -> Option<&ReplaySnapshots> {
        self.starting_points.as_ref()
    }

    /// The same history with its newest entries. The files contain the committed index only some time after entries
    /// were applied; `running` knows it at once.
    #[must_use]
    pub fn beside(&self, running: &Arc<DurableLog>) -> NodeHistory {
        NodeHistory { running: Some(Arc::clone(running)), ..self.again() }
    }

    /// Returns consecutive entries starting at `from`, until their bodies exceed `bytes_max`. Returns none if `from` is
    /// missing or not known to be committed. Entries that are unreadable in one folder may be readable in another.
    /// Blocks on disk I/O.
    pub fn range(&self, from: LogIndex, bytes_max: usize) -> Result<Vec<LogEntry>, StorageError> {
        Ok(self.placed_range(from, None, bytes_max)?.into_iter().map(|(entry, _)| entry).collect())
    }

    /// Like [`NodeHistory::range`]. `hint` is the place of that entry or an earlier one.
    pub fn placed_range(
        &self,
        from: LogIndex,
        hint: Option<EntryLocation>,
        bytes_max: usize,
    ) -> Result<Vec<PlacedEntry>, StorageError> {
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
        for dir in &self.dirs {
            match self.read_in(dir, from, hint, bytes_max) {
                Ok((entries, left)) if !entries.is_empty() => {
                    *reading = left;
                    return Ok(entries);
                }
                // A folder that cannot be listed is missing, or is not mounted.
                Ok(_) | Err(StorageError::Io { doing: "listing", .. }) => {}
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        let newest: Vec<_> = self.newest(from, bytes_max)?.into_iter().map(|entry| (entry, None)).collect();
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

    fn read_in(
        &self,
        dir: &Path,
        from: LogIndex,
        hint: Option<EntryLocation>,
        bytes_max: usize,
    ) -> Result<Read, StorageError> {
        let reader = LogReader::open_past_damage(Arc::clone(&self.disk), dir.to_owned(), self.keys.clone())?;
        let reader = reader.including_tail(self.includes_tail).with_hint(hint).starting_near(from);
        Cursor { next: from, reader }.read_on(bytes_max)
    }

    /// The index of this history's Merkle tree: in the data directory, with a copy in the archive.
    #[must_use]
    pub fn tree_index(&self, config: &StorageConfig, keyring: &SharedKeyring) -> TreeIndex {
        let archive = config.retention.as_ref().map(|retention| retention.archive_of(config.node));
        TreeIndex {
            disk: Arc::clone(&self.disk),
            dirs: std::iter::once(config.data_directory.clone()).chain(archive).collect(),
            cluster: config.cluster,
            keys: self.keys.clone(),
            keyring: keyring.clone(),
        }
    }

    /// The same history without the entries fetched from peers.
    #[must_use]
    pub fn without_fetched(&self) -> NodeHistory {
        let dirs = self.dirs.iter().filter(|dir| !dir.ends_with(BACKFILL_FOLDER)).cloned().collect();
        NodeHistory { dirs, ..self.again() }
    }

    /// The same history, for another reader.
    #[must_use]
    pub fn again(&self) -> NodeHistory {
        let again = NodeHistory::new(Arc::clone(&self.disk), self.dirs.clone(), self.keys.clone())
            .including_tail(self.includes_tail);
        NodeHistory { running: self.running.clone(), starting_points: self.starting_points.clone(), ..again }
    }

    /// The same folders on another disk.
    pub(crate) fn on(&self, disk: Arc<dyn Disk>) -> NodeHistory {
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

impl HistorySource for NodeHistory {
    /// The first entry that cannot be read.
    type Error = LogIndex;

    fn read_span(
        &mut self,
        span: RangeInclusive<LogIndex>,
        mut hint: Option<EntryLocation>,
        take: EntrySink<'_>,
    ) -> Result<(), LogIndex> {
        let mut next = *span.start();
        loop {
            let entries = self.placed_range(next, hint, SPAN_READ_BYTES).unwrap_or_default();
            let (last, place) = entries.last().ok_or(next)?;
            (next, hint) = (last.at.index + 1, place.or(hint));
            if entries.iter().any(|(entry, place)| take(entry, *place)) {
                return Ok(());
            }
        }
    }
}

impl Cursor {
    fn read_on(mut self, bytes_max: usize) -> Result<Read, StorageError> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes <= bytes_max {
            let read = match self.reader.next().transpose() {
                Err(error) if entries.is_empty() => return Err(error),
                // The entries before the error are valid.
                Err(_) => None,
                Ok(read) => read,
            };
            match read {
                None => return Ok((entries, None)),
                Some(History::Entry(held)) if held.entry.at.index < self.next => {}
                Some(History::Entry(held)) if held.entry.at.index == self.next => {
                    self.next += 1;
                    bytes += held.entry.body.bytes().len();
                    let place = held.place();
                    entries.push((held.entry, place));
                }
                Some(History::Gap { through, .. }) if through < self.next => {}
                // A gap follows, so no more consecutive entries are here.
                Some(History::Entry(_) | History::Gap { .. }) => return Ok((entries, None)),
            }
        }
        Ok((entries, Some(self)))
    }
}

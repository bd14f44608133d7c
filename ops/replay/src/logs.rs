//! Merges the logs of one or more nodes into a single history. Entries missing from one log are taken from another, and
//! entries with the same index must be equal.

use super::bytes_read::BytesRead;
use super::errors::{advice, expired, refusal};
use super::read_ahead::ReadAhead;
use anyhow::Result;
use events::ids::LogIndex;
use events::time::Timestamp;
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_storage::disk::OsDisk;
use nodes_storage::error::StorageError;
use nodes_storage::horizon::read_record;
use nodes_storage::log_reader::{EntryLocation, History, HistoryEntry, LogReader, LogReport};
use nodes_storage::retention::{Manifest, MissingSegments};
use ops_present::moment::Moment;
use std::path::PathBuf;

/// Several logs that are read in parallel.
///
/// Invariant: the next unread entry (head) of every log is at or after `next`.
pub struct Logs {
    sources: Vec<Source>,
    /// The index of the next entry; none before the first.
    next: Option<LogIndex>,
    /// Entries that were returned.
    entries: u64,
    /// The segment directories and the end of the required range, used to report missing files.
    folders: Vec<PathBuf>,
    until: Moment,
}

struct Source {
    reader: Reader,
    head: NextItem,
    /// The last entry that this log returned.
    last: Option<LogIndex>,
    passed: BytesRead,
}

/// The reader of a log.
enum Reader {
    Here(Box<LogReader>),
    /// A read-ahead thread, and the total size of all segments in bytes.
    ReadAhead(Box<ReadAhead>, u64),
}

/// The next item of a log.
enum NextItem {
    Unread,
    Entry(HistoryEntry),
    Gap { from: LogIndex, through: LogIndex },
    End,
    Failed(Option<StorageError>, String),
}

impl From<LogReader> for Logs {
    fn from(reader: LogReader) -> Self {
        Logs::new(vec![reader])
    }
}

impl Logs {
    #[must_use]
    pub fn new(readers: Vec<LogReader>) -> Self {
        let source = |reader| Source {
            reader: Reader::Here(Box::new(reader)),
            head: NextItem::Unread,
            last: None,
            passed: BytesRead::default(),
        };
        let folders = readers.iter().map(|reader| reader.dir().to_owned()).collect();
        let sources = readers.into_iter().map(source).collect();
        Logs { sources, next: None, entries: 0, folders, until: Moment::END }
    }

    /// Excludes files that contain only entries after this moment from errors about missing files.
    #[must_use]
    pub fn needed_until(self, until: Moment) -> Self {
        Logs { until, ..self }
    }

    /// Starts at this entry, without reading earlier segments. `hint` is the location of this entry or an earlier one.
    #[must_use]
    pub fn starting_at(self, index: LogIndex, hint: Option<EntryLocation>) -> Self {
        let near = |source: Source| match source.reader {
            Reader::Here(reader) => {
                let reader = Reader::Here(Box::new(reader.with_hint(hint).starting_near(index)));
                Source { reader, ..source }
            }
            ahead @ Reader::ReadAhead(..) => Source { reader: ahead, ..source },
        };
        Logs { sources: self.sources.into_iter().map(near).collect(), next: Some(index), ..self }
    }

    /// See [`LogReader::index_before`].
    pub(super) fn index_before(&self, time: Timestamp) -> Option<LogIndex> {
        let before = |source: &Source| match &source.reader {
            Reader::Here(reader) => reader.index_before(time),
            Reader::ReadAhead(..) => None,
        };
        self.sources.iter().filter_map(before).max()
    }

    /// From now on a separate thread reads each log.
    pub fn reading_ahead(self) -> Result<Self> {
        let mut sources = Vec::new();
        for source in self.sources {
            let reader = match source.reader {
                Reader::Here(reader) => {
                    let bytes = reader.bytes_total()?;
                    Reader::ReadAhead(Box::new(ReadAhead::of(*reader)?), bytes)
                }
                ahead @ Reader::ReadAhead(..) => ahead,
            };
            sources.push(Source { reader, ..source });
        }
        Ok(Logs { sources, ..self })
    }

    /// The next committed entry from any of the logs; none at the end of all.
    pub fn next_entry(&mut self) -> Result<Option<HistoryEntry>> {
        match self.take_next()? {
            Some(entry) => Ok(Some(entry)),
            None => self.end().map(|()| None),
        }
    }

    /// Like [`Logs::next_entry`], but continues past missing entries. For commands that display a log without replaying
    /// it.
    pub fn next_history(&mut self) -> Result<Option<History>> {
        if let Some(entry) = self.take_next()? {
            return Ok(Some(History::Entry(entry)));
        }
        let has_failed = self.sources.iter().any(|source| matches!(source.head, NextItem::Failed(..)));
        let Some((from, through)) = self.missing().filter(|_| !has_failed) else {
            return self.end().map(|()| None);
        };
        self.next = Some(through + 1);
        Ok(Some(History::Gap { from, through }))
    }

    /// The files in cold storage that have these entries, as far as they are needed.
    #[must_use]
    pub fn in_cold_storage(&self, from: LogIndex, through: LogIndex) -> Option<MissingSegments> {
        let last_needed = |dir: &PathBuf| match self.until {
            Moment::Index(until) => Some(until),
            Moment::Time(until) => {
                let manifest = Manifest::read(&OsDisk, dir).ok()??;
                manifest.lines().iter().find(|line| line.last_stamp > Some(until))?.last
            }
        };
        let through = self.folders.iter().filter_map(last_needed).fold(through, LogIndex::min).max(from);
        MissingSegments::find(&OsDisk, &self.folders, &(from..=through)).filter(|cold| cold.from <= from)
    }

    fn take_next(&mut self) -> Result<Option<HistoryEntry>> {
        self.sources.iter_mut().for_each(|source| source.read_to(self.next));
        let Some(next) = self.next.or_else(|| self.sources.iter().filter_map(Source::begins).min()) else {
            return Ok(None);
        };
        let mut found: Option<HistoryEntry> = None;
        for source in &mut self.sources {
            let Some(entry) = source.take(next) else { continue };
            match &found {
                Some(first) if first.entry != entry.entry => return Err(differ(first, &entry)),
                Some(_) => {}
                None => found = Some(entry),
            }
        }
        self.next = Some(next + u64::from(found.is_some()));
        self.entries += u64::from(found.is_some());
        Ok(found)
    }

    /// The report of all logs so far; `uncommitted` counts entries after the last one that was returned.
    #[must_use]
    pub fn report(&self) -> LogReport {
        let mut sum = LogReport { entries: self.entries, ..LogReport::default() };
        let mut nodes = Vec::new();
        for source in &self.sources {
            let report = source.reader.report();
            nodes.extend(report.node);
            sum.cluster = sum.cluster.or(report.cluster);
            sum.segments += report.segments;
            sum.frames += report.frames;
            sum.bytes += report.bytes;
            // A reader that started in the middle of a segment does not know its position in the log.
            let last = report.standing.last.map(|last| last.index);
            let last = last.max(source.last.map(|last| last + report.uncommitted));
            let above = last.map_or(0, |last| (last + 1).saturating_sub(self.next.unwrap_or(0)));
            sum.uncommitted = sum.uncommitted.max(above);
        }
        nodes.dedup();
        LogReport { node: nodes.pop().filter(|_| nodes.is_empty()), ..sum }
    }

    /// Bytes of all logs: for a progress bar.
    pub fn bytes_total(&self) -> Result<u64> {
        self.sources.iter().map(|source| source.reader.bytes_total()).sum()
    }

    /// Bytes of all logs that were read so far.
    #[must_use]
    pub fn bytes_passed(&self) -> u64 {
        self.sources.iter().map(|source| source.passed.bytes()).sum()
    }

    /// Describes corruption in one log whose entries were read from another log instead.
    #[must_use]
    pub fn compensated_damage(&self) -> Vec<String> {
        let failed = |source: &Source| match &source.head {
            NextItem::Failed(_, why) => Some(why.clone()),
            NextItem::Unread | NextItem::Entry(_) | NextItem::Gap { .. } | NextItem::End => None,
        };
        self.sources.iter().filter_map(failed).collect()
    }

    /// A running node may delete expired files while they are being read.
    fn end(&mut self) -> Result<()> {
        self.check_end().map_err(|error| {
            let dirs = self.folders.iter().flat_map(|folder| folder.ancestors().take(2));
            let mut horizons = dirs.filter_map(|dir| read_record(&OsDisk, dir).ok().flatten());
            horizons.find(|it| Some(it.index) >= self.next).map_or(error, |horizon| expired(&horizon))
        })
    }

    /// Called when no log has the next entry: either all have ended, or it is missing everywhere. A log that ended
    /// cleanly at the last entry makes up for damage in another one, unless the damaged log continues. In that case the
    /// clean log is an older copy, and the history is incomplete.
    fn check_end(&mut self) -> Result<()> {
        if let Some(cold) = self.in_cold_storage(self.next.unwrap_or(0), LogIndex::MAX) {
            let (from, through) = (self.next.unwrap_or(0), cold.through);
            let why = format!(
                "entries {from} to {through} are needed, but {cold}; restore those files from cold storage"
            );
            return Err(coded(CHECK_FAILED, why));
        }
        let readable = self.next.filter(|_| self.entries > 0).map(|next| next - 1);
        let whole = |source: &Source| matches!(source.head, NextItem::End) && source.last == readable;
        let in_order = readable.is_some() && self.sources.iter().any(whole) && self.missing().is_none();
        for source in &mut self.sources {
            if let NextItem::Failed(error, why) = &mut source.head {
                if in_order && source.reader.goes_on_to() <= readable {
                    continue;
                }
                return Err(match error.take() {
                    Some(error) => refusal(error, readable),
                    None => coded(CHECK_FAILED, why.clone()),
                });
            }
        }
        match self.missing() {
            None => Ok(()),
            Some((from, through)) => Err(coded(
                CHECK_FAILED,
                format!(
                    "entries {from} to {through} are not in this log. Either this node received them in a \
                     snapshot, or retention moved them to its archive (pass the archive as an additional \
                     --data, and restore any files from cold storage). {}",
                    advice(readable)
                ),
            )),
        }
    }

    /// The range of entries that is missing from all logs.
    fn missing(&self) -> Option<(LogIndex, LogIndex)> {
        let from = self.next?;
        let through = self.sources.iter().filter_map(|source| match &source.head {
            NextItem::Gap { from: begins, through } if *begins <= from => Some(*through),
            NextItem::Gap { .. } | NextItem::Entry(_) => source.begins()?.checked_sub(1),
            NextItem::Unread | NextItem::End | NextItem::Failed(..) => None,
        });
        Some((from, through.min()?))
    }
}

impl Reader {
    fn next(&mut self) -> Option<Result<History, StorageError>> {
        match self {
            Reader::Here(reader) => reader.next(),
            Reader::ReadAhead(ahead, _) => ahead.next(),
        }
    }

    fn report(&self) -> LogReport {
        match self {
            Reader::Here(reader) => reader.report(),
            Reader::ReadAhead(ahead, _) => ahead.report(),
        }
    }

    /// See [`LogReader::goes_on_to`], for a damaged log.
    fn goes_on_to(&self) -> Option<LogIndex> {
        match self {
            Reader::Here(reader) => reader.goes_on_to(),
            Reader::ReadAhead(ahead, _) => ahead.goes_on_to(),
        }
    }

    fn bytes_total(&self) -> Result<u64> {
        match self {
            Reader::Here(reader) => Ok(reader.bytes_total()?),
            Reader::ReadAhead(_, bytes) => Ok(*bytes),
        }
    }
}

impl Source {
    /// Skips entries before `next`.
    fn read_to(&mut self, next: Option<LogIndex>) {
        loop {
            let passed = match &self.head {
                NextItem::Unread => true,
                NextItem::Entry(entry) => next.is_some_and(|next| entry.entry.at.index < next),
                NextItem::Gap { through, .. } => next.is_some_and(|next| *through < next),
                NextItem::End | NextItem::Failed(..) => false,
            };
            if !passed {
                return;
            }
            self.head = match self.reader.next() {
                Some(Ok(History::Entry(entry))) => {
                    self.last = Some(entry.entry.at.index);
                    self.passed.note_entry(&entry);
                    NextItem::Entry(entry)
                }
                Some(Ok(History::Gap { from, through })) => NextItem::Gap { from, through },
                Some(Err(error)) => {
                    let why = error.to_string();
                    NextItem::Failed(Some(error), why)
                }
                None => NextItem::End,
            };
        }
    }

    fn begins(&self) -> Option<LogIndex> {
        match &self.head {
            NextItem::Entry(entry) => Some(entry.entry.at.index),
            NextItem::Gap { from, .. } => Some(*from),
            NextItem::Unread | NextItem::End | NextItem::Failed(..) => None,
        }
    }

    fn take(&mut self, index: LogIndex) -> Option<HistoryEntry> {
        match std::mem::replace(&mut self.head, NextItem::Unread) {
            NextItem::Entry(entry) if entry.entry.at.index == index => Some(entry),
            other => {
                self.head = other;
                None
            }
        }
    }
}

fn differ(first: &HistoryEntry, second: &HistoryEntry) -> anyhow::Error {
    coded(
        CHECK_FAILED,
        format!(
            "entry {} differs: {} at offset {} (term {}) and {} at offset {} (term {}). Nodes of one \
             cluster never commit different entries, so one of these directories belongs to a different \
             history or was altered. Use `muster replay diff` to compare them",
            first.entry.at.index,
            first.file.display(),
            first.offset,
            first.entry.at.term,
            second.file.display(),
            second.offset,
            second.entry.at.term,
        ),
    )
}

//! Reads a node's committed history from its log files. It is read-only, and safe to use while the node runs.
//!
//! The reader resolves truncations, includes purged entries, and reports gaps (entries that arrived only in a snapshot,
//! or that retention removed). Entries not known to be committed are counted but not returned.
//!
//! An archive directory is read like a log. Its manifest determines which entries of the last segment were committed.
//! Each file must match its manifest line, and contain the history that the line describes.

mod end_check;
mod manifest_check;
mod seek;

pub use super::history::{History, HistoryEntry, LogReport, TornTail};
pub use seek::EntryLocation;

use super::disk::Disk;
use super::error::{CorruptionKind, StorageError};
use super::files::{length_of, open_if_there};
use super::retention::{Manifest, RetiredSegments};
use super::segment_file::{Owner, SegmentFile, numbers_of_segments, segment_number_of, segment_path};
use super::stream::{SegmentStream, StreamItem};
use super::view::LogEntry;
use bytes::Bytes;
use events::ids::{ClusterId, LogIndex};
use events::log::keys::SegmentKeys;
use events::log::record::{PurgeFloor, Record};
use events::log::segment::{HEADER_BYTES, SegmentHeader};
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An iterator over history. Ends after the first error.
pub struct LogReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    owner: Owner,
    segment: u64,
    /// The numbers of the files when the reader was opened.
    present: Arc<[u64]>,
    hint: Option<EntryLocation>,
    /// The first segment that is here.
    first_segment: u64,
    last_segment: u64,
    /// Trust the next segment's header for its starting position, since earlier segments are missing or were skipped.
    trusts_next: bool,
    /// The first entry not returned yet. Set only if a gap is allowed before the next entry.
    gap_from: Option<LogIndex>,
    /// The last entry that was returned.
    given: Option<LogIndex>,
    /// For an archive: its manifest.
    manifest: Option<Arc<Manifest>>,
    /// For an archive that is read from its first file on: the first and the last entry of each file.
    archived: Option<BTreeMap<u64, (LogIndex, LogIndex)>>,
    /// For an archive: entries up to this index were committed.
    sure: Option<LogIndex>,
    current: Option<SegmentStream>,
    /// The offset at which the previous segment's frames end.
    before: u64,
    pending: VecDeque<HistoryEntry>,
    ready: VecDeque<History>,
    report: LogReport,
    ended: bool,
    past_damage: bool,
    /// The entries at the end of the log are returned although no record says that they were committed.
    includes_tail: bool,
    /// The record of the newest segment must still be compared with what was read.
    checks_end: bool,
    /// A part of this segment was skipped, so the log's state is unknown until the next header.
    lost: bool,
}

impl LogReader {
    /// Opens the log in `dir`, of any node. A missing segment is an error when the reader reaches it, so that earlier
    /// ones can be read.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf, keys: SegmentKeys) -> Result<LogReader, StorageError> {
        let owner = Owner { cluster: None, node: None, keys };
        let numbers = numbers_of_segments(&*disk, &dir)?;
        let manifest = Manifest::read(&*disk, &dir)?;
        let retired = RetiredSegments::read(&*disk, &dir, &owner)?;
        let first_segment = match &manifest {
            Some(_) => numbers.first().copied().unwrap_or(1),
            None => retired.as_ref().map_or(1, |retired| retired.through + 1),
        };
        let mut reader =
            LogReader::of(disk, dir, owner, numbers.into(), first_segment, manifest.map(Arc::new));
        reader.report.retired_through =
            retired.and_then(|retired| retired.standing().last).map(|last| last.index);
        Ok(reader)
    }

    fn of(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        owner: Owner,
        present: Arc<[u64]>,
        first_segment: u64,
        manifest: Option<Arc<Manifest>>,
    ) -> LogReader {
        LogReader {
            disk,
            dir,
            owner,
            segment: first_segment - 1,
            first_segment,
            last_segment: present.last().copied().unwrap_or(0).max(first_segment - 1),
            trusts_next: first_segment > 1,
            gap_from: (first_segment > 1).then_some(0),
            given: None,
            archived: manifest.is_some().then(BTreeMap::new),
            sure: manifest.as_ref().and_then(|manifest| manifest.last_of(&present)),
            manifest,
            present,
            hint: None,
            current: None,
            before: 0,
            pending: VecDeque::new(),
            ready: VecDeque::new(),
            report: LogReport::default(),
            ended: false,
            past_damage: false,
            includes_tail: false,
            checks_end: false,
            lost: false,
        }
    }

    /// Like [`LogReader::open`], but skips damage: it returns intact entries that were certainly committed. Only their
    /// indices show what is missing.
    pub fn open_past_damage(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        keys: SegmentKeys,
    ) -> Result<LogReader, StorageError> {
        Ok(LogReader { past_damage: true, ..LogReader::open(disk, dir, keys)? })
    }

    /// For the log of a cluster's only node, which commits every entry that it has stored.
    #[must_use]
    pub(crate) fn including_tail(self, includes_tail: bool) -> LogReader {
        LogReader { includes_tail, ..self }
    }

    /// Compares the end of the log with the node's record of it, since that is the only way to detect a lost last file.
    #[must_use]
    pub fn checking_end(self) -> LogReader {
        LogReader { checks_end: true, ..self }
    }

    /// Skips the retired segments, allowing a gap before the next entry.
    fn leave_out(&mut self, retired: &RetiredSegments) {
        self.trusts_next = true;
        self.pending.clear();
        self.gap_from = Some(self.given.map_or(0, |given| given + 1));
        self.report.retired_through = retired.standing().last.map(|last| last.index);
    }

    /// Makes the reader reject another cluster's log, with an error that names the cluster.
    #[must_use]
    pub fn of_cluster(mut self, cluster: ClusterId) -> Self {
        self.owner.cluster = Some(cluster);
        self
    }

    /// The folder of the segments.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    #[must_use]
    pub fn report(&self) -> LogReport {
        LogReport { uncommitted: self.pending.len() as u64, ..self.report.clone() }
    }

    /// The entries that were read, but are not known to be committed.
    pub fn into_uncommitted(self) -> impl Iterator<Item = HistoryEntry> {
        self.pending.into_iter()
    }

    /// The last committed index mentioned after the damage at which this reader stopped, which shows how long the log
    /// was. Reads the remaining files.
    #[must_use]
    pub fn goes_on_to(&self) -> Option<LogIndex> {
        let mut rest = LogReader { past_damage: true, ..self.again() }.beginning_with(self.segment.max(1));
        let entries = rest.by_ref().map_while(Result::ok).filter_map(|history| match history {
            History::Entry(entry) => Some(entry.entry.at.index),
            History::Gap { .. } => None,
        });
        let given = entries.max();
        given.max(rest.report.standing.committed.map(|at| at.index))
    }

    /// Bytes of the segments from the present one on: for a progress bar.
    pub fn bytes_total(&self) -> Result<u64, StorageError> {
        let length = |segment: &u64| {
            if let Some(line) = self.manifest.as_ref().and_then(|manifest| manifest.find(*segment)) {
                return Ok(line.bytes);
            }
            let path = segment_path(&self.dir, *segment);
            open_if_there(&*self.disk, &path)?.map_or(Ok(0), |file| length_of(&*file, &path))
        };
        let first = self.segment + u64::from(self.current.is_none());
        self.present.iter().filter(|segment| **segment >= first).map(length).sum()
    }

    /// Continues where the log ended when it was read last, to follow a running node. To be called once the iterator
    /// ended without an error.
    pub fn read_further(&mut self) -> Result<(), StorageError> {
        let last = numbers_of_segments(&*self.disk, &self.dir)?.last().copied().unwrap_or(0);
        self.last_segment = last.max(self.last_segment);
        self.report.torn_tail = None;
        if let Some(current) = &mut self.current {
            self.report.bytes -= u64::from(current.offset);
            current.refresh()?;
        }
        self.ended = false;
        Ok(())
    }

    /// Takes one step; `false` at the end of the log.
    fn read_on(&mut self) -> Result<bool, StorageError> {
        let Some(mut current) = self.current.take() else {
            return match self.open_next() {
                Err(StorageError::Corrupt(_)) if self.past_damage => {
                    self.lose_track();
                    Ok(self.segment < self.last_segment)
                }
                opened => opened,
            };
        };
        let stepped = match current.step() {
            Err(StorageError::Corrupt(_)) | Ok(StreamItem::TornTail(_)) if self.past_damage => {
                self.lose_track();
                let more = current.pass_hole()?;
                self.current = more.then_some(current);
                return Ok(more || self.segment < self.last_segment);
            }
            stepped => stepped?,
        };
        match stepped {
            StreamItem::Record(record, offset) => {
                self.report.frames += 1;
                self.take(&current, record, offset)?;
                self.current = Some(current);
                Ok(true)
            }
            StreamItem::End if self.segment < self.last_segment => {
                self.finish(&current);
                Ok(true)
            }
            StreamItem::End => {
                self.pause(current)?;
                Ok(false)
            }
            StreamItem::TornTail(_) if self.segment == self.last_segment && !self.was_closed(&current) => {
                self.report.torn_tail = Some(tail(&current));
                self.pause(current)?;
                Ok(false)
            }
            StreamItem::TornTail(damage) => Err(current.file.corrupt(current.offset, damage)),
        }
    }

    /// Uncommitted entries may have been replaced in the damaged part.
    fn lose_track(&mut self) {
        self.release_tail();
        self.pending.clear();
        self.lost = true;
    }

    fn finish(&mut self, current: &SegmentStream) {
        self.before = u64::from(current.offset);
        self.report.bytes += self.before;
        // The record that commits the last entries is in the next segment, which may be in cold storage.
        if self.present.binary_search(&(self.segment + 1)).is_err()
            && let Some(last) = self.manifest.as_ref().and_then(|manifest| manifest.find(self.segment)?.last)
        {
            self.release(last);
        }
    }

    /// The end of the last segment so far; a node may continue to write it.
    fn pause(&mut self, current: SegmentStream) -> Result<(), StorageError> {
        self.report.bytes += u64::from(current.offset);
        self.current = Some(current);
        self.release_tail();
        self.release_archived()
    }

    fn release_tail(&mut self) {
        if self.includes_tail && self.segment == self.last_segment {
            self.release(LogIndex::MAX);
        }
    }

    fn open_next(&mut self) -> Result<bool, StorageError> {
        if self.segment == self.last_segment {
            return Ok(false);
        }
        self.segment += 1;
        let is_last = self.segment == self.last_segment;
        let path = segment_path(&self.dir, self.segment);
        let file = match self.disk.open_read(&path) {
            Ok(file) => file,
            // A node that opens its log removes a last segment without frames.
            Err(error) if is_last && error.kind() == ErrorKind::NotFound => {
                self.segment -= 1;
                return Ok(false);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                // Retention may have removed the segment since this reader was opened.
                let retired = RetiredSegments::read(&*self.disk, &self.dir, &self.owner)?;
                let Some(retired) = retired.filter(|retired| retired.through >= self.segment) else {
                    return Err(StorageError::corrupt(&path, 0, CorruptionKind::Missing));
                };
                (self.segment, self.first_segment) = (retired.through, retired.through + 1);
                self.leave_out(&retired);
                return Ok(true);
            }
            Err(error) => return Err(StorageError::io("opening", &path)(error)),
        };
        let length = length_of(&*file, &path)?;
        let (file, header) = match SegmentFile::open(path.clone(), file, self.segment, &self.owner)? {
            Ok(opened) => opened,
            // A node may be creating this segment and has not written its header yet.
            Err(_) if is_last && length <= HEADER_BYTES as u64 => {
                self.segment -= 1;
                return Ok(false);
            }
            Err(damage) => return Err(StorageError::corrupt(&path, 0, damage)),
        };
        if let Some(manifest) = self.manifest.as_ref().filter(|_| !self.past_damage) {
            manifest.check_copy(&*self.disk, &self.dir, self.segment)?;
        }
        self.check_follows(&path, &header)?;
        self.current = Some(SegmentStream::open(file)?);
        self.report.segments += 1;
        Ok(true)
    }

    fn check_follows(&mut self, path: &Path, header: &SegmentHeader) -> Result<(), StorageError> {
        if std::mem::take(&mut self.trusts_next) {
            self.before = header.previous_length;
            self.report.standing = header.standing;
        }
        let found = self.before;
        if self.lost {
            self.lost = false;
            self.report.standing = header.standing;
            if let Some(committed) = header.standing.committed {
                self.release(committed.index);
            }
        }
        let is_copy = self.manifest.as_ref().is_some_and(|it| it.find(self.segment - 1).is_some());
        let follows = found == header.previous_length && header.standing == self.report.standing;
        if is_copy && !follows && !self.past_damage {
            return Err(StorageError::MixedArchive { archive: self.dir.clone(), next: path.to_owned() });
        }
        if found != header.previous_length && !self.past_damage {
            let before = segment_path(&self.dir, self.segment - 1);
            let what = CorruptionKind::Length { expected: header.previous_length, found };
            return Err(StorageError::corrupt(&before, found.min(header.previous_length), what));
        }
        if header.standing != self.report.standing {
            // This header follows a different version of the previous file, so nothing read from that file is certain.
            self.lose_track();
            return Err(StorageError::corrupt(path, 0, CorruptionKind::Standpoint));
        }
        self.note_owner(header);
        Ok(())
    }

    fn note_owner(&mut self, header: &SegmentHeader) {
        let identity = header.identity;
        (self.owner.cluster, self.owner.node) = (Some(identity.cluster), Some(identity.node));
        (self.report.cluster, self.report.node) = (Some(identity.cluster), Some(identity.node));
    }

    fn take(
        &mut self,
        current: &SegmentStream,
        record: Record<Bytes>,
        offset: u32,
    ) -> Result<(), StorageError> {
        if !self.lost {
            self.report.standing.follow(&record).map_err(|error| current.file.corrupt(offset, error))?;
        }
        match record {
            Record::Entry { at, body } => self.pending.push_back(HistoryEntry {
                entry: LogEntry { at, body },
                file: Arc::clone(&current.path),
                offset: u64::from(offset),
            }),
            Record::Truncation { keep } => {
                let kept = |entry: &HistoryEntry| keep.is_some_and(|keep| entry.entry.at.index <= keep.index);
                while self.pending.pop_back_if(|entry| !kept(entry)).is_some() {}
            }
            Record::Committed(position) => self.release(position.index),
            Record::PurgeFloor(purge) => self.take_floor(purge),
            Record::Vote(_) | Record::Closed => {}
        }
        Ok(())
    }

    fn take_floor(&mut self, PurgeFloor { floor, history_through }: PurgeFloor) {
        if let Some(through) = history_through {
            self.release(through);
        }
        while self.pending.pop_front_if(|entry| entry.entry.at.index <= floor.index).is_some() {}
        let from = history_through.map_or(0, |through| through + 1);
        if from <= floor.index {
            let from = self.gap_from.take().map_or(from, |gap| gap.min(from));
            self.ready.push_back(History::Gap { from, through: floor.index });
            self.given = Some(floor.index);
        }
    }

    /// Returns all entries up to `through`, which is known to be committed.
    fn release(&mut self, through: LogIndex) {
        while let Some(entry) = self.pending.pop_front_if(|entry| entry.entry.at.index <= through) {
            self.report.entries += 1;
            let index = entry.entry.at.index;
            if let Some(from) = self.gap_from.take().filter(|from| *from < index) {
                self.ready.push_back(History::Gap { from, through: index - 1 });
            }
            self.given = Some(index);
            if let Some((archived, segment)) = self.archived.as_mut().zip(segment_number_of(&entry.file)) {
                archived.entry(segment).or_insert((index, index)).1 = index;
            }
            self.ready.push_back(History::Entry(entry));
        }
    }
}

fn tail(current: &SegmentStream) -> TornTail {
    let (file, offset) = (current.path.to_path_buf(), u64::from(current.offset));
    TornTail { file, offset, bytes: current.bytes_left() }
}

impl Iterator for LogReader {
    type Item = Result<History, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.ready.is_empty() && !self.ended {
            match self.read_on() {
                Ok(true) => {}
                Ok(false) => {
                    self.ended = true;
                    if let Err(error) = self.check_end() {
                        return Some(Err(error));
                    }
                }
                Err(error) => {
                    self.ended = true;
                    return Some(Err(error));
                }
            }
        }
        self.ready.pop_front().map(Ok)
    }
}

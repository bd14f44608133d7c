//! Finds the segment with an index or a time, by a binary search over headers and the archive's manifest.

use super::{History, LogReader};
use crate::segment_file::SegmentFile;
use crate::stream::{SegmentStream, StreamItem};
use events::ids::LogIndex;
use events::log::record::Record;
use events::log::segment::SegmentHeader;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The location of a committed entry's frame when it was read. It is only a hint: a repair moves frames, and each node
/// has its own segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryLocation {
    pub index: LogIndex,
    pub term: u64,
    pub segment: u64,
    pub offset: u32,
}

impl LogReader {
    /// Begins at the last segment that can contain `index`, so that earlier ones are not read and may be missing.
    /// Entries before `index` may still be returned.
    #[must_use]
    pub fn starting_near(mut self, index: LogIndex) -> Self {
        let is_archived = self.manifest.as_ref().is_some_and(|it| it.find(self.last_segment).is_some());
        if is_archived && self.sure < Some(index) {
            return LogReader { segment: self.last_segment, gap_from: None, ..self };
        }
        let begins_before = |segment| {
            let last = self.header(segment)?.1.standing.last;
            Some(last.is_none_or(|last| last.index < index).then_some(segment))
        };
        let Some(segment) = self.last_segment_with(begins_before) else { return self };
        if let Some(hint) = self.hint.take().filter(|hint| hint.index <= index && hint.segment >= segment)
            && let Some((stream, header)) = self.stream_at(hint)
        {
            let mut reader = self.beginning_with(hint.segment);
            reader.note_owner(&header);
            let (segment, current) = (hint.segment, Some(stream));
            return LogReader { segment, current, trusts_next: false, lost: true, ..reader };
        }
        let next = self.present.iter().copied().find(|next| *next > segment);
        let ends_at = self.manifest.as_ref().and_then(|manifest| manifest.find(segment)?.last);
        match next.zip(ends_at) {
            // The entry is in one of the missing segments between the two.
            Some((next, last)) if next > segment + 1 && last < index => {
                LogReader { gap_from: Some(last + 1), ..self.beginning_with(next) }
            }
            _ if segment == self.first_segment => self,
            _ => self.beginning_with(segment),
        }
    }

    /// Lets [`LogReader::starting_near`] begin in the middle of a segment, if the entry is still at the hinted
    /// location.
    #[must_use]
    pub fn with_hint(self, hint: Option<EntryLocation>) -> Self {
        LogReader { hint, ..self }
    }

    /// Returns an index before which all entries have timestamps earlier than `time`, at most about one segment before
    /// the first entry that does not. Returns `None` if no such entry is known in this directory. An archive can also
    /// answer for missing segments.
    #[must_use]
    pub fn index_before(&self, time: Timestamp) -> Option<LogIndex> {
        if let Some(manifest) = &self.manifest {
            let is_earlier = |stamp: Option<Timestamp>| stamp.is_some_and(|stamp| stamp < time);
            let lines = manifest.lines().iter().filter(|line| is_earlier(line.first_stamp));
            return lines.filter_map(|it| if is_earlier(it.last_stamp) { it.last } else { it.first }).max();
        }
        self.last_segment_with(|segment| {
            let (index, stamp) = self.again().beginning_with(segment).find_map(|history| match history {
                Ok(History::Entry(held)) => Some((held.entry.at.index, held.entry.stamp()?)),
                Ok(History::Gap { .. }) | Err(_) => None,
            })?;
            Some((stamp < time).then_some(index))
        })
    }

    /// The last committed entry, from the newest segment only; `None` if there is none or that segment is damaged.
    #[must_use]
    pub fn last_committed(&self) -> Option<LogIndex> {
        if self.manifest.is_some() {
            return self.sure;
        }
        let mut newest = self.again().starting_near(LogIndex::MAX);
        let is_intact = newest.by_ref().all(|history| history.is_ok());
        newest.report.standing.committed.map(|at| at.index).filter(|_| is_intact)
    }

    /// Starts reading at `segment`, ignoring everything before it.
    #[must_use]
    pub(crate) fn beginning_with(self, segment: u64) -> Self {
        LogReader { segment: segment - 1, trusts_next: true, gap_from: None, archived: None, ..self }
    }

    /// A new reader of the same files, without listing them and reading the manifest again.
    #[must_use]
    pub fn again(&self) -> LogReader {
        let (disk, dir, owner) = (Arc::clone(&self.disk), self.dir.clone(), self.owner.clone());
        let mut again = LogReader::of(
            disk,
            dir,
            owner,
            Arc::clone(&self.present),
            self.first_segment,
            self.manifest.clone(),
        );
        again.report.retired_through = self.report.retired_through;
        again
    }

    /// Returns the result of `probe` for the last segment in which it finds a value. `probe` must find one in every
    /// segment up to that one, and return `None` for an unreadable segment.
    fn last_segment_with<T>(&self, probe: impl Fn(u64) -> Option<Option<T>>) -> Option<T> {
        let mut left = &self.present[self.present.partition_point(|it| *it < self.first_segment)..];
        let mut found = None;
        while !left.is_empty() {
            let middle = left.len() / 2;
            match (middle..left.len()).find_map(|at| Some((at, probe(left[at])?))) {
                Some((at, Some(value))) => (found, left) = (Some(value), &left[at + 1..]),
                Some((_, None)) | None => left = &left[..middle],
            }
        }
        found
    }

    fn header(&self, segment: u64) -> Option<(SegmentFile, SegmentHeader)> {
        SegmentFile::open_in(&*self.disk, &self.dir, segment, &self.owner).ok()
    }

    /// Streams the segment's frames starting at the hinted frame, if that frame contains the expected entry.
    fn stream_at(&self, hint: EntryLocation) -> Option<(SegmentStream, SegmentHeader)> {
        let open = || {
            let (file, header) = self.header(hint.segment)?;
            Some((SegmentStream::open_at(file, hint.offset).ok()?, header))
        };
        let is_known = self.present.binary_search(&hint.segment).is_ok();
        let StreamItem::Record(Record::Entry { at, .. }, _) = open()?.0.step().ok()? else { return None };
        (is_known && (at.term, at.index) == (hint.term, hint.index)).then(open)?
    }
}

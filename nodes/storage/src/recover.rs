//! Crash recovery: opens the files of an earlier process, and accepts them, truncates a torn tail, or fails.
//!
//! ```text
//!   all headers        check lengths and owners; start at the newest segment that began at or below the purge floor
//!   retired segments   remove any that a power cut left behind, once the following header confirms the removal
//!   newest segment     check that it exists and matches its record (newest_segment.rs)
//!   from the start     sync, read and replay every frame into the view
//!   last segment only  truncate a torn tail; remove a segment without frames, unless it is the only one, since
//!                      it carries the log's bootstrap mark
//! ```
//!
//! A torn tail is what a power cut leaves of unfinished writes, which were never acknowledged. A disk that lost
//! confirmed writes looks the same, so the node logs which entries may be missing. The other members have them, but a
//! single-node cluster has no copy, and reports the loss (lost_writes.rs). Accepted data is made durable first.
//!
//! Damage before the starting segment affects only history. No vote or acknowledgement depends on it, so the log opens,
//! and the damage is recorded (damage_note.rs) and logged. This lets the cluster restart after a power cut even if
//! every node has some old damage.

use super::damage_note::DamageNote;
use super::disk::Disk;
use super::error::{Corruption, CorruptionKind, StorageError};
use super::files::length_of;
use super::newest_segment::NewestSegment;
use super::outline::{Outline, check_begins, check_follows, first_needed};
use super::retention::RetiredSegments;
use super::segment_file::{FrameLocation, Owner, SegmentFile, numbers_of_segments, segment_path};
use super::segment_writer::NextSegment;
use super::stream::{SegmentStream, StreamItem};
use super::view::LogView;
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::frame::FrameDamage;
use events::log::hard_state::{HardState, HardStateError};
use events::log::record::Record;
use events::log::segment::{HEADER_BYTES, SegmentHeader};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// The result of recovery.
pub(crate) struct RecoveredLog {
    pub(crate) view: LogView,
    pub(crate) next: NextSegment,
    /// The bootstrap mark that all segments share. `None` if there are no segments.
    pub(crate) birth: Option<u64>,
    pub(crate) had_torn_tail: bool,
}

struct Outlines {
    /// The outline of each segment that is there, or its damage.
    found: Vec<Result<Outline, Corruption>>,
    /// A later segment was started after the last one present, so the last one must have been completely durable.
    last_is_whole: bool,
}

struct Recovery<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    owner: &'a Owner,
    retired: Option<RetiredSegments>,
    newest: Option<NewestSegment>,
}

pub(crate) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    cache_bytes_max: usize,
    needs_history: bool,
) -> Result<RecoveredLog, StorageError> {
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))?;
    let retired = RetiredSegments::read(disk, dir, owner)?;
    let newest = NewestSegment::read(disk, dir, owner)?;
    let recovery = Recovery { disk, dir, owner, retired, newest };
    let Outlines { mut found, last_is_whole } = recovery.outlines()?;
    if let (Some(retired), Some(Ok(_))) = (&recovery.retired, found.first()) {
        retired.remove_files(disk, dir)?;
    }
    let start = first_needed(&found, |outline| outline.as_ref().ok().map(|it| it.header.standing));
    let needed: Vec<Outline> = found.drain(start..).collect::<Result<_, _>>()?;
    let standing = needed.first().map_or(HardState::default(), |outline| outline.header.standing);
    let mut view = LogView::new(standing, cache_bytes_max);
    let mut end = 0;
    for (position, outline) in needed.iter().enumerate() {
        let is_last = position + 1 == needed.len();
        let may_be_torn = is_last && !last_is_whole && !recovery.was_closed(outline);
        end = recovery.follow(outline, may_be_torn, &mut view)?;
    }
    recovery.judge_history(&found, needs_history)?;
    let before = needed.iter().rev().nth(1).or(found.last().and_then(|before| before.as_ref().ok()));
    let next = match needed.last() {
        None => NextSegment { segment: 1, generation: 1, previous_length: 0 },
        Some(last) => recovery.after(last, before, end)?,
    };
    let birth = needed.first().map(|first| first.header.birth);
    let had_torn_tail = needed.last().is_some_and(|last| u64::from(end) < last.length);
    Ok(RecoveredLog { view, next, birth, had_torn_tail })
}

/// The log's state at the end of a segment.
pub(crate) struct SegmentEnd {
    pub(crate) standing: HardState,
    pub(crate) previous_length: u64,
    pub(crate) generation: u64,
    pub(crate) birth: Option<u64>,
    /// The log's state at that segment's beginning, and the previous segment's length.
    pub(crate) beginning: (HardState, u64),
}

/// The log's state before `segment`, read from the previous one, which must be intact.
pub(crate) fn recover_before(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    segment: u64,
) -> Result<SegmentEnd, StorageError> {
    let Some(number) = segment.checked_sub(1).filter(|number| *number > 0) else {
        let standing = HardState::default();
        return Ok(SegmentEnd {
            standing,
            previous_length: 0,
            generation: 0,
            birth: None,
            beginning: (standing, 0),
        });
    };
    if let Some(retired) =
        RetiredSegments::read(disk, dir, owner)?.filter(|retired| retired.through == number)
    {
        let RetiredSegments { length: previous_length, generation, birth, .. } = retired;
        let (standing, birth) = (retired.standing(), Some(birth));
        return Ok(SegmentEnd {
            standing,
            previous_length,
            generation,
            birth,
            beginning: (standing, previous_length),
        });
    }
    let (opened, header) = SegmentFile::open_in(disk, dir, number, owner)?;
    let (mut stream, mut standing) = (SegmentStream::open(opened)?, header.standing);
    while let Some((record, offset)) = stream.next_record()? {
        standing.follow(&record).map_err(|error| stream.file.corrupt(offset, error))?;
    }
    let SegmentHeader { identity, birth, .. } = header;
    let (previous_length, generation) = (u64::from(stream.offset), identity.generation);
    let beginning = (header.standing, header.previous_length);
    Ok(SegmentEnd { standing, previous_length, generation, birth: Some(birth), beginning })
}

impl Recovery<'_> {
    /// Reads all headers and compares them.
    fn outlines(&self) -> Result<Outlines, StorageError> {
        let through = self.retired.as_ref().map_or(0, |retired| retired.through);
        let there = numbers_of_segments(self.disk, self.dir)?.last().copied().unwrap_or(0);
        let begun = self.newest.map_or(0, |newest| newest.segment);
        // A log whose first segments were retired always has at least one left.
        let last = there.max(begun).max(through + u64::from(self.retired.is_some()));
        let mut found = Vec::<Result<Outline, Corruption>>::new();
        for segment in through + 1..=last {
            // In a new log, the only segment may be incomplete. That is not possible if earlier segments were retired.
            let may_be_cut =
                segment == last && segment > begun && (self.retired.is_none() || !found.is_empty());
            let outline = match self.outline(segment, may_be_cut) {
                Ok(Some(outline)) => Ok(outline),
                Ok(None) => return Ok(Outlines { found, last_is_whole: true }),
                Err(StorageError::Corrupt(damage)) if damage.is_repairable() => Err(damage),
                Err(other) => return Err(other),
            };
            let (before, outline) = match (found.pop(), &self.retired, outline) {
                (Some(Ok(before)), _, Ok(outline)) => {
                    let (before, outline) = check_follows(self.dir, before, outline);
                    (Some(before), outline)
                }
                (None, Some(retired), Ok(outline)) => (None, check_begins(self.dir, retired, outline)),
                (before, _, outline) => (before, outline),
            };
            found.extend(before);
            found.push(outline);
        }
        Ok(Outlines { found, last_is_whole: false })
    }

    /// Whether the segment was complete when the log was closed. Then damage at its end is no torn tail.
    fn was_closed(&self, Outline { header, .. }: &Outline) -> bool {
        self.newest
            .is_some_and(|newest| newest.segment == header.identity.segment && newest.closed_at.is_some())
    }

    /// `None` for a last segment whose creation was interrupted.
    fn outline(&self, segment: u64, may_be_cut: bool) -> Result<Option<Outline>, StorageError> {
        let Some((file, header)) = self.open(segment, may_be_cut)? else { return Ok(None) };
        let is_the_one = self.newest.map_or(Ok(()), |newest| newest.check(&header));
        is_the_one.map_err(|what| StorageError::corrupt(&file.path, 0, what))?;
        let length = file.length()?;
        match self.newest.map_or(0, |newest| newest.lacks(segment, length)) {
            0 => Ok(Some(Outline { header, length })),
            lacks => {
                let what = CorruptionKind::Length { expected: length + lacks, found: length };
                Err(StorageError::corrupt(&file.path, length, what))
            }
        }
    }

    /// Opens a segment. If a crash interrupted the creation of the last one, it holds no frame: it is removed, and
    /// the result is `None`.
    fn open(
        &self,
        segment: u64,
        may_be_cut: bool,
    ) -> Result<Option<(SegmentFile, SegmentHeader)>, StorageError> {
        let path = segment_path(self.dir, segment);
        let file = self.disk.open_write(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => StorageError::corrupt(&path, 0, CorruptionKind::Missing),
            _ => StorageError::io("opening", &path)(error),
        })?;
        match SegmentFile::open(path.clone(), Arc::clone(&file), segment, self.owner)? {
            Ok(opened) => Ok(Some(opened)),
            Err(_) if may_be_cut && length_of(&*file, &path)? <= HEADER_BYTES as u64 => {
                tracing::warn!(file = %path.display(), "removing a segment whose creation was interrupted");
                self.remove(&path)?;
                Ok(None)
            }
            Err(damage) => Err(StorageError::corrupt(&path, 0, damage)),
        }
    }

    /// Records damage in segments that were not read, and clears the record of repaired damage.
    fn judge_history(
        &self,
        history: &[Result<Outline, Corruption>],
        needs_history: bool,
    ) -> Result<(), StorageError> {
        let suspect = DamageNote::read(self.disk, self.dir)?;
        let damage = match history.iter().find_map(|outline| outline.as_ref().err()) {
            Some(damage) => Some(damage.clone()),
            None => self.look_at(suspect.as_ref(), history)?,
        };
        match damage {
            Some(damage) if needs_history => Err(damage.into()),
            Some(damage) => {
                tracing::error!(
                    %damage,
                    "older history on this node is damaged; opening the log anyway, because no vote or \
                     acknowledgment depends on it"
                );
                DamageNote::note(self.disk, self.dir, &damage).map(|_| ())
            }
            None if suspect.is_some() => DamageNote::clear(self.disk, self.dir),
            None => Ok(()),
        }
    }

    /// Whether the recorded segment is still damaged. If it was read just now, it is intact.
    fn look_at(
        &self,
        suspect: Option<&DamageNote>,
        history: &[Result<Outline, Corruption>],
    ) -> Result<Option<Corruption>, StorageError> {
        let is_suspect =
            |outline: &&Outline| suspect.is_some_and(|it| it.segment == outline.header.identity.segment);
        let Some(outline) = history.iter().flatten().find(is_suspect) else { return Ok(None) };
        let mut view = LogView::new(outline.header.standing, 0);
        match self.follow(outline, false, &mut view) {
            Ok(_) => Ok(None),
            Err(StorageError::Corrupt(damage)) => Ok(Some(damage)),
            Err(other) => Err(other),
        }
    }

    /// Replays a segment's frames, and returns their end offset after truncating a torn tail.
    fn follow(&self, outline: &Outline, may_be_torn: bool, view: &mut LogView) -> Result<u32, StorageError> {
        let number = outline.header.identity.segment;
        let path = segment_path(self.dir, number);
        let Some((segment, header)) = self.open(number, false)? else { return Ok(0) };
        if header.standing != *view.standing() {
            return Err(StorageError::corrupt(&path, 0, CorruptionKind::Standpoint));
        }
        segment.file.sync_data().map_err(StorageError::io("syncing", &path))?;
        let bytes = segment.read_all()?;
        let mut stream = SegmentStream::over(segment, &bytes)?;
        let segment = Arc::clone(&stream.file);
        loop {
            match stream.step()? {
                StreamItem::Record(record, offset) => {
                    let place = FrameLocation {
                        segment: Arc::clone(&segment),
                        offset,
                        length: stream.offset - offset,
                    };
                    take(view, &record, place).map_err(|error| segment.corrupt(offset, error))?;
                }
                StreamItem::End => break,
                StreamItem::TornTail(damage) if may_be_torn => {
                    let last = view.standing().last.map(|last| last.index);
                    cut(&segment, stream.offset, damage, bytes.len(), last)?;
                    break;
                }
                // The next segment was started only after this one was completely durable.
                StreamItem::TornTail(damage) => return Err(segment.corrupt(stream.offset, damage)),
            }
        }
        if may_be_torn {
            write_again(&segment, &bytes, stream.durable, stream.offset)?;
        }
        Ok(stream.offset)
    }

    /// The number and generation of the next segment. A last segment without frames is replaced: its number is reused,
    /// but not its generation. The only segment is never replaced, since it contains the log's bootstrap mark.
    fn after(&self, last: &Outline, before: Option<&Outline>, end: u32) -> Result<NextSegment, StorageError> {
        let SegmentHeader { identity, previous_length, .. } = last.header;
        let generation = identity.generation + 1;
        if end as usize == HEADER_BYTES
            && let Some(before) = before
        {
            if self.newest.is_some() {
                NewestSegment::of(&before.header).persist(self.disk, self.dir, self.owner)?;
            }
            self.remove(&segment_path(self.dir, identity.segment))?;
            return Ok(NextSegment { segment: identity.segment, generation, previous_length });
        }
        Ok(NextSegment { segment: identity.segment + 1, generation, previous_length: u64::from(end) })
    }

    /// No sync is needed: neither the removed segment nor the one that reuses its name contains a frame, so their order
    /// on disk does not matter.
    fn remove(&self, path: &Path) -> Result<(), StorageError> {
        self.disk.remove(path).map_err(StorageError::io("removing", path))
    }
}

/// The log message about entries that may be lost with an incomplete end.
fn may_be_missing(last: Option<LogIndex>) -> String {
    let kept = last
        .map_or_else(|| "no entry is left".to_owned(), |last| format!("entry {last} is the last one left"));
    format!(
        "the end of the log was incompletely written and has been truncated: {kept}. Later entries are \
         recovered from the other members. In a cluster of one member they are lost, and if the disk lost \
         writes that it had acknowledged, clients were told that those succeeded: check the most recent \
         changes, and repeat any that are missing"
    )
}

fn take(view: &mut LogView, record: &Record<Bytes>, place: FrameLocation) -> Result<(), HardStateError> {
    match *record {
        Record::Vote(vote) => view.save_vote(vote),
        Record::Entry { at, .. } => view.recover(at, place),
        Record::Truncation { keep } => view.recover_truncation(keep),
        Record::Committed(position) => view.commit(position).map(|_| ()),
        Record::PurgeFloor(purge) => view.recover_floor(purge),
        Record::Closed => Ok(()),
    }
}

/// Rewrites and syncs data that may not be durable. After a failed fsync the kernel treats such pages as clean, so a
/// sync alone would never write them.
fn write_again(segment: &SegmentFile, bytes: &[u8], durable: u32, end: u32) -> Result<(), StorageError> {
    let SegmentFile { path, file, .. } = segment;
    let from = u64::from(durable);
    if let Some(believed) = bytes.get(durable as usize..end as usize).filter(|bytes| !bytes.is_empty()) {
        file.write_at(from, believed).map_err(StorageError::write(path, from))?;
        file.sync_data().map_err(StorageError::io("syncing", path))?;
    }
    Ok(())
}

fn cut(
    segment: &SegmentFile,
    offset: u32,
    damage: FrameDamage,
    length: usize,
    last: Option<LogIndex>,
) -> Result<(), StorageError> {
    let SegmentFile { path, file, .. } = segment;
    let bytes = length - offset as usize;
    tracing::warn!(file = %path.display(), offset, bytes, %damage, "{}", may_be_missing(last));
    file.truncate(u64::from(offset)).map_err(StorageError::io("cutting", path))?;
    file.sync_data().map_err(StorageError::io("syncing", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_tail_is_logged_with_the_entries_that_may_be_missing() {
        let said = may_be_missing(Some(41));
        assert!(
            said.contains("entry 41 is the last")
                && said.contains("cluster of one")
                && !said.contains("nobody"),
            "{said}"
        );
        assert!(may_be_missing(None).contains("no entry is left"));
    }
}

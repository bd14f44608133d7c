//! Scrubs a whole log while its node runs. Opening the log skips old segments, so their damage would otherwise be found
//! only when they are needed, by which time the peers' copies may be damaged too.
//!
//! After finding damage, the scrub continues with the next segment, so that an unrepairable segment does not hide
//! others.

use super::disk::Disk;
use super::error::{Corruption, CorruptionKind, StorageError};
use super::gaps::Gap;
use super::log_reader::{History, LogReader};
use super::retention::RetiredSegments;
use super::segment_file::{Owner, numbers_of_segments, segment_number_of, segment_path};
use events::log::keys::SegmentKeys;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// One log to be checked.
pub struct Scrub {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub keys: SegmentKeys,
}

/// What a check found.
#[derive(Debug, Default)]
pub struct ScrubReport {
    pub segments: u64,
    pub bytes: u64,
    /// One for each damaged segment and for each place where files are missing, in order.
    pub damaged: Vec<Corruption>,
    /// Gaps that the log reports: entries that came in snapshots.
    pub absent: Vec<Gap>,
}

impl ScrubReport {
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.damaged.is_empty()
    }
}

impl Scrub {
    /// Verifies every frame, its authentication tag, and the continuity of the segments. `goes_on` is called between
    /// files and may block. Returns `None` if it returned false. Blocks on disk I/O.
    pub fn run(&self, mut goes_on: impl FnMut() -> bool) -> Result<Option<ScrubReport>, StorageError> {
        let (mut checked, mut from) = (ScrubReport::default(), None);
        loop {
            let mut reader = LogReader::open(Arc::clone(&self.disk), self.dir.clone(), self.keys.clone())?;
            if let Some(segment) = from {
                reader = reader.beginning_with(segment);
            }
            let read = read(&mut reader, &mut checked.absent, &mut goes_on);
            let report = reader.report();
            (checked.segments, checked.bytes) =
                (checked.segments + report.segments, checked.bytes + report.bytes);
            let damage = match read {
                Ok(true) => return Ok(Some(checked)),
                Ok(false) => return Ok(None),
                Err(StorageError::Corrupt(damage)) => damage,
                Err(other) => return Err(other),
            };
            let next = self.segment_after(&damage, from)?;
            checked.damaged.push(damage);
            if next.is_none() {
                return Ok(Some(checked));
            }
            from = next;
        }
    }

    /// The first segment file that is missing before the newest one. Reads no segment.
    pub fn first_missing(&self) -> Result<Option<PathBuf>, StorageError> {
        // Listed first, because retention records a removal before it deletes the files.
        let present = numbers_of_segments(&*self.disk, &self.dir)?;
        let owner = Owner { cluster: None, node: None, keys: self.keys.clone() };
        let retired = RetiredSegments::read(&*self.disk, &self.dir, &owner)?.map_or(0, |it| it.through);
        let mut expected = retired + 1..present.last().copied().unwrap_or(0);
        let missing = expected.find(|segment| present.binary_search(segment).is_err());
        Ok(missing.map(|segment| segment_path(&self.dir, segment)))
    }

    /// The segment with which the check continues after damage.
    fn segment_after(&self, damage: &Corruption, from: Option<u64>) -> Result<Option<u64>, StorageError> {
        let Some(damaged) = segment_number_of(&damage.path) else { return Ok(None) };
        let there = numbers_of_segments(&*self.disk, &self.dir)?;
        // A segment that does not continue the previous one has not been read yet.
        let is_read = damage.what != CorruptionKind::Standpoint;
        let next = (damaged + u64::from(is_read)).max(from.map_or(0, |from| from + 1));
        Ok(there.into_iter().find(|segment| *segment >= next))
    }
}

/// Reads to the end or to damage; false if it was told to stop.
fn read(
    reader: &mut LogReader,
    absent: &mut Vec<Gap>,
    goes_on: &mut impl FnMut() -> bool,
) -> Result<bool, StorageError> {
    let mut reading: Option<Arc<Path>> = None;
    while let Some(history) = reader.next().transpose()? {
        let entry = match history {
            History::Entry(entry) => entry,
            History::Gap { from, through } => {
                absent.extend(gap(reader, from, through));
                continue;
            }
        };
        let is_another = reading.as_ref() != Some(&entry.file);
        if is_another && reading.replace(entry.file).is_some() && !goes_on() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The part of a gap that is not in the archive, if the gap ends with the last purge floor.
fn gap(reader: &LogReader, from: u64, through: u64) -> Option<Gap> {
    let report = reader.report();
    let floor = report.standing.floor.filter(|floor| floor.index == through)?;
    let from = from.max(report.retired_through.map_or(0, |retired| retired + 1));
    (from <= through).then_some(Gap { from, through, term: floor.term })
}

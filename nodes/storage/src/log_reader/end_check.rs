//! Compares the end of a log with the node's record of its newest segment.

use super::LogReader;
use crate::error::{CorruptionKind, StorageError};
use crate::newest_segment::NewestSegment;
use crate::segment_file::{SegmentFile, segment_path};
use crate::stream::SegmentStream;

impl LogReader {
    pub(super) fn check_end(&mut self) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.checks_end) || self.owner.cluster.is_none() {
            return Ok(());
        }
        let mut newest = NewestSegment::examine(&*self.disk, &self.dir, &self.owner)?;
        while let Some(said) = newest {
            let Some(damage) = self.contradiction(&said) else { return Ok(()) };
            // The node may be writing both files right now, and it writes this one first.
            newest = NewestSegment::examine(&*self.disk, &self.dir, &self.owner)?;
            if newest == Some(said) {
                return Err(damage);
            }
        }
        Ok(())
    }

    /// The damage that this record reveals, if any.
    fn contradiction(&self, said: &NewestSegment) -> Option<StorageError> {
        if said.segment < self.segment {
            return None;
        }
        let path = segment_path(&self.dir, said.segment);
        let Ok((file, header)) = SegmentFile::open_path(&*self.disk, &path, said.segment, &self.owner) else {
            return Some(StorageError::corrupt(&path, 0, CorruptionKind::Missing));
        };
        if let Err(what) = said.check(&header) {
            return Some(StorageError::corrupt(&path, 0, what));
        }
        let found = file.length().ok()?;
        let lacks = said.lacks(said.segment, found);
        let what = CorruptionKind::Length { expected: found + lacks, found };
        (lacks > 0).then(|| StorageError::corrupt(&path, found, what))
    }

    /// Whether the node closed this segment at its present length. Then damage at its end is no torn tail.
    pub(super) fn was_closed(&self, current: &SegmentStream) -> bool {
        let end = (self.segment, Some(u64::from(current.offset) + current.bytes_left()));
        let newest = || NewestSegment::examine(&*self.disk, &self.dir, &self.owner).ok().flatten();
        self.checks_end && newest().is_some_and(|newest| (newest.segment, newest.closed_at) == end)
    }
}

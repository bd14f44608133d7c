//! Compares what was read from an archive with its manifest.

use super::LogReader;
use crate::error::{CorruptionKind, StorageError};
use crate::segment_file::segment_path;
use events::ids::LogIndex;

impl LogReader {
    /// Returns the last entries of an archive, which only the manifest marks as committed.
    pub(super) fn release_archived(&mut self) -> Result<(), StorageError> {
        let Some(sure) = self.sure else { return Ok(()) };
        // The frames are authoritative: a manifest line that lists more entries describes a different file.
        let pending = self.pending.iter().rev().map(|entry| entry.entry.at.index);
        let reached = pending.into_iter().find(|index| *index <= sure).max(self.given);
        if reached < Some(sure) && !self.past_damage {
            return Err(self.other_than_the_manifest(self.segment, Some(sure), reached));
        }
        self.release(sure);
        self.check_against_the_manifest()
    }

    /// A file must not contain entries that its manifest line does not list. It may contain fewer, since a repair may
    /// have moved them to a later file.
    fn check_against_the_manifest(&self) -> Result<(), StorageError> {
        let (Some(manifest), Some(archived)) = (&self.manifest, &self.archived) else { return Ok(()) };
        if self.past_damage {
            return Ok(());
        }
        for (segment, (first, last)) in archived {
            let Some(line) = manifest.find(*segment) else { continue };
            let is_named = line.first.is_some_and(|named| named <= *first) && line.last >= Some(*last);
            if !is_named {
                return Err(self.other_than_the_manifest(*segment, line.last, Some(*last)));
            }
        }
        Ok(())
    }

    fn other_than_the_manifest(
        &self,
        segment: u64,
        said: Option<LogIndex>,
        found: Option<LogIndex>,
    ) -> StorageError {
        let what = CorruptionKind::NotAsTheManifest { said, found };
        StorageError::corrupt(&segment_path(&self.dir, segment), 0, what)
    }
}

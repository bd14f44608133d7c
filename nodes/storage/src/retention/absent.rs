//! Finds the segments that a node has removed from its log, and that its archive does not have either.

use super::Retention;
use super::manifest::Manifest;
use super::retired::RetiredSegments;
use crate::error::StorageError;
use crate::files::names_in;
use crate::segment_file::{Owner, segment_number_of, segment_path};
use events::ids::LogIndex;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Segments that are absent from the archive. Each number is the last segment of its kind, or 0 if there is none.
#[derive(Clone, Debug, Default)]
pub struct AbsentSegments {
    archive: PathBuf,
    /// A segment that the manifest does not list, so it went to another archive.
    unlisted: u64,
    /// A segment whose file is missing although an earlier file is present. Cold storage takes the oldest files first.
    hole: u64,
    /// The last entry in the oldest files, if these are missing.
    pub cold_through: Option<LogIndex>,
}

impl AbsentSegments {
    pub(super) fn last_lost(&self) -> u64 {
        self.unlisted.max(self.hole)
    }

    /// Refuses an archive whose manifest lacks a segment after `accepted`.
    pub fn check_manifest(&self, accepted: u64) -> Result<(), StorageError> {
        self.refuse(self.unlisted, accepted)
    }

    /// Also refuses a missing file that cannot be in cold storage.
    pub fn check_files(&self, accepted: u64) -> Result<(), StorageError> {
        self.refuse(self.last_lost(), accepted)
    }

    fn refuse(&self, segment: u64, accepted: u64) -> Result<(), StorageError> {
        if segment <= accepted {
            return Ok(());
        }
        let file = segment_path(Path::new(""), segment);
        Err(StorageError::IncompleteArchive { archive: self.archive.clone(), file })
    }
}

impl Retention {
    /// Changes nothing, and reads no segment.
    pub fn absent_segments(&self) -> Result<AbsentSegments, StorageError> {
        let reader = Owner { cluster: None, node: None, keys: self.owner.keys.clone() };
        let retired = RetiredSegments::read(&*self.disk, &self.log, &reader)?.map_or(0, |it| it.through);
        let manifest = Manifest::read(&*self.disk, &self.archive)?;
        let names = names_in(&*self.disk, &self.archive)?;
        let present: BTreeSet<u64> =
            names.iter().filter_map(|name| segment_number_of(name.as_ref())).collect();
        let mut absent = AbsentSegments { archive: self.archive.clone(), ..AbsentSegments::default() };
        let expired = super::ExpiredSegments::read(&*self.disk, &self.log).through;
        for segment in (expired + 1..=retired).filter(|segment| !present.contains(segment)) {
            match manifest.as_ref().and_then(|manifest| manifest.find(segment)) {
                None => absent.unlisted = segment,
                Some(_) if present.first().is_some_and(|first| *first < segment) => absent.hole = segment,
                Some(line) => absent.cold_through = absent.cold_through.max(line.last),
            }
        }
        Ok(absent)
    }
}

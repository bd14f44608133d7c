//! Compares a log's segments with the archived copies that have the same numbers. Equal numbers prove nothing, because
//! a log restored from a backup reuses them.

use super::Retention;
use super::headers::{Headers, header_and_length};
use super::manifest::{Manifest, digest_of};
use crate::error::StorageError;
use crate::segment_file::{numbers_of_segments, segment_path};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

/// What the archive has under the number of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyStatus {
    Same,
    /// No copy, a damaged copy, or a copy without a manifest line.
    Nothing,
    /// A different segment, or one that the log does not have.
    Other,
    /// Unknown, because the log's segment is damaged.
    Unknown,
}

/// A log and its archive at one moment.
pub(super) struct Survey {
    pub(super) headers: Headers,
    pub(super) manifest: Manifest,
    /// The segment numbers of all files and manifest lines in the archive.
    pub(super) numbers: BTreeSet<u64>,
    /// The status of those segments that the log has not removed.
    compared: BTreeMap<u64, CopyStatus>,
}

impl Survey {
    pub(super) fn archived(&self, segment: u64) -> CopyStatus {
        self.compared.get(&segment).copied().unwrap_or(CopyStatus::Nothing)
    }

    pub(super) fn others(&self) -> BTreeSet<u64> {
        self.compared.keys().copied().filter(|segment| self.archived(*segment) == CopyStatus::Other).collect()
    }
}

impl Retention {
    /// Creates the archive if it is missing.
    pub(super) fn survey(&self, headers: Headers) -> Result<Survey, StorageError> {
        let manifest = Manifest::open(&*self.disk, &self.archive, &self.owner)?;
        let mut numbers: BTreeSet<_> = numbers_of_segments(&*self.disk, &self.archive)?.into_iter().collect();
        numbers.extend(manifest.lines().iter().map(|line| line.segment));
        let mut compared = BTreeMap::new();
        for &segment in numbers.range(headers.retired + 1..) {
            let reads_all = segment == self.doubted.load(Ordering::Relaxed);
            compared.insert(segment, self.compare(&headers, &manifest, segment, reads_all)?);
        }
        Ok(Survey { headers, manifest, numbers, compared })
    }

    /// Unless `reads_all` is set, files with the same length and header count as identical, since each header has a
    /// random salt.
    pub(super) fn compare(
        &self,
        headers: &Headers,
        manifest: &Manifest,
        segment: u64,
        reads_all: bool,
    ) -> Result<CopyStatus, StorageError> {
        let (disk, line) = (&*self.disk, manifest.find(segment));
        let (path, copy_path) = (segment_path(&self.log, segment), segment_path(&self.archive, segment));
        let copy = header_and_length(disk, &copy_path)?;
        match &copy {
            Some((Some(header), _)) => {
                self.owner.check(&copy_path, header.identity.cluster, header.identity.node)?;
            }
            None if line.is_none() => return Ok(CopyStatus::Nothing),
            Some((None, _)) | None => {}
        }
        let Some((header, length)) = headers.closed(segment) else {
            return Ok(if segment >= headers.newest { CopyStatus::Other } else { CopyStatus::Unknown });
        };
        let looks_same = copy == Some((Some(header.clone()), length));
        if !reads_all && looks_same && line.is_some_and(|line| line.bytes == length) {
            return Ok(CopyStatus::Same);
        }
        let archived = match line {
            Some(line) => line.sha256.clone(),
            None => digest_of(disk, &copy_path)?,
        };
        if archived != digest_of(disk, &path)? {
            return match self.check_frames(&path, segment) {
                Ok(()) => Ok(CopyStatus::Other),
                Err(StorageError::Corrupt(_)) => Ok(CopyStatus::Unknown),
                Err(other) => Err(other),
            };
        }
        Ok(match line {
            Some(line) if manifest.has_copy(disk, line, true)? => CopyStatus::Same,
            Some(_) | None => CopyStatus::Nothing,
        })
    }
}

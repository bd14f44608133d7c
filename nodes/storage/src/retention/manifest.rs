//! The manifest of an archive directory: one line of JSON for each segment, in the order in which they were archived.
//!
//! A line is written once its segment is durable, and synced before it is relied on. An incomplete last line of a
//! crash is ignored, and removed before the next one is written. Each line ends with a digest of itself, so that
//! damage is noticed; the frames of the segment prove its contents.

use crate::disk::Disk;
use crate::error::{CorruptionKind, StorageError};
use crate::files::{create_dir_durably, length_of, open_if_there, rename_durably, write_file};
use crate::segment_file::{Owner, read_range};
use data_encoding::HEXLOWER;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::segment::SegmentHeader;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The manifest's name within the archive directory.
pub const MANIFEST_FILE: &str = "manifest.jsonl";
/// A complete manifest that has not been installed yet.
pub(super) const PREPARED_FILE: &str = "manifest.tmp";

/// Bytes read at a time.
const READ_BYTES: usize = 1024 * 1024;

/// The text before the digest at a line's end.
const CHECK: &[u8] = b",\"check\":\"";

/// One archived segment. Unknown fields of later versions are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedSegment {
    /// Its name beside the manifest.
    pub file: String,
    pub cluster: ClusterId,
    pub node: NodeId,
    pub segment: u64,
    pub generation: u64,
    /// The first and last history entries in the segment, or `None` if it has no entries.
    pub first: Option<LogIndex>,
    pub last: Option<LogIndex>,
    /// Their timestamps, in milliseconds since 1970.
    pub first_stamp: Option<Timestamp>,
    pub last_stamp: Option<Timestamp>,
    pub bytes: u64,
    /// The digest of the file, in hexadecimal, as `sha256sum` prints it.
    pub sha256: String,
}

impl ArchivedSegment {
    /// Whether the segment with this header begins where this one ends.
    pub(super) fn is_followed_by(&self, next: &SegmentHeader) -> bool {
        self.bytes == next.previous_length && self.last <= next.standing.last.map(|last| last.index)
    }
}

/// The manifest's lines, and the offset of the next one.
pub struct Manifest {
    path: PathBuf,
    lines: Vec<ArchivedSegment>,
    /// The position of the newest line about each segment.
    by_segment: BTreeMap<u64, usize>,
    /// The total length of the complete lines, in bytes.
    length: u64,
}

impl Manifest {
    /// Opens the manifest of an archive directory to write to it; both are created if missing. Another node's is refused.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<Manifest, StorageError> {
        let path = dir.join(MANIFEST_FILE);
        let Some((manifest, found)) = Manifest::parse(disk, dir)? else {
            Manifest::prepare(disk, dir, std::iter::empty())?;
            Manifest::install(disk, dir)?;
            return Ok(Manifest { path, lines: Vec::new(), by_segment: BTreeMap::new(), length: 0 });
        };
        for line in &manifest.lines {
            owner.check(&path, line.cluster, line.node)?;
        }
        if found != manifest.length {
            let file = disk.open_write(&path).map_err(StorageError::io("opening", &path))?;
            file.truncate(manifest.length).map_err(StorageError::io("cutting", &path))?;
            file.sync_data().map_err(StorageError::io("syncing", &path))?;
        }
        Ok(manifest)
    }

    /// Durably writes a complete manifest next to the current one. Creates the directory if it is missing.
    pub(super) fn prepare<'a>(
        disk: &dyn Disk,
        dir: &Path,
        lines: impl Iterator<Item = &'a ArchivedSegment>,
    ) -> Result<(), StorageError> {
        create_dir_durably(disk, dir)?;
        let path = dir.join(PREPARED_FILE);
        let text = lines.map(|line| text_of(line, &path)).collect::<Result<Vec<_>, _>>()?.concat();
        write_file(disk, &path, &text)?;
        disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
    }

    /// Replaces the current manifest with the prepared one.
    pub(super) fn install(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        rename_durably(disk, &dir.join(PREPARED_FILE), &dir.join(MANIFEST_FILE))
    }

    /// The manifest in `dir`; `None` if there is none, so `dir` is no archive.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Manifest>, StorageError> {
        Ok(Manifest::parse(disk, dir)?.map(|(manifest, _)| manifest))
    }

    #[must_use]
    pub fn lines(&self) -> &[ArchivedSegment] {
        &self.lines
    }

    /// The manifest lines from the first to the last segment that contains entries of `span`, in order.
    pub(super) fn covering(&self, span: &RangeInclusive<LogIndex>) -> impl Iterator<Item = &ArchivedSegment> {
        let lines = || self.by_segment.values().map(|at| &self.lines[*at]);
        let overlaps =
            |line: &&ArchivedSegment| line.last >= Some(*span.start()) && line.first <= Some(*span.end());
        let ends = lines().find(overlaps).zip(lines().rfind(overlaps));
        lines().filter(move |line| ends.is_some_and(|(a, z)| (a.segment..=z.segment).contains(&line.segment)))
    }

    /// The last entry of history in these segments.
    #[must_use]
    pub fn last_of(&self, segments: &[u64]) -> Option<LogIndex> {
        segments.iter().rev().find_map(|segment| self.find(*segment)?.last)
    }

    /// Refuses a copy that differs from its line. `dir` is the archive's.
    pub fn check_copy(&self, disk: &dyn Disk, dir: &Path, segment: u64) -> Result<(), StorageError> {
        match self.find(segment) {
            Some(line) if !self.has_copy(disk, line, true)? => {
                Err(StorageError::corrupt(&dir.join(&line.file), 0, CorruptionKind::NotTheCopy))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The newest line about `segment`.
    #[must_use]
    pub fn find(&self, segment: u64) -> Option<&ArchivedSegment> {
        self.by_segment.get(&segment).map(|at| &self.lines[*at])
    }

    /// Whether the file that `line` describes exists with the right length and, if `is_read`, the right digest.
    pub(super) fn has_copy(
        &self,
        disk: &dyn Disk,
        line: &ArchivedSegment,
        is_read: bool,
    ) -> Result<bool, StorageError> {
        let path = self.path.with_file_name(&line.file);
        let Some(file) = open_if_there(disk, &path)? else { return Ok(false) };
        let length = length_of(&*file, &path)?;
        Ok(length == line.bytes && (!is_read || digest_of(disk, &path)? == line.sha256))
    }

    /// Adds a line durably.
    pub(super) fn add(&mut self, disk: &dyn Disk, line: ArchivedSegment) -> Result<(), StorageError> {
        if self.find(line.segment) == Some(&line) {
            return Ok(());
        }
        let path = &self.path;
        let text = text_of(&line, path)?;
        let file = disk.open_write(path).map_err(StorageError::io("opening", path))?;
        file.write_at(self.length, &text).map_err(StorageError::write(path, self.length))?;
        file.sync_data().map_err(StorageError::io("syncing", path))?;
        self.length += text.len() as u64;
        self.by_segment.insert(line.segment, self.lines.len());
        self.lines.push(line);
        Ok(())
    }

    /// The manifest, and the length of its file.
    fn parse(disk: &dyn Disk, dir: &Path) -> Result<Option<(Manifest, u64)>, StorageError> {
        let path = dir.join(MANIFEST_FILE);
        let Some(file) = open_if_there(disk, &path)? else { return Ok(None) };
        let found = length_of(&*file, &path)?;
        let bytes = read_range(&*file, 0, found as usize).map_err(StorageError::io("reading", &path))?;
        let (mut lines, mut length) = (Vec::new(), 0);
        for text in bytes.split_inclusive(|byte| *byte == b'\n').filter(|text| text.ends_with(b"\n")) {
            let malformed = |why| StorageError::ManifestMalformed { path: path.clone(), offset: length, why };
            if !is_as_written(text) {
                return Err(malformed("the line was modified".to_owned()));
            }
            let line: ArchivedSegment =
                serde_json::from_slice(text).map_err(|error| malformed(error.to_string()))?;
            lines.push(line);
            length += text.len() as u64;
        }
        let by_segment = lines.iter().enumerate().map(|(at, line)| (line.segment, at)).collect();
        Ok(Some((Manifest { path, lines, by_segment, length }, found)))
    }
}

/// The digest of a whole file, as `sha256sum` prints it.
pub(super) fn digest_of(disk: &dyn Disk, path: &Path) -> Result<String, StorageError> {
    let file = disk.open_read(path).map_err(StorageError::io("opening", path))?;
    let (mut digest, mut offset) = (Sha256::new(), 0);
    loop {
        let bytes = read_range(&*file, offset, READ_BYTES).map_err(StorageError::io("reading", path))?;
        if bytes.is_empty() {
            return Ok(HEXLOWER.encode(&digest.finalize()));
        }
        digest.update(&bytes);
        offset += bytes.len() as u64;
    }
}

fn text_of(line: &ArchivedSegment, manifest: &Path) -> Result<Vec<u8>, StorageError> {
    serde_json::to_vec(line).map(checked).map_err(|e| StorageError::io("encoding", manifest)(e.into()))
}

/// A line with its digest.
fn checked(mut object: Vec<u8>) -> Vec<u8> {
    object.pop();
    let digest = HEXLOWER.encode(&Sha256::digest(&object));
    [&object, CHECK, digest.as_bytes(), b"\"}\n"].concat()
}

fn is_as_written(line: &[u8]) -> bool {
    let said = line.len().checked_sub(CHECK.len() + 2 * 32 + 3).and_then(|end| line.get(..end));
    said.is_some_and(|said| checked([said, b"}"].concat()) == line)
}

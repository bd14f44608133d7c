//! Retention: copies closed segments to an archive directory. Only archived or expired segments may be removed from the node.
//!
//! ```text
//!   log/segment-k ─ copied, synced ─▶ archive/segment-k ─▶ a line in archive/manifest.jsonl, synced
//!        │                                                        │ only after that
//!        └── removed ◀── log/retired.json, synced ◀── exceeds the age or size limit
//! ```
//!
//! A segment that retention has removed from the log is called *retired*.
//!
//! - Segments needed to open the log are never removed: these start at the newest segment that begins at or below the
//!   purge floor. Removed entries are therefore committed, applied, and covered by a snapshot.
//! - Segments are removed oldest first, so that the remaining ones are consecutive.
//! - Every segment contains the log's bootstrap mark, and at least one always remains, so that a shortened log is not
//!   mistaken for an empty one.
//! - After any power cut, a segment is in the log, in the archive with its manifest line, or in both.
//! - A copy is verified frame by frame before its manifest line is written. The original is removed only if the copy is
//!   identical at that moment (compare.rs).
//! - No archived file is overwritten with different contents. The history from before a restore is kept separately
//!   (histories.rs).
//! - A directory that is not the node's archive is never written to, and never justifies a removal (identity.rs,
//!   guard.rs).
//! - Archiving stops at damage. Earlier segments are still archived and removed, and the damage is reported on every
//!   pass.
//! - If the archive shares the log's disk, copies must not use the log's reserved space (`disk_reserve_bytes`).

mod absent;
mod check;
mod compare;
mod earlier_expiry;
mod expiry;
mod guard;
mod headers;
mod histories;
mod identity;
mod manifest;
mod missing;
mod retired;

pub use absent::AbsentSegments;
pub use check::check_archive;
pub use earlier_expiry::expire_earlier_histories;
pub(crate) use expiry::ExpiredSegments;
pub use expiry::{EXPIRED_FILE, expire_segments};
pub use guard::ArchiveGuard;
pub use identity::{ARCHIVE_ID_FILE, AcceptedLoss, ArchiveIdentity};
pub use manifest::{ArchivedSegment, MANIFEST_FILE, Manifest};
pub use missing::MissingSegments;
pub(crate) use retired::RetiredSegments;

use super::disk::Disk;
use super::error::{Corruption, StorageError};
use super::log_reader::{History, HistoryEntry, LogReader};
use super::segment_file::{Owner, SegmentFile, read_range, segment_number_of, segment_path};
use super::stream::SegmentStream;
use crate::files::{length_of, names_in, open_if_there, remove_if_there};
use compare::{CopyStatus, Survey};
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::keys::SegmentKeys;
use events::log::segment::SegmentIdentity;
use events::time::Timestamp;
use headers::Headers;
use manifest::digest_of;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Bytes copied at a time.
const COPIED_BYTES: usize = 1024 * 1024;

/// One log and its archive. All methods block on disk I/O.
pub struct Retention {
    disk: Arc<dyn Disk>,
    log: PathBuf,
    archive: PathBuf,
    owner: Owner,
    /// Bytes that a copy must leave free on the disk of the log.
    reserve_bytes: u64,
    /// The retention of the entries that the node fetched to fill this log's gaps.
    fetched: Option<Arc<Retention>>,
    /// The segment that was not removed because its copy differs; 0 for none.
    doubted: AtomicU64,
}

/// A segment that is archived and still in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovableSegment {
    pub segment: u64,
    pub bytes: u64,
    /// The timestamp of its last entry, or `None` if no entry has one.
    pub last_stamp: Option<Timestamp>,
}

/// The segments of the log and its archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holdings {
    /// Bytes of all segments in the log.
    pub log_bytes: u64,
    pub archived_segments: u64,
    pub archived_bytes: u64,
    /// The last entry that is archived.
    pub archived_through: Option<LogIndex>,
    /// Closed segments that are not archived yet, since Raft may still read or truncate them.
    pub waiting_segments: u64,
    /// The segments that may be removed, oldest first.
    pub removable: Vec<RemovableSegment>,
    /// Why no later segments are archived, if the reason is damage or a full disk.
    pub unfinished: Option<String>,
}

/// The range of history that one file contains.
#[derive(Clone, Copy, Default)]
struct SegmentSpan {
    entries: Option<(LogIndex, LogIndex)>,
    stamps: Option<(Timestamp, Timestamp)>,
}

/// The history that was read, and why reading ended.
#[derive(Default)]
struct SpanScan {
    held: BTreeMap<u64, SegmentSpan>,
    /// The last entry that was returned.
    given: Option<LogIndex>,
    ended: Option<Corruption>,
}

impl Retention {
    /// `log` is a folder of segments of this node, `archive` the folder that keeps copies of them and nothing else.
    #[must_use]
    pub fn new(
        disk: Arc<dyn Disk>,
        (log, archive): (PathBuf, PathBuf),
        (cluster, node): (ClusterId, NodeId),
        keys: SegmentKeys,
    ) -> Self {
        let owner = Owner { cluster: Some(cluster), node: Some(node), keys };
        Retention { disk, log, archive, owner, reserve_bytes: 0, fetched: None, doubted: AtomicU64::new(0) }
    }

    /// Sets the retention of fetched entries. The archive of `fetched` belongs to the same history as this one.
    #[must_use]
    pub fn with_fetched(self, fetched: Arc<Retention>) -> Self {
        Retention { fetched: Some(fetched), ..self }
    }

    /// Keeps this many bytes free for the log, if the archive is on its disk.
    #[must_use]
    pub fn leaving_free(self, reserve_bytes: u64) -> Self {
        Retention { reserve_bytes, ..self }
    }

    /// Copies every segment that may be archived and is not yet, after checking it completely. A damaged segment is
    /// named ([`Holdings::unfinished`]), and it and all after it stay in the log. The same applies if there is no
    /// space for another copy; archived segments may still be removed, which frees some.
    pub fn archive(&self) -> Result<Holdings, StorageError> {
        match self.disk.list(&self.log) {
            // The folder does not exist, since no gap was ever filled.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Holdings::default()),
            Ok(_) | Err(_) => {}
        }
        let known = Manifest::read(&*self.disk, &self.archive)?;
        if let Some(known) = &known {
            RetiredSegments::restore(&*self.disk, &self.log, &self.owner, known)?;
        }
        let headers = Headers::read(&*self.disk, &self.log, &self.owner)?;
        let waiting_segments = headers.sealed_and_needed();
        let mut unfinished = headers.damage.as_ref().map(ToString::to_string);
        if headers.history().next().is_none() && names_in(&*self.disk, &self.archive)?.is_empty() {
            return Ok(Holdings {
                log_bytes: headers.bytes(),
                waiting_segments,
                unfinished,
                ..Holdings::default()
            });
        }
        let survey = self.keep_apart(self.survey(headers)?)?;
        let history_that_is = |archived| {
            survey.headers.history().filter(|it| survey.archived(it.segment) == archived).collect()
        };
        // A copy that was lost or damaged is made again, while the original exists.
        let missing: Vec<_> = history_that_is(CopyStatus::Nothing);
        let damaged: Vec<_> = history_that_is(CopyStatus::Unknown);
        let Survey { headers, mut manifest, .. } = survey;
        if let Some(damaged) = damaged.first() {
            let (path, archive) = (segment_path(&self.log, damaged.segment), self.archive.display());
            unfinished.get_or_insert(format!(
                "{} is damaged, and will not be removed until it is repaired or replaced with the copy from {archive}",
                path.display()
            ));
        }
        if let (Some(first), Some(last)) = (missing.first(), missing.last()) {
            let SpanScan { held, given, ended } = self.look_through(first.segment, last.segment)?;
            let mut no_room = None;
            // The record that marks this segment's entries as committed may be in the damaged one.
            let is_sure = |it: &SegmentIdentity| ended.is_none() || headers.last_after(it.segment) <= given;
            for identity in missing.iter().copied().take_while(is_sure) {
                let held = held.get(&identity.segment).copied().unwrap_or_default();
                match self.copy(identity, held).and_then(|line| manifest.add(&*self.disk, line)) {
                    Ok(()) => {}
                    Err(error) if error.is_for_lack_of_room() => {
                        no_room = Some(error.to_string());
                        break;
                    }
                    Err(error) => return Err(error),
                }
            }
            unfinished = no_room.or(ended.map(|damage| damage.to_string())).or(unfinished);
        }
        let removable = headers.history().map_while(|SegmentIdentity { segment, .. }| {
            let line = manifest.find(segment)?;
            Some(RemovableSegment { segment, bytes: line.bytes, last_stamp: line.last_stamp })
        });
        let removable = removable.collect();
        Ok(Holdings {
            log_bytes: headers.bytes(),
            waiting_segments,
            removable,
            unfinished,
            ..manifest.holdings()
        })
    }

    /// The present state of log and archive, without archiving or removing anything.
    pub fn archived(&self) -> Result<Holdings, StorageError> {
        let manifest = Manifest::read(&*self.disk, &self.archive)?;
        Ok(manifest.map(|manifest| manifest.holdings()).unwrap_or_default())
    }

    /// Rejects an archive that mixes histories or contains a truncated copy. Reads the header of every file.
    pub fn check(&self) -> Result<(), StorageError> {
        check_archive(&*self.disk, &self.archive, &self.log)
    }

    /// Removes the segments up to `through` from the log, as long as the archive has identical copies. Returns the last
    /// segment removed.
    pub fn retire(&self, through: u64) -> Result<Option<u64>, StorageError> {
        let headers = Headers::read(&*self.disk, &self.log, &self.owner)?;
        let manifest = Manifest::open(&*self.disk, &self.archive, &self.owner)?;
        let mut last = None;
        for SegmentIdentity { segment, .. } in headers.history().take_while(|it| it.segment <= through) {
            if self.compare(&headers, &manifest, segment, true)? != CopyStatus::Same {
                tracing::warn!(
                    segment,
                    "the archive does not contain this segment's data; keeping the segment and archiving it again"
                );
                self.doubted.store(segment, Ordering::Relaxed);
                break;
            }
            last = Some(segment);
        }
        let Some(retired) = last.and_then(|last| headers.retired_through(last)) else { return Ok(None) };
        retired.persist(&*self.disk, &self.log, &self.owner)?;
        retired.remove_files(&*self.disk, &self.log)?;
        Ok(last)
    }

    fn exists(&self, path: &Path) -> Result<bool, StorageError> {
        Ok(open_if_there(&*self.disk, path)?.is_some())
    }

    /// Renames a copy, if it exists, to a unique name that no reader opens.
    fn rename_aside(&self, copy: &Path) -> Result<(), StorageError> {
        if !self.exists(copy)? {
            return Ok(());
        }
        let (mut aside, mut count) = (copy.with_extension("log.replaced"), 1);
        while self.exists(&aside)? {
            count += 1;
            aside = copy.with_extension(format!("log.replaced.{count}"));
        }
        self.disk.rename(copy, &aside).map_err(StorageError::io("renaming to", &aside))
    }

    /// Reads the history in these segments. Later records of the log say which of their entries were committed.
    fn look_through(&self, first: u64, last: u64) -> Result<SpanScan, StorageError> {
        let mut seen = SpanScan::default();
        let reader = LogReader::open(Arc::clone(&self.disk), self.log.clone(), self.owner.keys.clone())?;
        for history in reader.beginning_with(first) {
            let entry = match history {
                Ok(History::Entry(entry)) => entry,
                Ok(History::Gap { through, .. }) => {
                    seen.given = Some(through);
                    continue;
                }
                Err(StorageError::Corrupt(damage)) => {
                    seen.ended = Some(damage);
                    break;
                }
                Err(other) => return Err(other),
            };
            let Some(segment) = segment_number_of(&entry.file) else { continue };
            if segment > last {
                break;
            }
            seen.given = Some(entry.entry.at.index);
            seen.held.entry(segment).or_default().take(&entry);
        }
        Ok(seen)
    }

    /// Checks a copy: all its frames must be intact.
    fn check_frames(&self, copy: &Path, segment: u64) -> Result<(), StorageError> {
        let mut stream =
            SegmentStream::open(SegmentFile::open_path(&*self.disk, copy, segment, &self.owner)?.0)?;
        while stream.next_record()?.is_some() {}
        Ok(())
    }

    /// Refuses a copy that would use the log's reserved space.
    fn check_room(&self, bytes: u64) -> Result<(), StorageError> {
        let (disk, dir, needed) = (&*self.disk, &self.archive, bytes + self.reserve_bytes);
        let asking = |error| StorageError::io("checking the free space of", dir)(error);
        if disk.are_on_one(&self.log, dir).map_err(asking)? {
            let free = disk.free_bytes(dir).map_err(asking)?;
            if free < needed {
                return Err(StorageError::NoRoom { dir: dir.clone(), free, needed });
            }
        }
        Ok(())
    }

    /// Copies a file to a temporary name next to `to`, and renames it to `to` once it is synced and `check` has passed.
    /// Returns its length.
    fn copy_checked(
        &self,
        from: &Path,
        to: &Path,
        check: impl FnOnce(&Path) -> Result<(), StorageError>,
    ) -> Result<u64, StorageError> {
        let temporary = to.with_file_name("copy.tmp");
        let copied = self.copy_bytes(from, &temporary).and_then(|length| {
            check(&temporary)?;
            self.disk.rename(&temporary, to).map_err(StorageError::io("renaming to", to))?;
            Ok(length)
        });
        if copied.is_err() {
            // Remove the copy, since the disk may be full.
            let _ = remove_if_there(&*self.disk, &temporary);
        }
        copied
    }

    fn copy_bytes(&self, path: &Path, temporary: &Path) -> Result<u64, StorageError> {
        let disk = &*self.disk;
        remove_if_there(disk, temporary)?;
        let from = disk.open_read(path).map_err(StorageError::io("opening", path))?;
        self.check_room(length_of(&*from, path)?)?;
        let to = disk.create_new(temporary).map_err(StorageError::io("creating", temporary))?;
        let mut offset = 0;
        loop {
            let bytes =
                read_range(&*from, offset, COPIED_BYTES).map_err(StorageError::io("reading", path))?;
            if bytes.is_empty() {
                break;
            }
            to.write_at(offset, &bytes).map_err(StorageError::write(temporary, offset))?;
            offset += bytes.len() as u64;
        }
        to.sync_data().map_err(StorageError::io("syncing", temporary))?;
        Ok(offset)
    }

    /// Copies one segment; when this returns the copy is durable.
    fn copy(&self, identity: SegmentIdentity, held: SegmentSpan) -> Result<ArchivedSegment, StorageError> {
        let SegmentIdentity { cluster, node, segment, generation } = identity;
        let (disk, copy, mut sha256) = (&*self.disk, segment_path(&self.archive, segment), String::new());
        let bytes = self.copy_checked(&segment_path(&self.log, segment), &copy, |temporary| {
            sha256 = digest_of(disk, temporary)?;
            self.check_frames(temporary, segment)?;
            // A file with other bytes is damaged, or somebody put it there from another history.
            match self.exists(&copy)? && digest_of(disk, &copy)? != sha256 {
                true => self.rename_aside(&copy),
                false => Ok(()),
            }
        })?;
        disk.sync_dir(&self.archive).map_err(StorageError::io("syncing", &self.archive))?;
        let SegmentSpan { entries, stamps } = held;
        Ok(ArchivedSegment {
            file: segment_path(Path::new(""), segment).display().to_string(),
            cluster,
            node,
            segment,
            generation,
            first: entries.map(|(first, _)| first),
            last: entries.map(|(_, last)| last),
            first_stamp: stamps.map(|(first, _)| first),
            last_stamp: stamps.map(|(_, last)| last),
            bytes,
            sha256,
        })
    }
}

impl Manifest {
    fn holdings(&self) -> Holdings {
        Holdings {
            archived_segments: self.lines().len() as u64,
            archived_bytes: self.lines().iter().map(|line| line.bytes).sum(),
            archived_through: self.lines().iter().filter_map(|line| line.last).max(),
            ..Holdings::default()
        }
    }
}

impl SegmentSpan {
    fn take(&mut self, entry: &HistoryEntry) {
        let index = entry.entry.at.index;
        self.entries = Some((self.entries.map_or(index, |(first, _)| first), index));
        if let Some(stamp) = entry.entry.stamp() {
            self.stamps = Some((self.stamps.map_or(stamp, |(first, _)| first), stamp));
        }
    }
}

//! Deletes the segments that contain only expired entries, from a log and its archive.
//!
//! ```text
//!   expired.json ─▶ retired.json ─▶ the log's files ─▶ the manifest's lines ─▶ the archive's files
//! ```
//!
//! Each step is durable before the next begins, and a later call finishes an interrupted one.

use super::headers::header_and_length;
use super::manifest::Manifest;
use super::retired::RetiredSegments;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::{names_in, remove_if_there, sync_dir};
use crate::json_file;
use crate::log::LogOptions;
use crate::segment_file::{SegmentFile, segment_number_of};
use events::ids::LogIndex;
use events::log::record::LogPosition;
use events::log::segment::SegmentHeader;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;

pub const EXPIRED_FILE: &str = "expired.json";

/// Tells expired segments from those that an archive must have.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpiredSegments {
    pub through: u64,
    /// No later segment had been removed from the log.
    pub is_all_removed: bool,
}

impl ExpiredSegments {
    /// A damaged file counts as missing, and the next expiry writes it again.
    pub(crate) fn read(disk: &dyn Disk, log: &Path) -> Self {
        json_file::read(disk, &log.join(EXPIRED_FILE)).ok().flatten().unwrap_or_default()
    }

    /// For a log that starts again with its first segment.
    pub(crate) fn forget(disk: &dyn Disk, log: &Path) -> Result<(), StorageError> {
        [EXPIRED_FILE, super::retired::RETIRED_FILE]
            .iter()
            .try_for_each(|file| remove_if_there(disk, &log.join(file)))
    }
}

/// Deletes the segments whose entries are all at or before `horizon`. Returns false if some must wait, because the log's
/// newest segment does not yet record that Raft is done with them.
pub fn expire_segments(
    disk: &dyn Disk,
    log: &LogOptions,
    archive: Option<&Path>,
    horizon: LogIndex,
) -> Result<bool, StorageError> {
    let (dir, owner) = (&log.dir, log.owner());
    let numbers: Vec<_> =
        names_in(disk, dir)?.iter().filter_map(|name| segment_number_of(name.as_ref())).collect();
    let header =
        |segment: &u64| SegmentFile::open_in(disk, dir, *segment, &owner).ok().map(|(_, header)| header);
    let Some(newest) = numbers.iter().rev().find_map(header) else { return Ok(true) };
    let index = |position: Option<LogPosition>| position.map(|it| it.index);
    // Entries after the horizon may have been truncated again, unless they were committed.
    let early =
        numbers.iter().filter_map(header).take_while(|it| index(it.standing.committed) <= Some(horizon));
    let starts: Vec<SegmentHeader> = early.filter(|it| index(it.standing.last) <= Some(horizon)).collect();
    let first_kept = starts.iter().rfind(|it| index(it.standing.last) <= index(newest.standing.floor));

    let manifest = archive.map(|archive| Manifest::read(disk, archive)).transpose()?.flatten();
    let lines = || manifest.iter().flat_map(Manifest::lines);
    let retired = RetiredSegments::read(disk, dir, &owner)?.map_or(0, |it| it.through);
    let archived = lines().filter(|it| it.segment <= retired && it.last.is_some_and(|last| last <= horizon));
    let known = ExpiredSegments::read(disk, dir);
    let through = archived
        .map(|it| it.segment)
        .chain(first_kept.map(|it| it.identity.segment - 1))
        .fold(known.through, u64::max);
    if through > known.through {
        json_file::persist(
            disk,
            &dir.join(EXPIRED_FILE),
            &ExpiredSegments { through, is_all_removed: through >= retired },
        )?;
    }
    let mut removed = retired;
    if let Some(first) = first_kept.filter(|it| it.identity.segment > retired + 1) {
        RetiredSegments::before(first, first.identity.generation).persist(disk, dir, &owner)?;
        removed = first.identity.segment - 1;
    }
    let through = through.min(removed);
    remove_files(disk, dir, through, horizon)?;
    if let Some(archive) = archive {
        if lines().any(|line| line.segment <= through) {
            Manifest::prepare(disk, archive, lines().filter(|line| line.segment > through))?;
            Manifest::install(disk, archive)?;
        }
        remove_files(disk, archive, through, horizon)?;
    }
    Ok(first_kept == starts.last())
}

/// Also removes the copies that a repair has set aside, which may have other numbers.
fn remove_files(disk: &dyn Disk, dir: &Path, through: u64, horizon: LogIndex) -> Result<(), StorageError> {
    for name in BTreeSet::from_iter(names_in(disk, dir)?) {
        let Some((stem, extension)) = name.split_once('.') else { continue };
        let Some(segment) = segment_number_of(&Path::new(stem).with_extension("log")) else { continue };
        let path = dir.join(&name);
        let is_set_aside = ["damaged", "disbelieved", "replaced"].iter().any(|mark| extension.contains(mark));
        let header =
            if is_set_aside { header_and_length(disk, &path)?.and_then(|(header, _)| header) } else { None };
        if header.map_or(segment <= through, |it| it.standing.last.is_none_or(|last| last.index < horizon)) {
            remove_if_there(disk, &path)?;
            // Otherwise a power cut could leave a hole, which readers take for damage.
            sync_dir(disk, dir)?;
        }
    }
    Ok(())
}

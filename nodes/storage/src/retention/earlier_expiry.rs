//! Deletes expired history from the `before-restore-*` directories in and beside an archive.
//!
//! Their log indices belong to other histories, so they expire by time. Each file goes before its manifest line, and a
//! later call finishes an interrupted one.

use super::histories::EARLIER_PREFIX;
use super::manifest::{ArchivedSegment, Manifest};
use crate::backup::files::entries_of;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::{names_in, remove_if_there};
use crate::gaps::BACKFILL_FOLDER;
use crate::horizon::{HORIZON_FOLDER, read_record};
use crate::replay_snapshots::{PointName, STARTING_POINTS_FOLDER};
use crate::segment_file::segment_number_of;
use events::time::Timestamp;
use std::path::{Path, PathBuf};

/// Deletes the segments and snapshots whose entries are all at or before `until`, and directories that have no others.
pub fn expire_earlier_histories(
    disk: &dyn Disk,
    archive: &Path,
    until: Timestamp,
) -> Result<(), StorageError> {
    let beside = format!("{}.{EARLIER_PREFIX}", archive.file_name().unwrap_or_default().display());
    let mut dirs = numbered(archive.parent().unwrap_or(archive), &beside)?;
    dirs.extend(numbered(archive, EARLIER_PREFIX)?);
    dirs.iter().try_for_each(|dir| expire(disk, dir, until).map(drop))
}

/// The directories in `parent` that are named `prefix` and a number. A link may lead to an operator's own copy.
fn numbered(parent: &Path, prefix: &str) -> Result<Vec<PathBuf>, StorageError> {
    let is_numbered = |dir: &PathBuf| {
        let number = dir.file_name().and_then(|name| name.to_str()?.strip_prefix(prefix));
        number.is_some_and(|it| it.parse::<u32>().is_ok()) && dir.is_dir() && !dir.is_symlink()
    };
    Ok(entries_of(parent)?.into_iter().filter(is_numbered).collect())
}

/// Returns whether the directory is gone.
fn expire(disk: &dyn Disk, dir: &Path, until: Timestamp) -> Result<bool, StorageError> {
    let mut is_empty = true;
    // An archive that a restore has renamed may contain the histories of earlier restores.
    for earlier in numbered(dir, EARLIER_PREFIX)? {
        is_empty &= expire(disk, &earlier, until)?;
    }
    is_empty &= expire_segments(disk, &dir.join(BACKFILL_FOLDER), until)?;
    is_empty &= expire_segments(disk, dir, until)?;
    is_empty &= expire_snapshots(disk, dir, until)?;
    if is_empty {
        std::fs::remove_dir_all(dir).map_err(StorageError::io("deleting", dir))?;
    }
    Ok(is_empty)
}

/// Returns whether no segment is left. One that no manifest lists is kept, because its age is unknown.
fn expire_segments(disk: &dyn Disk, dir: &Path, until: Timestamp) -> Result<bool, StorageError> {
    let manifest = Manifest::read(disk, dir)?;
    let lines: &[ArchivedSegment] = manifest.as_ref().map_or(&[], Manifest::lines);
    let expired = lines.iter().take_while(|line| line.last_stamp <= Some(until)).count();
    let through = lines[..expired].last().map(|line| line.segment);
    let mut is_empty = expired == lines.len();
    for name in names_in(disk, dir)? {
        // This includes the copies that a repair has set aside.
        let stem = name.split('.').next().unwrap_or_default();
        match segment_number_of(&Path::new(stem).with_extension("log")) {
            Some(segment) if Some(segment) <= through => remove_if_there(disk, &dir.join(&name))?,
            Some(_) if segment_number_of(Path::new(&name)).is_some() => is_empty = false,
            Some(_) | None => {}
        }
    }
    if expired > 0 {
        Manifest::prepare(disk, dir, lines[expired..].iter())?;
        Manifest::install(disk, dir)?;
    }
    Ok(is_empty)
}

/// Returns whether no snapshot is left.
fn expire_snapshots(disk: &dyn Disk, dir: &Path, until: Timestamp) -> Result<bool, StorageError> {
    let mut is_empty = true;
    let points = dir.join(STARTING_POINTS_FOLDER);
    for name in names_in(disk, &points)? {
        match PointName::parse(&name) {
            Some(point) if point.stamp <= until => remove_if_there(disk, &points.join(&name))?,
            Some(_) => is_empty = false,
            None => {}
        }
    }
    if read_record(disk, dir)?.is_some_and(|horizon| horizon.stamp >= until) {
        return Ok(false);
    }
    let horizons = dir.join(HORIZON_FOLDER);
    names_in(disk, &horizons)?.iter().try_for_each(|name| remove_if_there(disk, &horizons.join(name)))?;
    Ok(is_empty)
}

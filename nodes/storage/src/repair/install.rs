//! Replaces damaged segments with rebuilt ones. After a power cut it resumes from the marker in the repair plan: files
//! still in the rebuild directory are new, and files with the same names in the log are old.

use super::REBUILD_FOLDER;
use super::plan::RepairPlan;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::{remove_if_there, write_file};
use crate::log::LogOptions;
use crate::newest_segment::NewestSegment;
use crate::recover::recover;
use crate::segment_file::{SegmentFile, last_segment, read_range, segment_path};
use std::path::{Path, PathBuf};

/// Returns `None` once the log is intact and the repair plan is removed, or the plan if segments must be rebuilt again.
pub(super) fn install(
    disk: &dyn Disk,
    options: &LogOptions,
    mut need: RepairPlan,
) -> Result<Option<RepairPlan>, StorageError> {
    let Some(through) = need.rebuilt_through else { return Ok(Some(need)) };
    let dir = &options.dir;
    put_into_place(disk, dir, need.from_segment, through)?;
    name_newest(disk, options, through)?;
    match recover(disk, dir, &options.owner(), 0, options.needs_history) {
        Ok(recovered) if reaches(&recovered, &need) => {
            RepairPlan::clear(disk, dir)?;
            Ok(None)
        }
        // A rebuilt segment was lost or damaged, so everything is rebuilt again.
        Ok(_) | Err(StorageError::Corrupt(_)) => {
            tracing::warn!("the rebuilt log is damaged; rebuilding it again");
            need.rebuilt_through = None;
            need.generation += 1;
            need.persist(disk, dir, &options.owner())?;
            Ok(Some(need))
        }
        Err(other) => Err(other),
    }
}

fn reaches(recovered: &crate::recover::RecoveredLog, need: &RepairPlan) -> bool {
    recovered.view.standing().last.map(|last| last.index) >= need.acknowledged
}

fn put_into_place(disk: &dyn Disk, dir: &Path, from: u64, through: u64) -> Result<(), StorageError> {
    let rebuild_dir = dir.join(REBUILD_FOLDER);
    let waiting = disk.list(&rebuild_dir).map_err(StorageError::io("listing", &rebuild_dir))?;
    let names = disk.list(dir).map_err(StorageError::io("listing", dir))?;
    let is_in = |names: &[String], path: &Path| {
        path.file_name().is_some_and(|name| names.iter().any(|other| name == other.as_str()))
    };
    for segment in from..=last_segment(disk, dir)?.max(through) {
        let (new, path) = (segment_path(&rebuild_dir, segment), segment_path(dir, segment));
        let is_waiting = is_in(&waiting, &new);
        if is_in(&names, &path) && (is_waiting || segment > through) {
            rename_damaged(disk, &path, &names)?;
        }
    }
    // The old files must be renamed durably before new ones take their names.
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))?;
    for segment in from..=through {
        let (new, path) = (segment_path(&rebuild_dir, segment), segment_path(dir, segment));
        if is_in(&waiting, &new) {
            rename(disk, &new, &path)?;
        }
    }
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))?;
    disk.sync_dir(&rebuild_dir).map_err(StorageError::io("syncing", &rebuild_dir))
}

/// Records the last rebuilt segment as the newest of the log. If it is unreadable, the next open reports it.
fn name_newest(disk: &dyn Disk, options: &LogOptions, through: u64) -> Result<(), StorageError> {
    let owner = options.owner();
    let Ok((_, header)) = SegmentFile::open_in(disk, &options.dir, through, &owner) else { return Ok(()) };
    NewestSegment::of(&header).persist(disk, &options.dir, &owner)
}

fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), StorageError> {
    disk.rename(from, to).map_err(StorageError::io("renaming to", to))
}

/// Copies a damaged file within its directory, since the original must stay until it is replaced. An existing copy is
/// not written again.
pub(crate) fn keep_damaged(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let names = disk.list(dir).map_err(StorageError::io("listing", dir))?;
    let is_held = holds_it(disk, path, &names, bytes);
    let Some(aside) = free_name(path, &names).filter(|_| !is_held) else { return Ok(()) };
    if let Err(error) = write_file(disk, &aside, bytes) {
        // Remove the copy, since the disk may be full.
        let _ = remove_if_there(disk, &aside);
        return Err(error);
    }
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
}

/// Whether the same contents were set aside for this segment before.
fn holds_it(disk: &dyn Disk, path: &Path, names: &[String], bytes: &[u8]) -> bool {
    let dir = path.parent().unwrap_or(Path::new("."));
    let before = path.file_name().map(|name| format!("{}.damaged", name.display())).unwrap_or_default();
    names.iter().filter(|name| name.starts_with(&before)).any(|name| {
        let held = disk.open_read(&dir.join(name)).and_then(|file| read_range(&*file, 0, bytes.len() + 1));
        held.is_ok_and(|held| held == bytes)
    })
}

/// Renames a damaged file, keeping any earlier damaged files with the same segment number. `names` lists the files in
/// its folder.
pub(super) fn rename_damaged(disk: &dyn Disk, path: &Path, names: &[String]) -> Result<(), StorageError> {
    free_name(path, names).map_or(Ok(()), |aside| rename(disk, path, &aside))
}

/// Returns the first of `….log.damaged`, `….log.damaged.2` and so on that is not in `names`.
fn free_name(path: &Path, names: &[String]) -> Option<PathBuf> {
    let is_free = |aside: &PathBuf| {
        aside.file_name().is_some_and(|name| names.iter().all(|taken| name != taken.as_str()))
    };
    let later = (2u32..).map(|time| path.with_extension(format!("log.damaged.{time}")));
    std::iter::once(path.with_extension("log.damaged")).chain(later).find(is_free)
}

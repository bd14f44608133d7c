//! Repairs a log that lost durable entries, from peers and before raft starts.
//!
//! ```text
//!   open ─ damage ─▶ survey.rs    what may have been acknowledged and voted, from all that is intact
//!                       └─▶ plan.rs      persisted: until it is cleared, no open succeeds
//!   peers ─ entries ─▶ rebuild.rs        new segments beside the old ones, from the damaged one on
//!                       └─▶ install.rs   marked, renamed into place, opened once, and the need cleared
//! ```
//!
//! - The last entry that this node may have acknowledged is never underestimated. The node returns only with a log
//!   that is committed at least up to that entry, so that no majority loses its vote.
//! - If a vote may be lost, the node returns with a vote in a term at or above every member's: see
//!   [`RepairPlan::vote_is_known`].
//! - Damaged files are kept beside the log, with `.damaged` after their name.
//! - A log whose beginning lies in the archive keeps a purge floor there: `retired_floor.rs`.
//!
//! A torn tail is not damage: it is cut, and needs no repair.

mod install;
mod plan;
mod rebuild;
mod retired_floor;
mod set_aside;
mod survey;

pub use plan::{REPAIR_PLAN_FILE, RepairPlan};
pub use rebuild::Rebuild;

pub(super) use install::keep_damaged;
pub(super) use plan::refuse_if_needed;
pub(super) use set_aside::{salvage_set_aside, set_all_aside};

use super::disk::Disk;
use super::error::{Corruption, StorageError};
use super::log::{LogOptions, prepare};

/// The folder, within the log's own, in which segments are rebuilt.
const REBUILD_FOLDER: &str = "repair";

/// Determines what the log in `options` needs, after `damage` kept it from opening, and records it durably. Blocks on
/// the disk, as everything here.
pub fn note_damage(
    disk: &dyn Disk,
    options: &LogOptions,
    damage: &Corruption,
) -> Result<RepairPlan, StorageError> {
    let _lock = prepare(disk, &options.dir)?;
    let need = survey::survey(disk, &options.dir, &options.owner(), damage)?;
    need.persist(disk, &options.dir, &options.owner())?;
    Ok(need)
}

/// The recorded need. Segments that an earlier process rebuilt are put into place first; `None` if nothing is left to
/// do.
pub fn noted(disk: &dyn Disk, options: &LogOptions) -> Result<Option<RepairPlan>, StorageError> {
    let _lock = prepare(disk, &options.dir)?;
    let Some(need) = RepairPlan::read(disk, &options.dir, &options.owner())? else { return Ok(None) };
    install::install(disk, options, need)
}

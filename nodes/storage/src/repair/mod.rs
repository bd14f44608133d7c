//! Repairs a log that lost durable entries, using entries from peers, before Raft starts.
//!
//! ```text
//!   open ─ damage ─▶ survey.rs           infers possible acknowledgements and votes from the intact data
//!                       └─▶ plan.rs      persists the repair plan; every open fails until it is cleared
//!   peers ─ entries ─▶ rebuild.rs        writes new segments next to the old ones, from the damaged one on
//!                       └─▶ install.rs   marks them ready, renames them, opens the log once, and clears the plan
//! ```
//!
//! - The last entry that this node may have acknowledged is never underestimated. The node rejoins only with a log that
//!   is committed at least up to that entry, so that every majority that it was part of remains valid.
//! - If a vote may have been lost, the node rejoins with a vote in a term at or above every member's: see
//!   [`RepairPlan::vote_is_known`].
//! - Damaged files are kept next to the log, with the suffix `.damaged`.
//! - A log whose first segments are in the archive keeps a purge floor there: `retired_floor.rs`.
//!
//! A torn tail is not damage: it is truncated, and needs no repair.

mod install;
mod plan;
mod rebuild;
mod retired_floor;
mod set_aside;
mod survey;

pub use plan::{REPAIR_PLAN_FILE, RepairPlan};
pub use rebuild::Rebuild;

pub(crate) use install::keep_damaged;
pub(crate) use plan::refuse_if_needed;
pub(crate) use set_aside::{salvage_set_aside, set_all_aside};

use super::disk::Disk;
use super::error::{Corruption, StorageError};
use super::log::{LogOptions, prepare};

/// The folder, within the log's own, in which segments are rebuilt.
const REBUILD_FOLDER: &str = "repair";

/// Computes and durably records the repair plan for the log in `options`, after `damage` prevented it from opening.
/// Like all functions here, it blocks on disk I/O.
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

/// Returns the recorded repair plan, or `None` if nothing is left to do. First installs any segments that an earlier
/// process rebuilt.
pub fn noted(disk: &dyn Disk, options: &LogOptions) -> Result<Option<RepairPlan>, StorageError> {
    let _lock = prepare(disk, &options.dir)?;
    let Some(need) = RepairPlan::read(disk, &options.dir, &options.owner())? else { return Ok(None) };
    install::install(disk, options, need)
}

//! The file beside the segments that records that a log needs repair.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::remove_if_there;
use crate::json_file;
use crate::segment_file::Owner;
use events::ids::{ClusterId, LogIndex, NodeId};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The file's name within the log's directory.
pub const REPAIR_PLAN_FILE: &str = "needs-repair.json";

/// What must be repaired before this node may vote or acknowledge again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RepairPlan {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The file, offset and description of the damage, for display.
    pub file: String,
    pub offset: u64,
    pub what: String,
    /// This segment and all after it are rebuilt.
    pub from_segment: u64,
    /// The generation of the rebuilt segments, above all known ones.
    pub generation: u64,
    /// The log's bootstrap mark.
    pub birth: u64,
    /// The highest index that this node may ever have acknowledged, unless the tail is lost.
    pub acknowledged: Option<LogIndex>,
    /// The log's tail is completely lost, so this node does not know what it acknowledged. The other members together
    /// do: any entry committed with this node's acknowledgement is also in another member's log.
    pub tail_is_lost: bool,
    /// The highest vote that was found: term, node, whether that node was known to lead.
    pub vote: Option<(u64, NodeId, bool)>,
    /// True if no later vote can have been lost. Otherwise every other member must first report its term, since a
    /// candidate stores its term before it requests votes.
    pub vote_is_known: bool,
    /// The last rebuilt segment, if all are ready to be put into place.
    pub rebuilt_through: Option<u64>,
}

impl RepairPlan {
    /// Writes the file durably.
    pub(super) fn persist(&self, disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<(), StorageError> {
        json_file::persist_sealed(disk, &dir.join(REPAIR_PLAN_FILE), self, owner)
    }

    /// Reads the recorded repair plan, and rejects one for another node's log.
    pub(super) fn read(
        disk: &dyn Disk,
        dir: &Path,
        owner: &Owner,
    ) -> Result<Option<RepairPlan>, StorageError> {
        json_file::read_sealed(disk, &dir.join(REPAIR_PLAN_FILE), owner)
    }

    /// The same plan, extended to reach the last entry of every other member's log.
    #[must_use]
    pub fn reaching(self, last_of_all_others: Option<LogIndex>) -> RepairPlan {
        let acknowledged =
            if self.tail_is_lost { self.acknowledged.max(last_of_all_others) } else { self.acknowledged };
        RepairPlan { acknowledged, ..self }
    }

    /// The error that explains why the log in `dir` cannot be opened.
    pub(super) fn refusal(self, dir: &Path) -> StorageError {
        StorageError::NeedsRepair { path: dir.join(REPAIR_PLAN_FILE), file: self.file, offset: self.offset }
    }

    /// Removes the record, since the log is repaired.
    pub(super) fn clear(disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        remove_if_there(disk, &dir.join(REPAIR_PLAN_FILE))?;
        disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
    }
}

/// Refuses to open a log that needs repair.
pub(crate) fn refuse_if_needed(disk: &dyn Disk, dir: &Path, owner: &Owner) -> Result<(), StorageError> {
    RepairPlan::read(disk, dir, owner)?.map_or(Ok(()), |plan| Err(plan.refusal(dir)))
}

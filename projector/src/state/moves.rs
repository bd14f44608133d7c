//! Moves between regions that have not been evaluated yet.

use events::ids::{RegionName, Slot};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The maximum number of pending moves. When a whole region moves, individual moves do not matter.
pub(crate) const PENDING_MAX: usize = 4_096;

/// Devices that changed their region a short while ago.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Moves {
    pub pending: BTreeMap<Slot, Move>,
}

impl Moves {
    pub(crate) fn is_sound(&self) -> bool {
        self.pending.len() <= PENDING_MAX
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Move {
    pub from: RegionName,
    pub at: Timestamp,
    /// Minutes since the device was heard there.
    pub minutes: u32,
}

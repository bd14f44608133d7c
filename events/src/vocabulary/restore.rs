//! Events with which a restored cluster repeats security changes from after its recovery point.

use crate::ids::{DeviceId, Generation, LogIndex, StationId};
use rkyv::{Archive, Deserialize, Serialize};

/// The position of a change in the history that a restore dropped. A later restore drops a later generation, so
/// positions only ever increase.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
pub struct ChangeOrigin {
    pub generation: Generation,
    pub index: LogIndex,
    /// Its position among the changes of that entry.
    pub position: u32,
}

/// Begins a batch of repeated changes. The batch is a duplicate unless it continues where the last one ended.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ChangesRepeated {
    pub previous_change: Option<ChangeOrigin>,
    pub last_change: ChangeOrigin,
}

/// These devices were imported before their station was revoked, and a restore lost them. They can be imported again.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LostImportsAllowed {
    pub station: StationId,
    pub lost_devices: Vec<DeviceId>,
}

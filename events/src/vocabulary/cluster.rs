//! Events about the cluster itself.

use crate::ids::{ClusterId, Generation, NodeId, RegionName};
use crate::log::merkle::TreeHash;
use crate::time::{HOUR_MILLIS, Timestamp};
use rkyv::{Archive, Deserialize, Serialize};

/// The first event of every log.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ClusterCreated {
    pub cluster: ClusterId,
    pub generation: Generation,
    /// The heartbeat interval that devices are granted, in milliseconds.
    pub heartbeat_millis: u32,
}

/// Every member supports this feature level. The projector uses that level's behavior from this event on. Earlier
/// entries keep their meaning.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LevelRaised {
    pub level: u16,
}

/// Time passed without other events. Timers depend on the log's time.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Tick {}

/// The leader's clock is far ahead of log time, and the leader does not trust it yet. Either time may be the right one.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ClockJumpDoubted {
    /// The log time at which the doubt began.
    pub since: Timestamp,
    /// Zero ends the doubt, because the clock was corrected.
    pub by_millis: u64,
}

impl ClockJumpDoubted {
    /// Only a longer jump is logged.
    pub const MILLIS_MIN: u64 = HOUR_MILLIS;
}

/// A signed head of the log ([`crate::log::checkpoint`]). It covers the entries before `size`, which were committed
/// before it was signed. Every node compares `root` with its own.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CheckpointSigned {
    pub generation: Generation,
    /// Number of entries.
    pub size: u64,
    pub root: TreeHash,
    /// Key id ‖ signature, as in the signed note.
    pub signature: Vec<u8>,
}

/// A member's location and role.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
pub struct MemberPlace {
    pub name: String,
    pub region: RegionName,
    /// `host:port` under which its peers reach it.
    pub address: String,
    /// Whether the member counts toward the majority. A non-voting member still accepts and answers messages.
    pub votes: bool,
}

/// A node becomes a member. The leader changes raft's own membership accordingly.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct MemberAdded {
    pub node: NodeId,
    pub place: MemberPlace,
    pub by: String,
    pub reason: String,
}

/// A member is removed, and its id is never used again, since votes of the removed node must not count as those of a
/// new one.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct MemberRemoved {
    pub node: NodeId,
    pub by: String,
    pub reason: String,
}

/// An operator changed the heartbeat interval. Each terminal learns it from its next verdict.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatIntervalSet {
    pub heartbeat_millis: u32,
    pub by: String,
    pub reason: String,
}

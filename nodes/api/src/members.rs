//! Types for cluster members and membership changes.

use events::ids::{Generation, LogIndex, NodeId, RegionName};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    pub id: NodeId,
    pub name: String,
    pub region: String,
    pub address: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<MembershipStatus>,
    /// Always true for the responding node itself.
    pub reachable: bool,
    pub why: Option<String>,
    pub applied: Option<LogIndex>,
    pub ahead_millis: Option<i64>,
    pub round_trip_micros: Option<u64>,
    pub version: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = MemberStanding)]
pub enum MembershipStatus {
    /// Counts toward the quorum.
    Voter,
    /// Replicates the log and serves requests, but does not vote.
    Learner,
    /// Will become a voter once it has caught up.
    Joining,
    /// Will be removed once the others have a quorum without it.
    Leaving,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddMember {
    /// An id that no member has ever had.
    #[schema(minimum = 1)]
    pub id: NodeId,
    #[schema(min_length = 1, max_length = 200)]
    pub name: String,
    pub region: RegionName,
    /// The `host:port` at which its peers reach it.
    #[schema(max_length = 300)]
    pub address: String,
    /// Whether the member votes. A non-voting member still receives and answers messages.
    #[serde(default = "votes")]
    #[schema(default = true)]
    pub votes: bool,
    /// On whose behalf the change is made. Defaults to the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

fn votes() -> bool {
    true
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveMember {
    /// On whose behalf the change is made. Defaults to the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Declares that the nodes' data was restored from a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Restored)]
pub struct DeclareRestore {}

/// A request to make this cluster the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TakeOver {
    /// Take over even if another cluster is serving, which stops that cluster.
    #[serde(default)]
    pub force: bool,
    /// Also replace this generation, which the cluster may never have heard of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u32>)]
    pub replace: Option<Generation>,
}

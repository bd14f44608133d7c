//! The cluster's members, and changes of them.

use events::ids::{LogIndex, NodeId, RegionName};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberView {
    pub id: NodeId,
    pub name: String,
    pub region: String,
    pub address: String,
    /// None from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<MemberStanding>,
    /// This node itself is reachable.
    pub reachable: bool,
    pub why: Option<String>,
    pub applied: Option<LogIndex>,
    pub ahead_millis: Option<i64>,
    pub round_trip_micros: Option<u64>,
    pub version: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberStanding {
    /// Counts towards the majority.
    Voter,
    /// Has the log and serves, and does not vote.
    Learner,
    /// Will vote once it has the log.
    Joining,
    /// Will be removed once the others are a majority without it.
    Leaving,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddMember {
    /// One that no member ever had.
    #[schema(minimum = 1)]
    pub id: NodeId,
    #[schema(min_length = 1, max_length = 200)]
    pub name: String,
    pub region: RegionName,
    /// `host:port` under which its peers reach it.
    #[schema(max_length = 300)]
    pub address: String,
    /// One that does not vote takes messages in and answers them all the same.
    #[serde(default = "votes")]
    #[schema(default = true)]
    pub votes: bool,
    /// For whom, if not for the caller.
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
    /// For whom, if not for the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// The nodes' data was put back from a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Restored)]
pub struct DeclareRestore {}

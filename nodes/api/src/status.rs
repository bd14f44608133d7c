//! The status of a node.

use crate::*;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::time::Timestamp;
use projector::view::{BreakerView, Counts, RuleBreakerView};
use projector::{PartView, StateDigest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A node's view of itself and its cluster.
// The schema keeps some fields nullable, as the last release published them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub name: String,
    pub region: String,
    pub version: String,
    pub role: Role,
    pub leader: Option<NodeId>,
    pub term: u64,
    pub last_log: Option<LogIndex>,
    pub committed: Option<LogIndex>,
    pub applied: LogIndex,
    /// Log time.
    pub stamp: Timestamp,
    pub snapshot: Option<LogIndex>,
    /// The state digest at the latest comparison index.
    pub digest: Option<DigestAt>,
    /// State digests at the latest comparison indexes, in ascending order.
    pub digests: Vec<DigestAt>,
    pub automation: AutomationView,
    pub breaker: BreakerView,
    /// Lots and regions for which the circuit breaker stopped automation.
    #[serde(default)]
    pub stopped_parts: Vec<PartView>,
    /// Rules that their circuit breaker has stopped in the whole fleet.
    #[serde(default)]
    pub stopped_rules: Vec<RuleBreakerView>,
    /// Number of steps that the circuit breaker is holding; see `GET /v1/operations/held`.
    #[serde(default)]
    pub held_steps: u32,
    pub clock: ClockView,
    /// Active rules that harm legitimate customers, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harmful_rules: Vec<String>,
    /// The feature level that this node supports, and the level that is active.
    #[schema(value_type = Option<u16>)]
    pub level: u16,
    #[schema(value_type = Option<u16>)]
    pub level_in_force: u16,
    /// The heartbeat interval assigned to terminals.
    #[schema(value_type = Option<u32>)]
    pub heartbeat_ms: u32,
    pub members: Vec<MemberView>,
    /// A digest of this node's configured webhook receivers, which should be the same on every node. 0 if
    /// there are no receivers.
    #[schema(value_type = Option<u32>)]
    pub webhook_receivers: u32,
    /// Null if `[retention]` is not configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveView>,
    /// The last horizon for which this node has finished deleting since it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_through: Option<LogIndex>,
    /// The last entry that has not expired, and that this node has never received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_missing_entry: Option<LogIndex>,
    #[schema(value_type = Option<DistanceView>)]
    pub distance: DistanceView,
    #[schema(value_type = Option<NatsView>)]
    pub nats: NatsView,
    pub counts: Counts,
    #[schema(value_type = Option<RecentHeartbeats>)]
    pub recent_heartbeats: RecentHeartbeats,
    /// Previously seen licensed terminals that missed more than three heartbeats because they are off,
    /// disconnected or rejected.
    #[schema(value_type = Option<u64>)]
    pub silent: u64,
    /// Counts of silent and recently seen terminals, by the region in which they were last seen.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub terminals: BTreeMap<String, RegionTerminalsView>,
    /// Present for three days after a restore from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<projector::view::RestoreProgress>,
    /// Age of this node's last successful backup; null if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_age_seconds: Option<u64>,
    /// The cluster has terminals, but this node has no current backup outside its own disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup_missing: bool,
    /// Secrets encrypted with keys that are missing from this node's keyring. It rejects terminals that need them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking_keys: Vec<KeyUse>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<InstalledCertificates>,
    /// The keys that this node has loaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<LoadedKey>,
    /// The authorizers of the whole cluster. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authorizers: Vec<AuthorizerView>,
    /// Their requests in the last hour, oldest first. Omits minutes without a report, and those before this node started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent_requests: Vec<RequestMinute>,
    /// Counters since the process started, by name.
    pub counters: BTreeMap<String, u64>,
    /// Health issues that this node has detected.
    #[serde(rename = "troubles")]
    #[schema(value_type = Option<Vec<HealthIssueView>>)]
    pub health_issues: Vec<HealthIssueView>,
}

/// Heartbeats in the last minute or heartbeat interval, whichever is longer. The window is shorter after startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecentHeartbeats {
    pub count: u64,
    pub within_millis: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestAt {
    /// Digests of different feature levels, as during a rolling upgrade, cannot be compared.
    pub level: u16,
    pub index: LogIndex,
    #[serde(with = "digest_text")]
    #[schema(value_type = StateDigest)]
    pub digest: StateDigest,
}

/// Whether policies issue commands automatically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AutomationView {
    pub running: bool,
    pub why: Option<String>,
}

/// How this node's clock compares with a majority of the members' clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum ClockView {
    Unjudged,
    Agrees,
    Off { by_millis: i64 },
}

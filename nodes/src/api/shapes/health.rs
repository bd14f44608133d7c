//! Answers of the health checks.

use events::ids::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The process answers, and neither storage nor raft has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Live)]
pub struct Liveness {
    pub live: bool,
    pub why: Option<String>,
}

/// Whether this node is of use now: to operators (`/health/api`), to operators and terminals (`/health/ready`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Ready)]
pub struct Readiness {
    pub ready: bool,
    /// The reasons why it is not ready; empty if ready.
    pub why_not: Vec<NotReadyReason>,
    pub leader: Option<NodeId>,
    pub applied: LogIndex,
    /// Entries that a leader is known to have committed and this node has not applied.
    pub lag_entries: u64,
}

/// One reason why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = WhyNot)]
pub struct NotReadyReason {
    pub code: NotReadyCode,
    pub message: String,
    pub what_to_do: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[schema(as = WhyNotCode)]
pub enum NotReadyCode {
    /// The log is being opened, or repaired.
    Starting,
    /// It is about to stop, and answers what it took in.
    Draining,
    /// Storage or raft failed: the process is about to end.
    Stopped,
    /// No node leads, as far as this one knows.
    NoLeader,
    /// It leads, but no majority answers it or its clock is off; or the leader does not answer it.
    NoQuorum,
    /// The disk is nearly full, so it takes nothing in.
    NoRoom,
    /// It is too far behind the leader.
    Lagging,
    /// NATS cannot be reached, or must not be used.
    NoBus,
    /// It is not in the NATS queue group, so that nothing of what terminals send comes to it.
    NotJoined,
}

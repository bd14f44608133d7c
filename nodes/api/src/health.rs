//! Health check responses.

use super::HealthIssueView;
pub use crate::health_issues::NotReadyCode;
use events::ids::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether the process responds, and neither storage nor Raft has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Live)]
pub struct Liveness {
    pub live: bool,
    pub why: Option<String>,
}

/// Whether this node can serve operators (`/health/api`), or both operators and terminals (`/health/ready`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Ready)]
pub struct Readiness {
    pub ready: bool,
    /// The reasons why it is not ready; empty if ready.
    pub why_not: Vec<NotReadyReason>,
    pub leader: Option<NodeId>,
    pub applied: LogIndex,
    /// Entries that are known to be committed, but that this node has not applied.
    pub lag_entries: u64,
    /// The node's health issues, including those that do not affect readiness. Details and automation issues
    /// are omitted because this endpoint is unauthenticated; `GET /v1/status` has them all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "troubles")]
    pub health_issues: Vec<HealthIssueView>,
}

/// One reason why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = WhyNot)]
pub struct NotReadyReason {
    pub code: NotReadyCode,
    pub message: String,
    pub what_to_do: String,
}

//! Answers of the health checks.

use super::TroubleView;
pub use crate::troubles::NotReadyCode;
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
    /// The node's troubles, also those with which it is ready. Without details and without those of automation, since
    /// anybody may ask: `GET /v1/status` has all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<TroubleView>,
}

/// One reason why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = WhyNot)]
pub struct NotReadyReason {
    pub code: NotReadyCode,
    pub message: String,
    pub what_to_do: String,
}

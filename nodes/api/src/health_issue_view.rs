//! Health issues as the API reports them.

use crate::health_issues::{Finding, NotReadyCode, Seen, Severity};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A health issue, with its cause and the recommended next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TroubleView)]
pub struct HealthIssueView {
    /// Such as `NO_ROOM`. Newer versions add codes.
    pub code: String,
    pub severity: Severity,
    pub what: String,
    pub next_step: String,
    /// The section of the troubleshooting guide that covers it.
    pub guide: String,
    /// Set if the issue makes the node not ready. It is then only a warning as long as another node is serving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<NotReadyCode>,
    /// True if the issue is derived from the log, so every node reports it.
    #[serde(default)]
    pub of_cluster: bool,
}

impl From<Finding> for HealthIssueView {
    fn from(Finding { health_issue, what }: Finding) -> Self {
        HealthIssueView {
            code: health_issue.code.to_owned(),
            severity: health_issue.severity,
            what,
            next_step: health_issue.next_step.to_owned(),
            guide: health_issue.guide(),
            not_ready: health_issue.unready,
            of_cluster: health_issue.seen == Seen::ByAllNodes,
        }
    }
}

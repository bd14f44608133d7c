//! What is wrong now.

use crate::troubles::{Finding, NotReadyCode, Seen, Severity};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One trouble, with its cause and the next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TroubleView {
    /// Such as `NO_ROOM`. Newer versions add codes.
    pub code: String,
    pub severity: Severity,
    pub what: String,
    pub next_step: String,
    /// Its section in the guide.
    pub guide: String,
    /// The node is not ready because of it. Then it is only a warning while another node serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<NotReadyCode>,
    /// It is a fact of the log, which every node reports.
    #[serde(default)]
    pub of_cluster: bool,
}

impl From<Finding> for TroubleView {
    fn from(Finding { trouble, what }: Finding) -> Self {
        TroubleView {
            code: trouble.code.to_owned(),
            severity: trouble.severity,
            what,
            next_step: trouble.next_step.to_owned(),
            guide: trouble.guide(),
            not_ready: trouble.unready,
            of_cluster: trouble.seen == Seen::ByAllNodes,
        }
    }
}

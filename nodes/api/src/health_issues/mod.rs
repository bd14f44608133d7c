//! Defines all health issues ([`HealthIssue`]) in one catalog. Status, the console, health checks, logs, metrics and
//! alert rules all use it.
//!
//! ```text
//!   component ─ set ──▶ HealthBoard ───┐                       ┌─▶ /v1/status ─▶ status, top, console
//!                                      ├─▶ api::monitoring ────┼─▶ /health/…  ─▶ node health
//!   status, measures ──────────────────┘                       ├─▶ /metrics   ─▶ alert rules
//!                                                              └─▶ the log
//! ```
//!
//! Each entry has a section in `docs/troubles.md`. The alert rules are generated from the catalog; `docs/internals/contributing.md`
//! says how.

mod access;
mod authorizers;
mod define;
mod history;
mod list;
mod serving;

pub use access::TOKEN_EXPIRES;
pub use authorizers::{
    AUTHORIZER_SILENT, CLIENT_ADDRESSES_HIDDEN, NETWORK_DATABASE_UNUSABLE, USAGE_REPORTS_REFUSED,
};
pub use history::{EXPIRY_BLOCKED, EXPIRY_SCHEDULED, HISTORY_INCOMPLETE, HORIZON_DAMAGED};
pub use list::*;
pub use serving::*;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A kind of health issue.
#[derive(Debug)]
pub struct HealthIssue {
    pub code: &'static str,
    pub severity: Severity,
    /// If set, the issue makes a node not ready for this reason, and `severity` applies only while no node is serving.
    pub unready: Option<NotReadyCode>,
    /// `severity` applies even while other nodes are serving.
    pub is_data_loss: bool,
    pub seen: Seen,
    /// Health checks are unauthenticated, so they omit issues that would help an attacker.
    pub is_confidential: bool,
    pub alert: Option<Alert>,
    /// The alert's PromQL, if it is more than this health issue's own metric.
    pub expression: Option<&'static str>,
    /// The generic cause. A [`Finding`] has the specific one, with names and numbers.
    pub cause: &'static str,
    pub next_step: &'static str,
}

impl HealthIssue {
    #[must_use]
    pub fn because(&'static self, what: impl Into<String>) -> Finding {
        Finding { health_issue: self, what: what.into() }
    }

    /// An occurrence of this issue, without details.
    #[must_use]
    pub fn found(&'static self) -> Finding {
        self.because(self.cause)
    }

    /// Its section in the troubleshooting guide.
    #[must_use]
    pub fn guide(&self) -> String {
        format!("docs/troubles.md#{}", self.code.to_lowercase())
    }
}

impl PartialEq for HealthIssue {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code
    }
}

/// Every entry.
pub static ALL: std::sync::LazyLock<Vec<&HealthIssue>> = std::sync::LazyLock::new(|| {
    [list::ENTRIES, serving::ENTRIES, history::ENTRIES, access::ENTRIES, authorizers::ENTRIES].concat()
});

/// The position of a code in the catalog, which lists causes before their effects. Codes from a newer version come
/// last.
#[must_use]
pub fn position(code: &str) -> usize {
    ALL.iter().position(|health_issue| health_issue.code == code).unwrap_or(ALL.len())
}

/// An active occurrence of a health issue.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub health_issue: &'static HealthIssue,
    pub what: String,
}

/// The severity of a health issue, from lowest to highest.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    ToSchema,
    strum::IntoStaticStr
)]
#[serde(rename_all = "snake_case")]
#[schema(as = TroubleSeverity)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Severity {
    /// Terminals are still being served.
    Warning,
    /// Terminals are not being served, automation has stopped, or data integrity is in doubt.
    Failure,
    /// The cluster cannot commit writes, or cannot be reached.
    Outage,
}

impl Severity {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }
}

/// Who detects a health issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The affected node.
    ByNode,
    /// Every node, from the replicated state. The node with the newest state takes precedence.
    ByAllNodes,
    /// A client of the nodes: the CLI, the console or Prometheus.
    FromOutside,
}

/// A Prometheus alert rule.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    pub name: &'static str,
    /// Its label `severity`.
    pub label: &'static str,
    /// How long the health issue lasts before the alert fires.
    pub after: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[schema(as = WhyNotCode)]
pub enum NotReadyCode {
    /// The node is opening or repairing its log.
    Starting,
    /// The node is shutting down, and is finishing the requests that it accepted.
    Draining,
    /// Storage or Raft failed, and the process is about to exit.
    Stopped,
    /// The node knows of no leader.
    NoLeader,
    /// The node cannot commit: it has no quorum, its clock is skewed, its disk is hanging, or the leader is not responding.
    NoQuorum,
    /// The disk is nearly full, so the node accepts no writes.
    NoRoom,
    /// The node is too far behind the leader.
    Lagging,
    /// NATS is unreachable, or must not be used.
    NoBus,
    /// The node is not in the NATS queue group, so it receives no messages from terminals.
    NotJoined,
}

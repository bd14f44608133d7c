//! The one list of what can be wrong. Status, `top`, console, health checks, log, metrics and alert rules all read it.
//!
//! ```text
//!   any part ── set ──▶ TroubleBoard ──┐                       ┌─▶ /v1/status ─▶ status, top, console
//!                                      ├─▶ api::troubles ──────┼─▶ /health/…  ─▶ node health
//!   status, measures ──────────────────┘                       ├─▶ /metrics   ─▶ alert rules
//!                                                              └─▶ the log
//! ```
//!
//! Each entry has a section in `docs/troubles.md`. The alert rules are generated from the list; `docs/changing.md` says how.

mod board;
mod list;

pub use board::TroubleBoard;
pub use list::*;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One kind of thing that can be wrong.
#[derive(Debug)]
pub struct Trouble {
    pub code: &'static str,
    pub severity: Severity,
    /// A node that has it is not ready, for this reason. Then `severity` counts only while no node serves.
    pub unready: Option<NotReadyCode>,
    pub seen: Seen,
    /// Health checks need no token, so they leave out what would help an attacker.
    pub is_confidential: bool,
    pub alert: Option<Alert>,
    /// The alert's PromQL, if it is more than this health issue's own metric.
    pub expression: Option<&'static str>,
    /// The cause in general. A [`Finding`] has it with names and numbers.
    pub cause: &'static str,
    pub next_step: &'static str,
}

impl Trouble {
    #[must_use]
    pub fn because(&'static self, what: impl Into<String>) -> Finding {
        Finding { trouble: self, what: what.into() }
    }

    /// A finding without details.
    #[must_use]
    pub fn found(&'static self) -> Finding {
        self.because(self.cause)
    }

    /// Its section in the guide.
    #[must_use]
    pub fn guide(&self) -> String {
        format!("docs/troubles.md#{}", self.code.to_lowercase())
    }
}

impl PartialEq for Trouble {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code
    }
}

/// The place of a code in the list, which has causes before their effects. Codes of a newer version come last.
#[must_use]
pub fn position(code: &str) -> usize {
    ALL.iter().position(|trouble| trouble.code == code).unwrap_or(ALL.len())
}

/// A health issue that exists now.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub trouble: &'static Trouble,
    pub what: String,
}

/// The severity of a health issue, from lowest to highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = TroubleSeverity)]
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
        match self {
            Severity::Warning => "warning",
            Severity::Failure => "failure",
            Severity::Outage => "outage",
        }
    }
}

/// Who detects a health issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The node that has it.
    ByNode,
    /// Every node, in the state of the log. The node with the newest state is believed.
    ByAllNodes,
    /// Whoever asks the nodes: a command, the console, Prometheus.
    FromOutside,
}

/// A rule of Prometheus.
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

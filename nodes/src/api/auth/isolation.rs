//! Limits what a node serves once it no longer learns of revocations and erasures.
//!
//! | The node | Serves, besides health checks, status, metrics, and takeovers with a token from `node.toml` |
//! |---|---|
//! | is removed or fenced, or has another history | nothing |
//! | has had no leader for five minutes | authorizers, and the tokens in `node.toml` |
//!
//! Every refusal is a 503, so that the client tries another node.

use super::access::Caller;
use crate::api::ApiState;
use crate::api::http::freshness;
use crate::api::http::refusal::Refused;
use crate::fence::Closed;
use nodes_api::endpoint::Route;
use nodes_api::roles::Right;
use nodes_api::{RefusalCode, endpoints};

/// Elections and restarts take less time.
const LEADERLESS_MINUTES_MAX: u64 = 5;

/// Why a node's state cannot be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Isolation {
    #[error(transparent)]
    Fenced(Closed),
    #[error("this node was removed from the cluster")]
    Removed,
    #[error("this node is disconnected from the cluster, because its history differs")]
    OtherHistory,
    #[error(
        "this node has had no leader for more than {LEADERLESS_MINUTES_MAX} minutes, so it accepts only the tokens in node.toml"
    )]
    Leaderless,
}

impl Isolation {
    pub(super) fn of(state: &ApiState) -> Option<Self> {
        let deps = &state.deps;
        if let Some(closed @ Closed::Replaced { .. }) = deps.generations.fence.closed() {
            return Some(Isolation::Fenced(closed));
        }
        if freshness::has_other_history(state) {
            return Some(Isolation::OtherHistory);
        }
        // A member that is still leaving gets every entry.
        if freshness::is_in_touch(state) {
            return None;
        }
        if deps.roster.is_removed() {
            return Some(Isolation::Removed);
        }
        // A leader commits an entry every second, so log time measures the outage, also across a restart. If log time
        // is far ahead of the clock, the outage may have any length.
        let stamp = state.read(|projector| projector.stamp());
        let age_millis = deps.clock_guard.now().as_millis().abs_diff(stamp.as_millis());
        (age_millis > LEADERLESS_MINUTES_MAX * 60_000).then_some(Isolation::Leaderless)
    }

    pub(super) fn admits(self, caller: &Caller, route: &Route) -> bool {
        // The current cluster may have revoked any other credential.
        if route.path == endpoints::TAKE_OVER.route.path {
            return caller.is_configured_token;
        }
        is_for_recovery(route)
            || self == Isolation::Leaderless && (caller.is_configured_token || caller.may(Right::Authorize))
    }
}

/// Whether an operator needs this route while the node serves nothing else.
pub(in crate::api) fn is_for_recovery(route: &Route) -> bool {
    let always = [endpoints::STATUS.route, endpoints::METRICS.route, endpoints::TAKE_OVER.route];
    always.iter().any(|open| open.path == route.path)
}

impl From<Isolation> for Refused {
    fn from(isolation: Isolation) -> Self {
        let what_to_do = match isolation {
            Isolation::Fenced(_) => {
                "use the current cluster, or lift the fence with the operator token; see docs/reference/restore.md"
            }
            Isolation::Removed | Isolation::OtherHistory => "try another node",
            Isolation::Leaderless => "try another node, or examine the outage with the operator token",
        };
        Refused::new(RefusalCode::Unavailable, isolation.to_string(), what_to_do)
    }
}

//! Health checks for orchestrators and load balancers. They need no token, and reveal nothing about devices.
//!
//! | Path | Used for | Passes if |
//! |---|---|---|
//! | `/health/live` | restarting nodes | a restart would not help |
//! | `/health/api` | routing operators' requests | reads are fresh, and writes can commit |
//! | `/health/ready` | counting nodes that serve terminals | the same, and NATS delivers terminals' messages |

use super::health_issues::readiness;
use crate::api::ApiState;
use axum::Json;
use axum::http::StatusCode;
use nodes_api::health_issues::{Finding, position};
use nodes_api::{Liveness, NotReadyCode, NotReadyReason, Readiness};
use openraft::async_runtime::watch::WatchReceiver;

pub(in crate::api) async fn live(state: ApiState) -> (StatusCode, Json<Liveness>) {
    let stopped = state.deps.raft.metrics().borrow_watched().running_state.clone();
    match stopped {
        Ok(()) => (StatusCode::OK, Json(Liveness { live: true, why: None })),
        Err(error) => {
            (StatusCode::SERVICE_UNAVAILABLE, Json(Liveness { live: false, why: Some(error.to_string()) }))
        }
    }
}

pub(in crate::api) async fn api(state: ApiState) -> (StatusCode, Json<Readiness>) {
    answer(judge(&state, |code| !matches!(code, NotReadyCode::NoBus | NotReadyCode::NotJoined)))
}

pub(in crate::api) async fn ready(state: ApiState) -> (StatusCode, Json<Readiness>) {
    answer(judge(&state, |_| true))
}

fn answer(ready: Readiness) -> (StatusCode, Json<Readiness>) {
    let status = if ready.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(ready))
}

/// Computes readiness, considering only the reasons for which `counts` is true.
fn judge(state: &ApiState, counts: fn(NotReadyCode) -> bool) -> Readiness {
    let mut found = readiness::health_issues(state);
    found.retain(|finding| finding.health_issue.unready.is_some_and(counts));
    let mut others: Vec<_> =
        state.last_health_issues.lock().iter().map(|finding| finding.health_issue).collect();
    others.retain(|health_issue| health_issue.unready.is_none() && !health_issue.is_confidential);
    others.dedup();
    found.extend(others.into_iter().map(|health_issue| health_issue.found()));
    found.sort_by_key(|finding| position(finding.health_issue.code));
    let metrics = state.deps.raft.metrics().borrow_watched().clone();
    Readiness {
        leader: metrics.current_leader,
        applied: state.read(|projector| projector.applied()),
        lag_entries: readiness::lag_entries(state, &metrics),
        ..with_health_issues(found)
    }
}

/// The readiness of a node that has these health issues and no information about the log.
pub(in crate::api) fn with_health_issues(found: Vec<Finding>) -> Readiness {
    let reason = |Finding { health_issue, what }: &Finding| {
        let what_to_do = health_issue.next_step.to_owned();
        Some(NotReadyReason { code: health_issue.unready?, message: what.clone(), what_to_do })
    };
    let why_not: Vec<_> = found.iter().filter_map(reason).collect();
    let health_issues = found.into_iter().map(Into::into).collect();
    Readiness { ready: why_not.is_empty(), why_not, leader: None, applied: 0, lag_entries: 0, health_issues }
}

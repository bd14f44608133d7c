//! Health checks for orchestrators and load balancers. They need no token, and answers say nothing of devices.
//!
//! | path | asked by | says |
//! |---|---|---|
//! | `/health/live` | what restarts nodes | a restart would not help |
//! | `/health/api` | what routes operators | its reads are fresh, and its writes can commit |
//! | `/health/ready` | what counts nodes for terminals | that, and NATS brings it the terminals' messages |

use super::ApiState;
use super::shapes::{Liveness, NotReadyCode, NotReadyReason, Readiness};
use crate::bus::BusHealth;
use crate::raft::leadership::Leadership;
use crate::storage::disk_space::DiskSpace;
use axum::Json;
use axum::http::StatusCode;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::atomic::Ordering;

/// The process answers and raft runs. A node without a quorum is alive too, since a restart would not help.
#[utoipa::path(get, path = "/health/live", tag = "health", security(()),
    responses((status = 200, body = Liveness), (status = 503, body = Liveness)))]
pub(super) async fn live(state: ApiState) -> (StatusCode, Json<Liveness>) {
    let stopped = state.deps.raft.metrics().borrow_watched().running_state.clone();
    match stopped {
        Ok(()) => (StatusCode::OK, Json(Liveness { live: true, why: None })),
        Err(error) => {
            (StatusCode::SERVICE_UNAVAILABLE, Json(Liveness { live: false, why: Some(error.to_string()) }))
        }
    }
}

/// It leads with a majority, or follows a leader that answers and is not far behind it. It serves operators even
/// while NATS is down.
#[utoipa::path(get, path = "/health/api", tag = "health", security(()),
    responses((status = 200, body = Readiness), (status = 503, body = Readiness)))]
pub(super) async fn api(state: ApiState) -> (StatusCode, Json<Readiness>) {
    answer(judge_api(&state))
}

/// As `/health/api`, and NATS carries messages and brings this node its share of them.
#[utoipa::path(get, path = "/health/ready", tag = "health", security(()),
    responses((status = 200, body = Readiness), (status = 503, body = Readiness)))]
pub(super) async fn ready(state: ApiState) -> (StatusCode, Json<Readiness>) {
    answer(judge(&state))
}

fn answer(ready: Readiness) -> (StatusCode, Json<Readiness>) {
    let status = if ready.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(ready))
}

/// Whether this node can serve terminals.
pub(super) fn judge(state: &ApiState) -> Readiness {
    let mut judged = judge_api(state);
    judged.why_not.extend(bus_in_the_way(&state.deps.bus.borrow()));
    // A node that cannot commit leaves the group by itself, so the missing membership is reported only without
    // another cause.
    if judged.why_not.is_empty() && !*state.deps.joined.borrow() {
        judged.why_not.push(NotReadyReason {
            code: NotReadyCode::NotJoined,
            message: "it has not joined the NATS queue group".to_owned(),
            what_to_do: "wait a second; if it stays so, the node's log says why".to_owned(),
        });
    }
    Readiness { ready: judged.why_not.is_empty(), ..judged }
}

fn bus_in_the_way(health: &BusHealth) -> Option<NotReadyReason> {
    let (message, what_to_do) = match health {
        BusHealth::Connected => return None,
        BusHealth::Disconnected => {
            ("NATS cannot be reached".to_owned(), "see that a NATS server of `nats.urls` runs")
        }
        BusHealth::Refused(why) => (
            why.clone(),
            "correct what it names: this node's login in `nats`, its user's rights, or the server's version",
        ),
    };
    Some(NotReadyReason { code: NotReadyCode::NoBus, message, what_to_do: what_to_do.to_owned() })
}

fn judge_api(state: &ApiState) -> Readiness {
    let deps = &state.deps;
    let metrics = deps.raft.metrics().borrow_watched().clone();
    let applied = deps.projector.read(|fold| fold.applied());
    let leadership = Leadership::of(&metrics);
    let lag_entries = known_committed(state, &metrics).saturating_sub(applied);
    let mut why_not = Vec::new();
    let mut say = |code, message: String, what_to_do: &str| {
        why_not.push(NotReadyReason { code, message, what_to_do: what_to_do.to_owned() });
    };
    if state.draining.load(Ordering::Relaxed) {
        say(NotReadyCode::Draining, "the node is about to stop".to_owned(), "ask another node");
    }
    if let Err(error) = &metrics.running_state {
        say(NotReadyCode::Stopped, error.to_string(), "read the node's log, and start it again");
    } else if !deps.disk_space.borrow().is_enough() {
        let DiskSpace { free_bytes, reserve_bytes } = *deps.disk_space.borrow();
        let message = format!("{free_bytes} bytes are left on the disk, less than {reserve_bytes}");
        say(NotReadyCode::NoRoom, message, "make room; it goes on by itself");
    } else {
        match leadership {
            Leadership::Nobody => {
                let message = "no node leads, as far as this one knows".to_owned();
                say(
                    NotReadyCode::NoLeader,
                    message,
                    "see that a majority of the members runs and reaches each other",
                );
            }
            Leadership::Here { .. } | Leadership::HereSoon | Leadership::Elsewhere(_)
                if !*deps.serving.borrow() =>
            {
                let message = match metrics.current_leader {
                    Some(leader) if leader == deps.config.node => {
                        "it leads, but no majority answers, or its clock is off those of the others"
                            .to_owned()
                    }
                    leader => format!("the leader (node {}) does not answer", leader.unwrap_or_default()),
                };
                say(
                    NotReadyCode::NoQuorum,
                    message,
                    "see that the members reach each other, and their clocks",
                );
            }
            Leadership::Here { .. } | Leadership::HereSoon | Leadership::Elsewhere(_) => {}
        }
    }
    let bound = deps.config.api.limits.ready_lag_entries;
    if lag_entries > bound {
        let message = format!("{lag_entries} entries behind, more than {bound}");
        say(NotReadyCode::Lagging, message, "wait: it catches up by itself");
    }
    Readiness { ready: why_not.is_empty(), why_not, leader: metrics.current_leader, applied, lag_entries }
}

/// The highest index that this node knows to be committed: from its leader, or from what another node applied.
fn known_committed(state: &ApiState, metrics: &openraft::RaftMetrics<crate::raft_types::TypeConfig>) -> u64 {
    let told = metrics.cluster_committed.map_or(0, |log_id| log_id.index);
    let reports = state.deps.reports.borrow();
    let peers = reports.values().filter_map(|report| report.status.as_ref()).map(|status| status.applied);
    peers.max().unwrap_or(0).max(told)
}

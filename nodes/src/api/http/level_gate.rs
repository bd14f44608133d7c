//! Holds requests until the leader has raised the feature level of an old or a new log, so that handlers check no level up
//! to `OLDEST_SERVED`.

use super::refusal::Refused;
use crate::api::ApiState;
use crate::leader::levels::is_served;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nodes_api::RefusalCode;
use nodes_api::health_issues::UPGRADE_INCOMPLETE;
use tokio::time::{Instant, timeout_at};

/// Middleware that waits for the level as long as a write waits for an election.
pub(in crate::api) async fn hold(state: ApiState, request: Request, next: Next) -> Response {
    let deps = &state.deps;
    // A simulation also writes the logs of earlier releases.
    if deps.proposer.is_simulated() || state.read(is_served) {
        return next.run(request).await;
    }
    let deadline = Instant::now() + deps.proposer.timeout();
    let mut applied = deps.projector.applied();
    while !state.read(is_served) {
        if !matches!(timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
            return refusal(&state).into_response();
        }
    }
    next.run(request).await
}

fn refusal(state: &ApiState) -> Refused {
    match state.read(|projector| state.deps.levels.incomplete_upgrade(projector)) {
        Some(why) => Refused::new(RefusalCode::Unavailable, why, UPGRADE_INCOMPLETE.next_step),
        None => Refused::new(
            RefusalCode::Unavailable,
            "this node is waiting for a leader to raise the feature level",
            "try again, or run `muster status`",
        ),
    }
}

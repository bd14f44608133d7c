//! Marks responses that may be stale. A node that is partitioned from its peers serves reads for a while
//! (`auth::isolation`), since stale state is better than none, but its clients need to know.
//!
//! ```text
//!   Muster-Read: current ─▶ find the last log index of a majority ─▶ applied that far ─▶ current
//!   other requests       ─▶ in contact with a leader at the last check? ───────────────▶ current
//!                                                 otherwise ─▶ Muster-State-Age: 42
//! ```

use super::refusal::Refused;
use crate::api::{ApiState, CATCH_UP_WITHIN};
use crate::peers::{PeerReply, PeerRequest};
use crate::raft::leadership::Leadership;
use crate::raft::older_disk::DiskState;
use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use events::ids::{LogIndex, NodeId};
use events::time::Timestamp;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use nodes_api::{READ_HEADER, RefusalCode, STATE_AGE_HEADER};
use openraft::async_runtime::watch::WatchReceiver;
use std::time::Duration;
use tokio::time::timeout;

/// A stream ends once its node has been out of contact for this long. An election takes less time.
const STREAM_ENDS_AFTER: Duration = Duration::from_secs(3);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Middleware that adds the age of the state to responses that may be stale.
pub(in crate::api) async fn mark_old_answers(state: ApiState, request: Request, next: Next) -> Response {
    let is_current = match request.headers().get(READ_HEADER) {
        Some(wanted) if wanted == "current" => {
            matches!(timeout(CATCH_UP_WITHIN, catch_up(&state)).await, Ok(true))
        }
        Some(_) | None => is_in_touch(&state),
    };
    let age = (!is_current || state.deps.generations.fence.closed().is_some()).then(|| age_seconds(&state));
    let mut response = next.run(request).await;
    if let Some(seconds) = age {
        response.headers_mut().insert(STATE_AGE_HEADER, HeaderValue::from(seconds));
    }
    response
}

/// Requires up-to-date state, for a write that is computed from it. Another node may have just acknowledged a change.
pub(in crate::api) async fn require_current(state: &ApiState) -> Result<(), Refused> {
    if matches!(timeout(CATCH_UP_WITHIN, catch_up(state)).await, Ok(true)) {
        return Ok(());
    }
    Err(outdated())
}

/// Like [`require_current`], but waits for an election, as a proposal does.
///
/// A leader with a quorum asks nobody, although it may have been deposed without noticing. The state is therefore
/// current only for an entry that is proposed under the returned leadership.
pub(in crate::api) async fn await_current(state: &ApiState) -> Result<Leadership, Refused> {
    let current = async {
        loop {
            let leadership = Leadership::now(&state.deps.raft);
            let leads = is_in_touch(state) && matches!(leadership, Leadership::Here { .. });
            if leads || catch_up(state).await {
                return Ok(leadership);
            }
            if has_other_history(state) {
                return Err(outdated());
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    };
    timeout(state.deps.proposer.timeout(), current).await.unwrap_or_else(|_| Err(outdated()))
}

fn outdated() -> Refused {
    Refused::new(
        RefusalCode::Unavailable,
        "this node is disconnected from the cluster or lagging",
        "nothing was changed; try again, or try another node",
    )
}

/// Such a node's log indexes say nothing about the cluster's entries.
pub(in crate::api) fn has_other_history(state: &ApiState) -> bool {
    matches!(*state.deps.disk_guard.state().borrow(), DiskState::LeftOut { .. })
}

/// An idle stream implies that nothing is changing. A node that is out of contact cannot know that, so it serves no
/// streams.
pub(in crate::api) async fn end_streams(state: ApiState, request: Request, next: Next) -> Response {
    if !is_in_touch_within(&state, CATCH_UP_WITHIN).await {
        let why = format!(
            "this node is disconnected from the cluster or lagging: its state is {} s old",
            age_seconds(&state)
        );
        return Refused::new(RefusalCode::Unavailable, why, "try another node").into_response();
    }
    let out_of_touch = async move {
        let mut serving = state.deps.serving.clone();
        while serving.changed().await.is_ok() && is_in_touch_within(&state, STREAM_ENDS_AFTER).await {}
    };
    let response = next.run(request).await;
    if !response.status().is_success() {
        return response;
    }
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(out_of_touch)))
}

/// The start time for relative durations such as "for an hour". This is log time, unless this node's log has stalled.
pub(in crate::api) fn now(state: &ApiState) -> Timestamp {
    let (stamp, clock) = (state.read(|projector| projector.stamp()), &state.deps.clock_guard);
    if is_in_touch(state) || clock.verdict().is_off() { stamp } else { stamp.max(clock.now()) }
}

/// Explains the refusal of a time that has passed. It names log time, which can be ahead of the caller's clock.
pub(in crate::api) fn expected_future(state: &ApiState) -> String {
    format!("expected a time in the future (log time is {})", now(state))
}

fn age_seconds(state: &ApiState) -> u64 {
    state.deps.clock_guard.now().millis_since(state.read(|projector| projector.stamp())) / 1_000
}

/// Whether this node is the leader with a quorum, or keeps up with a leader. A node without peers needs neither.
pub(in crate::api) fn is_in_touch(state: &ApiState) -> bool {
    let is_serving = *state.deps.serving.borrow();
    is_serving || (state.deps.roster.peers().is_empty() && state.deps.generations.fence.closed().is_none())
}

async fn is_in_touch_within(state: &ApiState, time: Duration) -> bool {
    let mut serving = state.deps.serving.clone();
    is_in_touch(state)
        || timeout(time, serving.wait_for(|serving| *serving)).await.is_ok_and(|seen| seen.is_ok())
}

/// Waits until this node applied every entry that was committed before the call. False without a majority.
async fn catch_up(state: &ApiState) -> bool {
    // A simulation applies each entry at once, and Raft's indexes do not refer to its log.
    if state.deps.proposer.is_simulated() {
        return true;
    }
    if has_other_history(state) {
        return false;
    }
    let Some(end) = end_of_majority(state).await else { return false };
    let mut applied = state.deps.projector.applied();
    applied.wait_for(|applied| *applied >= end).await.is_ok()
}

/// Returns the highest last log index among a majority. Any majority has every committed entry, whichever node leads.
async fn end_of_majority(state: &ApiState) -> Option<LogIndex> {
    let deps = &state.deps;
    let voters = deps.roster.voters();
    let needed = voters.len() / 2 + 1 - usize::from(voters.contains(&deps.config.node));
    let mut peers = deps.roster.peers();
    peers.retain(|peer| voters.contains(&peer.node));
    // A node that knows that it is partitioned fails fast.
    let reports = deps.reports.borrow().clone();
    let is_lost = |node: &NodeId| reports.get(node).is_some_and(|report| !report.reachable);
    if peers.iter().filter(|peer| !is_lost(&peer.node)).count() < needed {
        return None;
    }
    let mut asked = FuturesUnordered::new();
    for peer in &peers {
        asked.push(deps.transport.call(peer, PeerRequest::LogStatus, CATCH_UP_WITHIN));
    }
    let own = deps.raft.metrics().borrow_watched().last_log_index;
    let (mut end, mut heard) = (own, 0);
    while heard < needed {
        if let Ok(PeerReply::LogStatus(standing)) = asked.next().await? {
            (end, heard) = (end.max(standing.last), heard + 1);
        }
    }
    end
}

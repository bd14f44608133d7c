//! Cluster administration endpoints: leadership, snapshots and keys.

use crate::api::ApiState;
use crate::api::auth::access::authorize_write;
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::monitoring::census::key_uses;
use crate::leader::transfer;
use crate::peers::{PeerError, PeerReply, PeerRequest};
use crate::raft::leadership::Leadership;
use axum::Json;
use events::ids::NodeId;
use events::keyring::rotation::KeyList;
use nodes_api::{KeyUse, LeaderTransfer, RefusalCode, SnapshotAnswer, TransferLeader};
use nodes_storage::backup::Destinations;
use std::time::Duration;

const HAND_OVER_WITHIN: Duration = Duration::from_secs(3);
/// One week. To keep the leader in place for longer, set `raft.leader_regions`.
const HOLD_SECONDS_MAX: u32 = 604_800;

pub(in crate::api) async fn transfer_leader(
    state: ApiState,
    Write { body: request, .. }: Write<TransferLeader>,
) -> ApiResult<LeaderTransfer> {
    if request.hold_seconds.is_some_and(|seconds| seconds > HOLD_SECONDS_MAX) {
        return Err(Refused::malformed(format!("`hold_seconds`: expected at most {HOLD_SECONDS_MAX}")));
    }
    let members = state.deps.roster.members();
    if let Some(to) = request.to
        && !members.iter().any(|member| member.id == to)
    {
        return Err(Refused::not_found(format!("node {to}")));
    }
    authorize_write(&state).await?;
    let own = state.deps.config.node;
    let asked = match Leadership::now(&state.deps.raft) {
        Leadership::Here { .. } | Leadership::HereSoon if request.to == Some(own) => Some(moves(own, own)),
        Leadership::Elsewhere(leader) if request.to == Some(leader.node) => {
            Some(moves(leader.node, leader.node))
        }
        Leadership::Here { .. } | Leadership::HereSoon => {
            let reports = state.deps.reports.borrow().clone();
            let to = transfer::hand_over_to(&state.deps.raft, &reports, request.to).await;
            to.map(|to| moves(own, to))
        }
        Leadership::Elsewhere(leader) => {
            let ask = PeerRequest::HandOver { to: request.to };
            match state.deps.transport.call(&leader, ask, HAND_OVER_WITHIN).await {
                Ok(PeerReply::HandOver { to }) => to.map(|to| moves(leader.node, to)),
                Ok(_) => None,
                Err(error @ PeerError::Refused { .. }) => return Err(unavailable(error.to_string())),
                Err(error) => return Err(perhaps_asked(error.to_string())),
            }
        }
        Leadership::Nobody => return Err(unavailable("the cluster has no leader".to_owned())),
    };
    let Some(mut asked) = asked else {
        let subject =
            request.to.map_or_else(|| "no other node can".to_owned(), |to| format!("node {to} cannot"));
        return Err(unavailable(format!(
            "{subject} take over: the new leader must be a voter that is reachable, has an up-to-date log, and has no \
             clock skew"
        )));
    };
    // The transfer has already begun, so returning an error would make clients request another one.
    if let Some(seconds) = request.hold_seconds
        && let Err(why) = hold(&state, asked.to, Duration::from_secs(seconds.into())).await
    {
        asked.warning = Some(format!(
            "node {} did not receive the hold time, and may transfer leadership to the preferred region: {why}",
            asked.to
        ));
    }
    Ok(Json(asked))
}

/// Asks the new leader to keep leadership for a time, instead of transferring it to the preferred region.
async fn hold(state: &ApiState, leader: NodeId, within: Duration) -> Result<(), String> {
    if leader == state.deps.config.node {
        state.deps.held.hold(within);
        return Ok(());
    }
    let peer = state.deps.roster.peers().into_iter().find(|peer| peer.node == leader);
    let peer = peer.ok_or("it is no longer a member")?;
    let millis = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
    let ask = PeerRequest::HoldLeadership { millis };
    match state.deps.transport.call(&peer, ask, HAND_OVER_WITHIN).await {
        Ok(PeerReply::Held) => Ok(()),
        Ok(_) => Err("it refused".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

pub(in crate::api) async fn snapshot(state: ApiState) -> ApiResult<SnapshotAnswer> {
    let triggered = state.deps.raft.trigger().snapshot().await;
    triggered.map_err(|stopped| unavailable(stopped.to_string()))?;
    Ok(Json(SnapshotAnswer { node: state.deps.config.node }))
}

pub(in crate::api) async fn keys(state: ApiState) -> ApiResult<Vec<KeyUse>> {
    // Count on a copy of the state, to avoid blocking the projector.
    let (frozen, rewrapped_at) =
        state.read(|projector| (projector.freeze(), projector.key_rotation().rewrapped_at));
    let count = move || {
        let mut uses = key_uses(&frozen.wrapped_under());
        let (keyring, purpose) = (state.deps.keyring.current(), KeyList::Device.as_str());
        let active = keyring.progress(KeyList::Device).active;
        for key in keyring.key_numbers(KeyList::Device).0.into_iter().filter(|key| *key < active) {
            let backup =
                Destinations::needing_device_key(&state.deps.config.data_directory, key, rewrapped_at);
            match uses.iter_mut().find(|it| it.purpose == purpose && it.key == key) {
                Some(listed) => listed.backup = backup,
                None if backup.is_some() => {
                    uses.push(KeyUse {
                        purpose: purpose.to_owned(),
                        key,
                        secrets: 0,
                        terminals: None,
                        backup,
                    });
                }
                None => {}
            }
        }
        uses
    };
    tokio::task::spawn_blocking(count).await.map(Json).map_err(|error| unavailable(error.to_string()))
}

fn moves(from: NodeId, to: NodeId) -> LeaderTransfer {
    LeaderTransfer { from, to, warning: None }
}

/// The error for a lost response: the leader may still have transferred leadership.
fn perhaps_asked(why: String) -> Refused {
    let what_to_do =
        "check the status to see which node is the leader; to retry, name the new leader in `to`";
    Refused::new(RefusalCode::Unknown, why, what_to_do)
}

fn unavailable(why: String) -> Refused {
    Refused::new(RefusalCode::Unavailable, why, "check the status, and try again")
}

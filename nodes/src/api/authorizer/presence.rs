//! Receives the status of authorizers, and shares it with the other members.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::refusal::Refused;
use crate::peers::PeerRequest;
use axum::http::StatusCode;
use events::keyring::rotation::KeyList;
use nodes_api::authorizer_status::{AuthorizerStatus, STATUS_INTERVAL};
use nodes_api::health_issues::TERMINALS_PIN_NEWER_KEYS;
use platform::ticks;
use std::time::Duration;

const SHARE_EVERY: Duration = Duration::from_secs(1);
const SHARE_WITHIN: Duration = Duration::from_secs(2);

pub(in crate::api) async fn report(
    state: ApiState,
    Write { body: status, caller, .. }: Write<AuthorizerStatus>,
) -> Result<StatusCode, Refused> {
    status.validate().map_err(Refused::malformed)?;
    let logged = state.read(|projector| projector.key_rotation().key_sets.newest);
    if status.key_set > Some(logged.max(state.deps.keyring.current().progress(KeyList::Cluster).newest)) {
        let finding = TERMINALS_PIN_NEWER_KEYS.because("an authorizer knows a newer key set than this node, so the node's keyring is outdated and may be stolen");
        state.deps.measures.health_issues.raise_for(finding, 5 * STATUS_INTERVAL);
    }
    state.deps.measures.authorizers.record_status(&caller.name, status);
    Ok(StatusCode::NO_CONTENT)
}

/// Sends this node's table to its peers until the node stops. An authorizer may reach only some of the nodes, and a
/// node that restarted cannot hear from a silent one.
pub(in crate::api) async fn share(state: ApiState) {
    let deps = &state.deps;
    while state.stopping.run_until_cancelled(ticks::next(SHARE_EVERY)).await.is_some() {
        let Some(table) = deps.measures.authorizers.export() else { continue };
        let (mut peers, reports) = (deps.roster.peers(), deps.reports.borrow().clone());
        peers.retain(|peer| reports.get(&peer.node).is_some_and(|report| report.reachable));
        let calls = (peers.iter())
            .map(|peer| deps.transport.call(peer, PeerRequest::Authorizers(table.clone()), SHARE_WITHIN));
        state.stopping.run_until_cancelled(futures::future::join_all(calls)).await;
    }
}

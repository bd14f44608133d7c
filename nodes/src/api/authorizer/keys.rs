//! Endpoints that return and rotate the authorizers' keys.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit};
use axum::Json;
use events::vocabulary::AuthorizerKeysRotated;
use nodes_api::{AuthorizerKeys, Done, RefusalCode, RotateAuthorizerKeys, authorizer_keys};

pub(in crate::api) async fn show(state: ApiState) -> ApiResult<AuthorizerKeys> {
    // A lagging node could return a revoked key, or return keys to a revoked login.
    freshness::require_current(&state).await?;
    let (numbers, rotation) =
        state.read(|projector| (projector.authorizer_keys().clone(), projector.key_rotation().clone()));
    authorizer_keys(&state.deps.keyring.current(), &numbers, &rotation).map(Json).ok_or_else(|| {
        let (sets, tickets) = (rotation.key_sets, rotation.ticket_keys);
        let why = format!(
            "the cluster uses key sets {} to {} and ticket keys {} to {}, but this node's keyring lacks one",
            sets.oldest, sets.newest, tickets.oldest, tickets.newest
        );
        Refused::new(
            RefusalCode::Unavailable,
            why,
            "try another node, and give every node the current keyring",
        )
    })
}

pub(in crate::api) async fn rotate(
    state: ApiState,
    Write { body, caller, key, .. }: Write<RotateAuthorizerKeys>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, AuthorizerKeysRotated { revoke_previous: body.revoke_previous, by, reason }.into())
        .await
}

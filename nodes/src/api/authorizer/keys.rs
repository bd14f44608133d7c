//! Endpoints that return and rotate the authorizers' keys.

use super::require_level;
use crate::api::ApiState;
use crate::api::extract::Write;
use crate::api::refusal::{ApiResult, Refused};
use crate::api::shapes::{AuthorizerKey, AuthorizerKeys, Base64, Done, RefusalCode, RotateAuthorizerKeys};
use crate::api::write::{author_and_reason, commit};
use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use axum::Json;
use events::keyring::{AuthorizerSecret, Keyring};
use events::vocabulary::AuthorizerKeysRotated;
use projector::AuthorizerKeyNumbers;

/// Returns the keys that authorizers use to sign and verify access tokens.
#[utoipa::path(get, path = "/v1/authorizer/keys", tag = "authorizer", operation_id = "authorizer_keys",
    responses((status = 200, body = AuthorizerKeys)))]
pub(in crate::api) async fn show(state: ApiState) -> ApiResult<AuthorizerKeys> {
    require_level(&state)?;
    // A lagging node could return a revoked key, or return keys to a revoked login.
    crate::api::freshness::require_current(&state).await?;
    let numbers = state.read(|fold| fold.authorizer_keys().clone());
    let failed = || Refused::new(RefusalCode::Unavailable, "key derivation failed", "try another node");
    authorizer_keys(&state.deps.keyring, &numbers).map(Json).ok_or_else(failed)
}

/// Rotates the authorizers' signing key. The next key is already in the JWKS, so no request fails.
#[utoipa::path(post, path = "/v1/authorizer/keys/rotate", tag = "authorizer", operation_id = "rotate_authorizer_keys",
    request_body = RotateAuthorizerKeys, responses((status = 200, body = Done)))]
pub(in crate::api) async fn rotate(
    state: ApiState,
    Write { body, caller, key, .. }: Write<RotateAuthorizerKeys>,
) -> ApiResult<Done> {
    require_level(&state)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, AuthorizerKeysRotated { revoke_previous: body.revoke_previous, by, reason }.into())
        .await
}

/// Derives the keys with these numbers. Only the current one comes with its private half.
#[must_use]
pub fn authorizer_keys(keyring: &Keyring, numbers: &AuthorizerKeyNumbers) -> Option<AuthorizerKeys> {
    let signing = |number| keyring.authorizer_secret(AuthorizerSecret::Signing, number);
    let key = |(number, until)| {
        let private = PrivateKey::from_private_key(&ECDH_P256, &signing(number)[..]).ok()?;
        let public_key = Base64(private.compute_public_key().ok()?.as_ref().to_vec());
        let mac_key = Base64(keyring.authorizer_secret(AuthorizerSecret::Mac, number).to_vec());
        Some(AuthorizerKey { public_key, mac_key, until })
    };
    let previous = numbers.previous.iter().rev().map(|(number, until)| (*number, Some(*until)));
    let all = [(numbers.current, None), (numbers.next, None)].into_iter().chain(previous);
    Some(AuthorizerKeys {
        cluster: keyring.cluster,
        version: numbers.rotated,
        license_key: Base64(keyring.license_key.public().as_bytes().to_vec()),
        signing_key: Base64(signing(numbers.current).to_vec()),
        keys: all.map(key).collect::<Option<_>>()?,
    })
}

//! Endpoints with which the factory registers lots and the stations that may provision them. This module verifies
//! signatures; the projector performs the checks that depend on state.

use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{commit, trusted_key, words};
use axum::Json;
use events::identity::certificate::{CertifiedStation, StationCertificate};
use events::identity::key::PublicKey;
use events::identity::lot::{LotDeclaration, TamperKey};
use events::ids::{Epoch, StationId};
use events::keyring::Purpose;
use events::vocabulary::{LotCreated, StationCertified, StationRevoked};
use nodes_api::{Base64, CertifyStation, CreateLot, Done, Reason, StationAnswer};
use platform::entropy::EntropyRng;

pub(in crate::api) async fn create_lot(
    state: ApiState,
    Write { body: create, key, .. }: Write<CreateLot>,
) -> ApiResult<Done> {
    let factory = factory_key(&state, &create.factory_key)?;
    let malformed = |field: &str, e: &dyn std::fmt::Display| Refused::malformed(format!("`{field}`: {e}"));
    let declaration =
        LotDeclaration::parse(&create.declaration.0).map_err(|e| malformed("declaration", &e))?;
    declaration.verify(&factory).map_err(|e| malformed("declaration", &e))?;
    let tamper_key = TamperKey::try_from(&create.tamper_key.0[..])
        .map_err(|_| malformed("tamper_key", &"expected 32 bytes as base64"))?;
    if !declaration.names_tamper_key(&tamper_key) {
        return Err(malformed("tamper_key", &"it does not match the key that the factory declared"));
    }
    commit(&state, key, lot_created(&state, &declaration, &tamper_key).into()).await
}

pub(in crate::api) async fn certify_station(
    state: ApiState,
    Write { body: certify, key, .. }: Write<CertifyStation>,
) -> ApiResult<StationAnswer> {
    let factory = factory_key(&state, &certify.factory_key)?;
    let malformed = |e: &dyn std::fmt::Display| Refused::malformed(format!("`certificate`: {e}"));
    let certificate = StationCertificate::parse(&certify.certificate.0).map_err(|e| malformed(&e))?;
    let station = certificate.verify(&factory).map_err(|e| malformed(&e))?;
    let Json(Done { index, duplicate, .. }) = commit(&state, key, station_certified(&station).into()).await?;
    Ok(Json(StationAnswer { station: station.station(), lot: station.lot(), index, duplicate }))
}

pub(in crate::api) async fn revoke_station(
    state: ApiState,
    Id(station): Id<StationId>,
    Write { body: Reason { reason }, key, .. }: Write<Reason>,
) -> ApiResult<Done> {
    commit(&state, key, StationRevoked { station, reason: words("reason", reason)? }.into()).await
}

/// The factory key that a request names, if this node trusts it.
pub(in crate::api) fn factory_key(state: &ApiState, given: &Base64) -> Result<PublicKey, Refused> {
    let why = "the factory key is not listed in this node's configuration";
    let what_to_do = "check which factory signed it; add its key to `factory_keys` if it is yours";
    trusted_key("factory_key", given, &state.deps.config.factory_keys, why, what_to_do)
}

/// Builds the event for a lot that the factory declared. The tamper key is wrapped again on each call.
pub(in crate::api) fn lot_created(
    state: &ApiState,
    declared: &LotDeclaration,
    tamper_key: &TamperKey,
) -> LotCreated {
    let rng = &mut EntropyRng(state.deps.entropy.as_ref());
    let (lot, policy) = (declared.lot(), declared.policy());
    let keyring = &state.deps.keyring.current();
    LotCreated {
        lot,
        sku: declared.sku().to_owned(),
        required: policy.required().to_vec(),
        optional: policy.optional().to_vec(),
        threshold: policy.threshold(),
        tamper_key: keyring.wrap(rng, Purpose::TamperKey, lot.as_bytes(), Epoch::NONE, tamper_key.as_bytes()),
    }
}

/// The event of a station that the factory certified.
pub(in crate::api) fn station_certified(station: &CertifiedStation) -> StationCertified {
    StationCertified {
        station: station.station(),
        lot: station.lot(),
        public_key: station.public_key().as_bytes().to_vec(),
        quota: station.quota(),
        until: station.until(),
        certificate: station.certificate().encode().to_vec(),
    }
}

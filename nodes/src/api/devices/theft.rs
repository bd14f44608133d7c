//! Endpoints that mark a device as stolen. Support can set the mark, but only an operator can remove it.

use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::licenses;
use crate::api::writes::write::{author_and_reason, commit, done, propose};
use axum::Json;
use events::ids::{DeviceId, LicenseId};
use events::vocabulary::{DeviceMarkedStolen, LicenseAssigned, StolenMarkLifted};
use nodes_api::roles::Right;
use nodes_api::{Done, MarkStolen, StolenDone, SwitchLicense};
use projector::Projector;
use projector::view::LicenseMove;

pub(in crate::api) async fn mark_stolen(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body, caller, key, .. }: Write<MarkStolen>,
) -> ApiResult<StolenDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let mut events = vec![DeviceMarkedStolen { device, by: by.clone(), reason: reason.clone() }.into()];
    let mut license = None;
    if let Some(to) = body.to {
        caller.require(&state, Right::License)?;
        freshness::require_current(&state).await?;
        let moved = state.read(|projector| license_to_move(projector, device, to))?;
        events.push(
            LicenseAssigned { license: moved, device: Some(to), swap: false, code: None, by, reason }.into(),
        );
        license = Some(moved);
    }
    let (index, outcomes) = propose(&state, key, events).await?;
    let mut results = outcomes.iter().map(|outcome| done(index, outcome));
    let marked = results.next().ok_or_else(|| Refused::not_found(device))??;
    let mut answer = StolenDone { index: marked.index, duplicate: marked.duplicate, transfer: None };
    if let Some((license, moved)) = license.zip(results.next()) {
        let moved = moved.map_err(|mut refused| {
            refused.0.message = format!(
                "the device is marked as stolen, but its license was not moved: {}",
                refused.0.message
            );
            refused
        })?;
        answer.duplicate &= moved.duplicate;
        answer.transfer = Some(licenses::answer(&state, license, moved)?.0);
    }
    Ok(Json(answer))
}

/// Returns the license of `from`. On a repeated request, `to` already has that license.
fn license_to_move(projector: &Projector, from: DeviceId, to: DeviceId) -> Result<LicenseId, Refused> {
    let license_of = |device: DeviceId| {
        let view = projector.slot_of(&device).and_then(|slot| projector.device(slot));
        view.map(|view| view.license()).ok_or_else(|| Refused::not_found(device))
    };
    if from == to {
        return Err(Refused::malformed("`to` is the stolen device, expected the customer's new one"));
    }
    let came_from_there = |license: &LicenseId| {
        let moves = projector.license(license).map(|license| license.moves).unwrap_or_default();
        moves.iter().any(|done| done.what == LicenseMove::Transferred { from, to })
    };
    license_of(from)?.or(license_of(to)?.filter(came_from_there)).ok_or_else(|| {
        Refused::conflict(
            "no_license",
            "the device has no license to move",
            "nothing was changed; omit the new device",
        )
    })
}

pub(in crate::api) async fn mark_found(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, StolenMarkLifted { device, by, reason }.into()).await
}

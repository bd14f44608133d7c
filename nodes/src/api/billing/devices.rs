//! Attaches licenses to devices, directly or with a code.

use super::commit::Target;
use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::codes::given_or_made;
use crate::api::writes::write::{author_and_reason, commit};
use axum::Json;
use events::ids::DeviceId;
use events::vocabulary::{LicenseAssigned, LicenseCodeIssued, OwnerConfirmed};
use nodes_api::billing::{AssignDevice, ConfirmOwner, DetachDevice, LicenseChanged};
use nodes_api::{Done, ReissueLicense};
use projector::{Decline, Projector};

pub(in crate::api) async fn assign_device(
    target: Target,
    Write { body, caller, key, .. }: Write<AssignDevice>,
) -> ApiResult<LicenseChanged> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let device = Some(device_named(&target.state, &body.device)?);
    let event = LicenseAssigned { license: target.license, device, swap: body.swap, code: None, by, reason };
    target.commit(key, event.into()).await
}

pub(in crate::api) async fn detach_device(
    target: Target,
    Write { body, caller, key, seed, .. }: Write<DetachDevice>,
) -> ApiResult<LicenseChanged> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (code, made) =
        body.issue_code.then(|| given_or_made(&target.state, None, seed.as_deref())).transpose()?.unzip();
    let event = LicenseAssigned { license: target.license, device: None, swap: false, code, by, reason };
    let Json(changed) = target.commit(key, event.into()).await?;
    let made = made.map(|made| made.registered(changed.index, changed.duplicate)).transpose()?;
    Ok(Json(LicenseChanged { code: made.unwrap_or_default().pop(), ..changed }))
}

pub(in crate::api) async fn issue_license_code(
    target: Target,
    Write { body, caller, key, seed, .. }: Write<ReissueLicense>,
) -> ApiResult<LicenseChanged> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (code, made) = given_or_made(&target.state, body.code.as_ref(), seed.as_deref())?;
    let event = LicenseCodeIssued { license: target.license, code, by, reason };
    let Json(changed) = target.commit(key, event.into()).await?;
    Ok(Json(LicenseChanged { code: made.registered(changed.index, changed.duplicate)?.pop(), ..changed }))
}

pub(in crate::api) async fn confirm_owner(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body, caller, key, .. }: Write<ConfirmOwner>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, OwnerConfirmed { device, epoch: body.epoch, by, reason }.into()).await
}

/// Resolves a device ID, or a label that exactly one device has.
pub(super) fn device_named(state: &ApiState, name: &str) -> Result<DeviceId, Refused> {
    if let Ok(device) = name.trim().to_ascii_lowercase().parse() {
        let is_hidden = |projector: &Projector| {
            projector.slot_of(&device).is_none() || !state.sees_device(projector, &device)
        };
        return match state.reseller().is_some() && state.read(is_hidden) {
            true => Err(Refused::declined(Decline::UnknownDevice)),
            false => Ok(device),
        };
    }
    let devices: Vec<_> = state.read(|projector| {
        projector
            .devices_with_label(name.trim())
            .filter_map(|slot| Some(projector.device(slot)?.id()))
            .filter(|device| state.sees_device(projector, device))
            .take(2)
            .collect()
    });
    match devices[..] {
        [device] => Ok(device),
        [] => Err(Refused::conflict(
            "unknown_device",
            "no device has this ID or label",
            "check it with `muster find …`",
        )),
        _ => {
            Err(Refused::conflict("ambiguous_label", "several devices have this label", "use the device ID"))
        }
    }
}

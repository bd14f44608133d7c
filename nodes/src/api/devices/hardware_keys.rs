//! Binds devices to their hardware keys, and unbinds them.

use crate::api::ApiState;
use crate::api::enforcement::commands::{DEVICES_MAX, for_each_device};
use crate::api::http::extract::{Id, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit};
use events::identity::hardware_key::HardwareKey;
use events::ids::DeviceId;
use events::vocabulary::{HardwareKeyBound, HardwareKeyReplaced, HardwareKeyUnbound};
use nodes_api::{BindDevice, ChangeBindings, Done, OrderedMany, SwitchLicense};

pub(in crate::api) async fn bind(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body, caller, key: request, .. }: Write<BindDevice>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    freshness::require_current(&state).await?;
    if body.replace {
        let key = body.key.ok_or_else(|| Refused::malformed("`replace` requires `key`"))?;
        return commit(&state, request, HardwareKeyReplaced { device, key, by, reason }.into()).await;
    }
    let key = body.key.or_else(|| known_key(&state, &device));
    commit(&state, request, HardwareKeyBound { device, key, by, reason }.into()).await
}

pub(in crate::api) async fn unbind(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    freshness::require_current(&state).await?;
    commit(&state, key, HardwareKeyUnbound { device, by, reason }.into()).await
}

pub(in crate::api) async fn change_bindings(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ChangeBindings>,
) -> ApiResult<OrderedMany> {
    Refused::unless_some("devices", "devices", body.devices.len(), DEVICES_MAX)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    freshness::require_current(&state).await?;
    let event = |device| {
        let (by, reason) = (by.clone(), reason.clone());
        match body.bound {
            true => HardwareKeyBound { device, key: freshly_proven_key(&state, &device), by, reason }.into(),
            false => HardwareKeyUnbound { device, by, reason }.into(),
        }
    };
    for_each_device(&state, key, body.devices, event, None).await
}

fn known_key(state: &ApiState, device: &DeviceId) -> Option<HardwareKey> {
    state.read(|projector| projector.device(projector.slot_of(device)?)?.known_key())
}

/// A list may include a device that was unbound because its chip has failed.
fn freshly_proven_key(state: &ApiState, device: &DeviceId) -> Option<HardwareKey> {
    state.read(|projector| {
        projector.device(projector.slot_of(device)?).filter(|it| !it.needs_new_key_proof())?.known_key()
    })
}

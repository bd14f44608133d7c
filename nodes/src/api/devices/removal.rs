//! Retires devices and erases customers. Neither can be undone.

use crate::api::ApiState;
use crate::api::enforcement::commands::{DEVICES_MAX, for_each_device};
use crate::api::http::extract::Write;
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author, author_and_reason, commit, words};
use crate::api::writes::write_guard::with_warning;
use axum::Json;
use events::vocabulary::retention::ReferenceKey;
use events::vocabulary::{CustomerErased, DeviceRetired};
use nodes_api::{CustomerErasure, EraseCustomer, OrderedMany, RetireDevices};

pub(in crate::api) async fn retire(
    state: ApiState,
    Write { body, caller, key, .. }: Write<RetireDevices>,
) -> ApiResult<OrderedMany> {
    Refused::unless_some("devices", "devices", body.devices.len(), DEVICES_MAX)?;
    let ((by, reason), detach_license) =
        (author_and_reason(&caller, body.by, body.reason)?, body.detach_license);
    let event =
        |device| DeviceRetired { device, detach_license, by: by.clone(), reason: reason.clone() }.into();
    let refused = Vec::from_iter(
        body.devices.iter().filter(|it| !state.read(|projector| projector.can_retire(it, detach_license))),
    );
    let warning = refused.first().map(|first| {
        format!("devices that are unknown or have paid time left will be refused, such as {first}")
    });
    let done = for_each_device(&state, key, body.devices, event, None).await;
    let mut done = done.map_err(|it| with_warning(&state, it, &warning))?;
    let licensed = Some(Refused::declined(projector::Decline::DeviceLicensed).0.reason);
    for device in done.devices.iter_mut().filter(|device| device.reason == licensed) {
        device.refused = Some(
            "its license has paid time left; move the license first, or pass --detach-license".to_owned(),
        );
    }
    Ok(done)
}

pub(in crate::api) async fn erase(
    state: ApiState,
    Write { body, caller, key, .. }: Write<EraseCustomer>,
) -> ApiResult<CustomerErasure> {
    let (by, name) = (author(&caller, body.by)?, words("name", events::text::trim(&body.name).to_owned())?);
    freshness::require_current(&state).await?;
    let records = state.read(|projector| projector.customer_records(&name)).ok_or_else(|| {
        Refused::conflict(
            "ambiguous_reference",
            "the name matches licenses of several customers",
            "look it up with `muster find`, and erase each license by its ID",
        )
    })?;
    let count = records.licenses.len() + records.tenures.len() + records.devices.len();
    // A retry no longer finds the name.
    let is_retry =
        key.as_ref().is_some_and(|key| state.read(|projector| projector.request(&key.key).is_some()));
    if count == 0 && !is_retry {
        return Err(Refused::not_found(
            "a customer, reference, label, license or device with exactly this name",
        ));
    }
    if count > DEVICES_MAX {
        return Err(Refused::malformed(format!(
            "the name matches {count} records, but one erasure covers at most {DEVICES_MAX}; erase them by ID"
        )));
    }
    let files_expire_at =
        state.read(|projector| projector.retention().expiry_of_new_entry(projector.stamp()));
    if !body.confirm {
        return Ok(Json(CustomerErasure { records, index: None, files_expire_at }));
    }
    let mut random = [0; 32];
    state.deps.entropy.fill(&mut random);
    let (licenses, devices) = (
        records.licenses.union(&records.tenures).copied().collect(),
        records.devices.iter().copied().collect(),
    );
    let done =
        commit(&state, key, CustomerErased { licenses, devices, key: ReferenceKey(random), by }.into())
            .await?;
    Ok(Json(CustomerErasure { records, index: Some(done.index), files_expire_at }))
}

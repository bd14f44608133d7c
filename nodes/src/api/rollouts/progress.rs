//! Endpoints that control a running rollout: list its devices, retry failed ones, and start the next phase. None of
//! them needs a new signature. This module also manages the named device groups with which rollouts start.

use super::updates::commit;
use crate::api::ApiState;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::author_and_reason;
use crate::api::writes::{unknown_items, write};
use axum::Json;
use events::ids::{DeviceId, RolloutId, Slot};
use events::limits::{GROUP_NAME_BYTES_MAX, GROUPS_MAX, UPDATE_CHOSEN_MAX, UPDATE_LOTS_MAX};
use events::vocabulary::{
    DeviceGroupChanged, LotsIncluded, TerminalReinstalled, UpdatePushed, UpdateRetried,
};
use nodes_api::{
    AskUpdateDevices, ChangeGroup, DeviceGroup, DeviceGroups, Done, GroupQuery, IncludeLots, RefusalCode,
    SwitchUpdate, UpdateDevices, UpdateDone,
};
use projector::view::{RolloutDeviceView, RolloutView};
use projector::{Decline, names};
use std::collections::BTreeSet;

/// The number of devices examined per read of the projector.
const SLOTS_AT_ONCE: u32 = 16_384;
/// A page of groups ends once it lists this many devices.
const GROUPED_DEVICES_TARGET: usize = 10_000;
/// The maximum number of unknown devices that an error lists.
const UNKNOWN_NAMED_MAX: usize = 5;

pub(in crate::api) async fn devices(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    QueryParams(query): QueryParams<AskUpdateDevices>,
) -> ApiResult<UpdateDevices> {
    let name = format!("devices of {rollout} {:?}", query.state);
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let mut from = u32::try_from(ask.from).map_or(Slot::MAX, Slot);
    let mut devices = Vec::new();
    loop {
        let wanted = |found: &RolloutDeviceView| query.state.is_none_or(|state| found.state == state);
        let room = ask.limit - devices.len();
        let read =
            state.read(|projector| projector.rollout_devices(&rollout, (from, SLOTS_AT_ONCE), room, wanted));
        let (found, next) = read.ok_or_else(|| Refused::not_found(rollout))?;
        devices.extend(found);
        match next {
            None => return Ok(Json(UpdateDevices { devices, next: None })),
            Some(next) if devices.len() == ask.limit => {
                return Ok(Json(UpdateDevices { devices, next: Some(ask.next(u64::from(next))) }));
            }
            Some(next) => from = next,
        }
        tokio::task::yield_now().await;
    }
}

pub(in crate::api) async fn retry(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    Write { body, caller, key, .. }: Write<SwitchUpdate>,
) -> ApiResult<UpdateDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let attempt = find(&state, rollout)?.attempt.saturating_add(1);
    commit(&state, key, rollout, UpdateRetried { rollout, attempt, by, reason }.into()).await
}

pub(in crate::api) async fn include(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    Write { body, caller, key, .. }: Write<IncludeLots>,
) -> ApiResult<UpdateDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    Refused::unless_at_most("lots", body.lots.len(), UPDATE_LOTS_MAX)?;
    if body.lots.is_empty() {
        return Err(Refused::malformed("`lots`: expected at least one lot"));
    }
    let done =
        commit(&state, key, rollout, LotsIncluded { rollout, lots: body.lots, by, reason }.into()).await;
    done.map_err(|refused| match refused.is(Decline::NotApplicable) {
        true => Refused::conflict(
            "outside_of_offer",
            "the rollout does not cover one of these lots",
            "sign an offer for that lot, and start a rollout of it",
        ),
        false => refused,
    })
}

pub(in crate::api) async fn mark_reinstalled(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body, caller, key, .. }: Write<SwitchUpdate>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    write::commit(&state, key, TerminalReinstalled { device, by, reason }.into()).await
}

pub(in crate::api) async fn push(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    Write { body, caller, key, .. }: Write<SwitchUpdate>,
) -> ApiResult<UpdateDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let view = find(&state, rollout)?;
    let is_last = view.end.is_none() && usize::from(view.phase) >= view.rules.phases.len();
    let phase = view.phase + u8::from(!view.scheduled);
    // Leave this check to the projector, since an earlier attempt of this request may have started the last phase.
    let done = commit(&state, key, rollout, UpdatePushed { rollout, phase, by, reason }.into()).await;
    done.map_err(|refused| {
        if !is_last || refused.0.code != RefusalCode::Declined {
            return refused;
        }
        let what_to_do =
            "there is no further phase to start; `muster rollout retry …` offers the update again to devices that failed";
        Refused::conflict("last_phase", "the rollout is in its last phase", what_to_do)
    })
}

fn find(state: &ApiState, rollout: RolloutId) -> Result<RolloutView, Refused> {
    let found = state.read(|projector| projector.rollout(&rollout));
    found.ok_or_else(|| Refused::not_found(rollout))
}

pub(in crate::api) async fn groups(
    state: ApiState,
    QueryParams(query): QueryParams<GroupQuery>,
) -> ApiResult<DeviceGroups> {
    let GroupQuery { group: wanted, devices, .. } = &query;
    let name = format!("groups {wanted:?} {devices:?}");
    let ask = PageRequest::by_name(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |name: &str| {
        name >= ask.from.as_str() && wanted.as_ref().is_none_or(|wanted| names::same(name, wanted))
    };
    Ok(Json(state.read(|projector| {
        let (mut groups, mut listed) = (Vec::new(), 0);
        for (name, members) in projector.groups().filter(|(name, _)| is_wanted(name)) {
            if groups.len() == ask.limit || listed >= GROUPED_DEVICES_TARGET {
                return DeviceGroups { groups, next: Some(ask.next(name)), warning: None };
            }
            let count = u32::try_from(members.len()).unwrap_or(u32::MAX);
            let devices = if *devices == Some(false) { Vec::new() } else { members.to_vec() };
            listed += devices.len();
            groups.push(DeviceGroup { group: name.to_owned(), count, devices });
        }
        let known = projector.groups().map(|(name, _)| name);
        let warning = wanted.as_ref().and_then(|wanted| names::unknown("group", wanted, known));
        DeviceGroups { groups, next: None, warning }
    })))
}

pub(in crate::api) async fn change_group(
    state: ApiState,
    Id(group): Id<String>,
    Write { body, caller, key, .. }: Write<ChangeGroup>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (group, joined, left) = (names::key(&group), body.joined, body.left);
    refuse_too_many(&state, &group, &joined, &left)?;
    if !unknown_items::devices(&state, &joined).await.is_empty() {
        return Err(name_unknown(&state, &joined, Refused::declined(Decline::UnknownDevice)));
    }
    let event = DeviceGroupChanged { group, joined: joined.clone(), left, by, reason };
    let done = write::commit(&state, key, event.into()).await;
    done.map_err(|refused| name_unknown(&state, &joined, refused))
}

/// The projector would also decline this, but without stating the limit.
fn refuse_too_many(
    state: &ApiState,
    group: &str,
    joined: &[DeviceId],
    left: &[DeviceId],
) -> Result<(), Refused> {
    let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if group.len() > GROUP_NAME_BYTES_MAX || !group.bytes().all(is_letter) {
        let why =
            format!("a group name must be 1 to {GROUP_NAME_BYTES_MAX} characters from a-z, 0-9 and `-`");
        return Err(Refused::out_of_bounds(why));
    }
    let is_full = |projector: &projector::Projector| {
        projector.group(group).is_none() && projector.groups().count() >= GROUPS_MAX
    };
    if !joined.is_empty() && state.read(is_full) {
        return Err(Refused::out_of_bounds(format!(
            "the limit of {GROUPS_MAX} groups is reached; empty one first"
        )));
    }
    let asked = joined.len() + left.len();
    if asked > UPDATE_CHOSEN_MAX {
        return Err(too_many(asked));
    }
    let set = |devices: &[DeviceId]| devices.iter().copied().collect::<BTreeSet<_>>();
    let (mut devices, left) = (set(joined), set(left));
    let count = state.read(|projector| {
        devices.extend(projector.group(group).unwrap_or_default());
        devices.difference(&left).count()
    });
    if count > UPDATE_CHOSEN_MAX { Err(too_many(count)) } else { Ok(()) }
}

/// The error for more devices than a group or a first phase may have.
pub(in crate::api) fn too_many(count: usize) -> Refused {
    let why = format!("{count} devices exceed the limit of {UPDATE_CHOSEN_MAX} for a group or a first phase");
    Refused::new(
        RefusalCode::Malformed,
        why,
        "choose fewer devices; use rollout phases to cover percentages of the fleet",
    )
}

/// If the projector declined these devices because some are unknown, lists those in the error.
pub(in crate::api) fn name_unknown(state: &ApiState, devices: &[DeviceId], refused: Refused) -> Refused {
    if !refused.is(Decline::UnknownDevice) {
        return refused;
    }
    let (rows, unknown): (Vec<_>, Vec<_>) = state.read(|projector| {
        let unknown = devices.iter().enumerate().filter(|(_, device)| projector.slot_of(device).is_none());
        unknown.map(|(row, device)| (row, device.to_string())).unzip()
    });
    if unknown.is_empty() {
        return refused;
    }
    let named = unknown[..unknown.len().min(UNKNOWN_NAMED_MAX)].join(", ");
    let more = if unknown.len() > UNKNOWN_NAMED_MAX { ", …" } else { "" };
    let why = format!("{} of {} devices are unknown: {named}{more}", unknown.len(), devices.len());
    let what_to_do =
        "nothing was changed; correct these ids, or first import the manifest that contains these devices";
    Refused::conflict("unknown_device", why, what_to_do).in_rows(rows)
}

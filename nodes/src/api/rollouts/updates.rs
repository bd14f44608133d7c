//! Software update endpoints: verify a signed offer and start a rollout, then pause, resume or abort it. Each is
//! idempotent by rollout id.

use crate::api::ApiState;
use crate::api::writes::{unknown_items, write};

use super::progress::{name_unknown, too_many};
use crate::api::http::extract::{Id, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, trusted_key};
use axum::Json;
use data_encoding::HEXLOWER;
use events::identity::key::PublicKey;
use events::ids::{DeviceId, RolloutId};
use events::limits::{UPDATE_CHOSEN_MAX, UPDATE_PHASES_MAX, UPDATE_WINDOWS_MAX};
use events::vocabulary::rollout::{FirstPhase, RolloutPlan};
use events::vocabulary::{
    Event, StagedUpdatePlanned, UpdateAborted, UpdatePaused, UpdatePlanned, UpdateResumed, WriteKeyed,
};
use nodes_api::{Base64, CreateUpdate, PlanUpdate, RefusalCode, SwitchUpdate, UpdateDone, UpdateList};
use projector::view::RolloutView;
use projector::{Decline, Projector, names};
use protocol::update::{Offer, SignedOffer};

/// The maximum number of rollouts per response.
const LIST_MAX: usize = 100;

const UNCHECKED: &str = "`update_keys` is not set on this node, so it cannot check that the terminals pin the signing key; if they \
    do not, the rollout stays pending forever";

pub(in crate::api) async fn list(state: ApiState) -> ApiResult<UpdateList> {
    let list = state.read(|projector| {
        let mut newest = projector.rollouts().rev();
        UpdateList { updates: newest.by_ref().take(LIST_MAX).collect(), left_out: newest.count() as u64 }
    });
    Ok(Json(list))
}

pub(in crate::api) async fn show(state: ApiState, Id(id): Id<RolloutId>) -> ApiResult<RolloutView> {
    let found = state.read(|projector| projector.rollout(&id));
    found.map(Json).ok_or_else(|| Refused::not_found(id))
}

pub(in crate::api) async fn create(
    state: ApiState,
    Write { body, caller, key, .. }: Write<CreateUpdate>,
) -> ApiResult<UpdateDone> {
    let malformed = |field: &str, e: &dyn std::fmt::Display| Refused::malformed(format!("`{field}`: {e}"));
    let update_key = update_key(&state, &body.update_key)?;
    let offer = SignedOffer::parse(&body.offer.0).map_err(|e| malformed("offer", &e))?;
    let offer = offer.verify(&[update_key]).map_err(|e| malformed("offer", &e))?;
    let way_back = other_version_of(&state, &offer).filter(|_| !body.same_artifact);
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (signed_offer, rules) = (body.offer.0.clone(), body.rules);
    Refused::unless_at_most("rules.phases", rules.phases.len(), UPDATE_PHASES_MAX)?;
    let requires = body.plan.as_ref().and_then(|plan| plan.requires).filter(|version| *version > 0);
    let plan = plan_of(&state, body.plan.unwrap_or_default())?;
    let chosen = Vec::from_iter(plan.first.iter().flat_map(|first| first.devices.iter().copied()));
    let planned = UpdatePlanned { offer: signed_offer, rules, plan, by, reason };
    let event = match requires {
        None => Event::from(planned),
        Some(requires) if requires < offer.firmware => StagedUpdatePlanned { planned, requires }.into(),
        Some(requires) => {
            let why = format!("expected a version below the offered {}, got {requires}", offer.firmware);
            return Err(malformed("plan.requires", &why));
        }
    };
    if !unknown_items::devices(&state, &chosen).await.is_empty() {
        return Err(name_unknown(&state, &chosen, Refused::declined(Decline::UnknownDevice)));
    }
    let done = commit(&state, key, offer.rollout, event).await;
    let Json(done) = done
        .map_err(|refused| name_unknown(&state, &chosen, refused))
        .map_err(|refused| name_one_outside(&state, &offer, &chosen, refused))?;
    let unchecked = state.deps.config.update_keys.is_empty().then(|| UNCHECKED.to_owned());
    let warning = way_back.into_iter().chain(unchecked).reduce(|one, other| format!("{one}; also, {other}"));
    Ok(Json(UpdateDone { warning, ..done }))
}

/// Warns if the artifact was already installed as another version. That is how a rollback works, but it fails if the
/// artifact embeds its version.
fn other_version_of(state: &ApiState, offer: &Offer) -> Option<String> {
    let digest = HEXLOWER.encode(&offer.digest);
    let runs = |known: &RolloutView| {
        known.sha384 == digest && known.installed > 0 && known.firmware != offer.firmware
    };
    let known = state.read(|projector| projector.rollouts().rev().find(runs))?;
    Some(format!(
        "this is the same file as firmware {0} ({1}), so terminals roll back to it as firmware {2}. If the \
         version is embedded in the file, they will report {0} and count as failed; in that case, rebuild it as {2}",
        known.firmware, known.rollout, offer.firmware
    ))
}

/// If the projector declined a first phase because the offer does not cover all its devices, names one of them in the
/// error.
fn name_one_outside(state: &ApiState, offer: &Offer, chosen: &[DeviceId], refused: Refused) -> Refused {
    if !refused.is(Decline::NotApplicable) {
        return refused;
    }
    let outside = |projector: &Projector| {
        let lot_of = |device| Some(projector.device(projector.slot_of(device)?)?.lot());
        let is_inside = |lot| projector.lot(&lot).is_some_and(|known| offer.scope.covers(&lot, &known.sku));
        let mut others = chosen.iter().filter_map(|device| Some((*device, lot_of(device)?)));
        others.find(|(_, lot)| !is_inside(*lot))
    };
    let Some((device, lot)) = state.read(outside) else { return refused };
    let why = format!("{device} in the first phase belongs to {lot}, but the offer is for {}", offer.scope);
    Refused::conflict(
        "outside_of_offer",
        why,
        "for the first phase, choose devices that the offer applies to",
    )
}

fn plan_of(state: &ApiState, plan: PlanUpdate) -> Result<RolloutPlan, Refused> {
    let PlanUpdate {
        first_devices, first_group, first_seconds, not_before, windows, utc_offset_minutes, ..
    } = plan;
    let first_group = first_group.as_deref().map(names::key);
    let mut devices = match &first_group {
        None => first_devices,
        Some(_) if !first_devices.is_empty() => {
            return Err(Refused::malformed("`plan`: expected `first_devices` or `first_group`, got both"));
        }
        Some(name) => {
            let group = state.read(|projector| projector.group(name).map(<[_]>::to_vec));
            let what_to_do = "`GET /v1/groups` lists the groups, and `POST /v1/groups/{name}` creates one";
            let why = || format!("there is no group `{name}`");
            group.ok_or_else(|| Refused::new(RefusalCode::NotFound, why(), what_to_do))?
        }
    };
    Refused::unless_at_most("plan.windows", windows.len(), UPDATE_WINDOWS_MAX)?;
    devices.sort_unstable();
    devices.dedup();
    if devices.len() > UPDATE_CHOSEN_MAX {
        return Err(too_many(devices.len()));
    }
    let first =
        (!devices.is_empty()).then_some(FirstPhase { devices, group: first_group, seconds: first_seconds });
    Ok(RolloutPlan { first, not_before: not_before.unwrap_or_default(), windows, utc_offset_minutes })
}

/// Parses the request's update key, and checks it against the pinned keys in this node's configuration.
fn update_key(state: &ApiState, given: &Base64) -> Result<PublicKey, Refused> {
    let why =
        "the update key is not listed in this node's configuration, so no terminal would accept the offer";
    let what_to_do = "sign it with a key that the terminals pin; once they pin this key, add it to `update_keys` on every node";
    trusted_key("update_key", given, &state.deps.config.update_keys, why, what_to_do)
}

pub(in crate::api) async fn pause(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    Write { body, caller, key, .. }: Write<SwitchUpdate>,
) -> ApiResult<UpdateDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, rollout, UpdatePaused { rollout, by, reason }.into()).await
}

pub(in crate::api) async fn resume(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    Write { body, caller, key, .. }: Write<SwitchUpdate>,
) -> ApiResult<UpdateDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, rollout, UpdateResumed { rollout, by, reason }.into()).await
}

pub(in crate::api) async fn abort(
    state: ApiState,
    Id(rollout): Id<RolloutId>,
    Write { body, caller, key, .. }: Write<SwitchUpdate>,
) -> ApiResult<UpdateDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, rollout, UpdateAborted { rollout, by, reason }.into()).await
}

pub(in crate::api) async fn commit(
    state: &ApiState,
    key: Option<WriteKeyed>,
    rollout: RolloutId,
    event: Event,
) -> ApiResult<UpdateDone> {
    let Json(done) = write::commit(state, key, event).await?;
    let update = state.read(|projector| projector.rollout(&rollout));
    Ok(Json(UpdateDone { index: done.index, duplicate: done.duplicate, rollout, update, warning: None }))
}

//! Endpoints for a single flag: show its participants and consequences, and confirm or close it.

use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit};
use axum::Json;
use events::ids::FlagId;
use events::vocabulary::{ConfirmationWithdrawn, FlagCleared, FlagConfirmed};
use nodes_api::{ClearFlag, Done, FlagDetail};

pub(in crate::api) async fn show(state: ApiState, Id(id): Id<FlagId>) -> ApiResult<FlagDetail> {
    let detail = state.read(|projector| {
        let flag = projector.flag(&id)?;
        let view = |device| Some(projector.device(projector.slot_of(&device)?)?.summary());
        Some(FlagDetail {
            right: projector.is_right(flag),
            says: flag.says(),
            members: projector.members_of(flag),
            devices: flag.devices().filter_map(view).collect(),
            case: projector.cases_of(&flag.subject).into_iter().find(|case| case.flag == id),
            ladders: projector.ladders_of(&flag.subject),
            steps: projector.step_hits(&id),
            flag: flag.into(),
        })
    });
    detail.map(Json).ok_or_else(|| Refused::not_found(id))
}

pub(in crate::api) async fn confirm(
    state: ApiState,
    Id(flag): Id<FlagId>,
    Write { body, caller, key, .. }: Write<ClearFlag>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, FlagConfirmed { flag, by, reason }.into()).await
}

pub(in crate::api) async fn withdraw(
    state: ApiState,
    Id(flag): Id<FlagId>,
    Write { body, caller, key, .. }: Write<ClearFlag>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, ConfirmationWithdrawn { flag, by, reason }.into()).await
}

pub(in crate::api) async fn clear_flag(
    state: ApiState,
    Id(flag): Id<FlagId>,
    Write { body: clear, caller, key, .. }: Write<ClearFlag>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(clear.by), clear.reason)?;
    commit(&state, key, FlagCleared { flag, by, reason }.into()).await
}

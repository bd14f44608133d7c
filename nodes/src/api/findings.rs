//! One finding: who took part, what follows, and whether it was right.

use super::ApiState;
use super::extract::{Id, Write};
use super::refusal::{Answer, Refused};
use super::shapes::{ClearFlag, Done, FlagDetail};
use super::write::{author_and_reason, commit};
use axum::Json;
use events::ids::FlagId;
use events::vocabulary::{ConfirmationWithdrawn, FlagCleared, FlagConfirmed};

/// One flag with its devices, its case and what comes next.
#[utoipa::path(get, path = "/v1/flags/{id}", tag = "flags", params(("id" = FlagId, Path)),
    responses((status = 200, body = FlagDetail)))]
pub(super) async fn show(state: ApiState, Id(id): Id<FlagId>) -> Answer<FlagDetail> {
    let detail = state.read(|fold| {
        let flag = fold.flag(&id)?;
        let view = |device| Some(fold.device(fold.slot_of(&device)?)?.summary());
        Some(FlagDetail {
            right: fold.is_right(flag),
            says: flag.says(),
            members: fold.members_of(flag),
            devices: flag.devices().filter_map(view).collect(),
            case: fold.cases_of(&flag.subject).into_iter().find(|case| case.flag == id),
            ladders: fold.ladders_of(&flag.subject),
            steps: fold.step_hits(&id),
            flag: flag.into(),
        })
    });
    detail.map(Json).ok_or_else(|| Refused::not_found(id))
}

/// Says that a flag is right: it counts for the scenario that raised it, also if somebody closed it as wrong before. An
/// open flag stays open, and a closed one stays closed. Refused if a person reversed its case.
#[utoipa::path(post, path = "/v1/flags/{id}/confirm", tag = "flags", request_body = ClearFlag,
    params(("id" = FlagId, Path)), responses((status = 200, body = Done)))]
pub(super) async fn confirm(
    state: ApiState,
    Id(flag): Id<FlagId>,
    Write { body, caller, key, .. }: Write<ClearFlag>,
) -> Answer<Done> {
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, FlagConfirmed { flag, by, reason }.into()).await
}

/// Takes back that a flag is right, for example if another one was meant. It then counts as if nobody had confirmed it.
#[utoipa::path(post, path = "/v1/flags/{id}/confirm/withdraw", tag = "flags", request_body = ClearFlag,
    operation_id = "withdraw_confirmation", params(("id" = FlagId, Path)),
    responses((status = 200, body = Done)))]
pub(super) async fn withdraw(
    state: ApiState,
    Id(flag): Id<FlagId>,
    Write { body, caller, key, .. }: Write<ClearFlag>,
) -> Answer<Done> {
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, ConfirmationWithdrawn { flag, by, reason }.into()).await
}

/// Closes a flag that a person looked at.
#[utoipa::path(post, path = "/v1/flags/{id}/clear", tag = "flags", request_body = ClearFlag,
    params(("id" = FlagId, Path)), responses((status = 200, body = Done)))]
pub(super) async fn clear_flag(
    state: ApiState,
    Id(flag): Id<FlagId>,
    Write { body: clear, caller, key, .. }: Write<ClearFlag>,
) -> Answer<Done> {
    let (by, reason) = author_and_reason(&caller, Some(clear.by), clear.reason)?;
    commit(&state, key, FlagCleared { flag, by, reason }.into()).await
}

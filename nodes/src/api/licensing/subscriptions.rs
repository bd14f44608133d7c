//! Endpoints for plan changes, pauses, top-ups, conversions to a code, and undoing them. All are idempotent.

use super::codes;
use super::licenses::{commit, joined};
use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::freshness::expected_future;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::author_and_reason;
use axum::Json;
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::{
    LicenseChangeUndone, LicenseConvertedToCode, LicensePaused, LicenseToppedUp, PlanChanged,
};
use nodes_api::{ChangePlan, LicenseDone, PauseLicense, ReissueLicense, UndoLicenseChange, UseCode};
use projector::Decline;

pub(in crate::api) async fn change_plan(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<ChangePlan>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (name, entitlements) = codes::plan_for_change(&state, &license, body.name, body.entitlements)?;
    let starts = body.starts.unwrap_or_default();
    let event = PlanChanged { license, name, entitlements, starts, by, reason };
    let Json(done) = commit(&state, key, license, event.into()).await?;
    let end = done.license.grace_until.unwrap_or(done.license.expires);
    let warning = (end != Timestamp::ZERO && end <= starts)
        .then(|| format!("the license ends {end}, so the plan starts only if it is renewed"));
    Ok(Json(LicenseDone { warning: joined([warning, done.warning.clone()]), ..done }))
}

pub(in crate::api) async fn pause(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<PauseLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let until = body.until;
    let done = commit(&state, key, license, LicensePaused { license, until, by, reason }.into()).await;
    done.map_err(|refused| match refused.is(Decline::Malformed) {
        true => Refused::out_of_bounds(format!("`until` is {until}, {}", expected_future(&state))),
        false => refused,
    })
}

pub(in crate::api) async fn top_up(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<UseCode>,
) -> ApiResult<LicenseDone> {
    let code = codes::named(&state, &body).await?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let done = commit(&state, key, license, LicenseToppedUp { license, code, by, reason }.into()).await;
    let Json(done) = done.map_err(|refused| {
        refused.with_advice(Decline::CodeUsed, "see where it was used: `muster find CODE`")
    })?;
    let sold = state.read(|projector| projector.code_batch_of(&code)).map(|batch| batch.plan.name);
    let next = done.license.next_plan.as_ref().map(|next| &next.name);
    let warning = sold.filter(|sold| *sold != done.license.plan.name && Some(sold) != next).map(|sold| {
        format!(
            "the code was sold for the plan {sold}, and the license keeps the plan {}",
            done.license.plan.name
        )
    });
    Ok(Json(LicenseDone { warning: joined([warning, done.warning.clone()]), ..done }))
}

pub(in crate::api) async fn convert_to_code(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, seed, .. }: Write<ReissueLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (code, made) = codes::given_or_made(&state, body.code.as_ref(), seed.as_deref())?;
    let event = LicenseConvertedToCode { license, code, by, reason };
    let Json(done) = commit(&state, key, license, event.into()).await.map_err(|refused| {
        match refused.is(Decline::NotApplicable) {
            true => Refused::conflict(
                "not_applicable",
                "the plan or an add-on changes within the paid time, and a code has only one plan",
                "keep the license, and give it a new code: `muster license detach … --code-out FILE`",
            ),
            false => refused,
        }
    })?;
    Ok(Json(LicenseDone { code: made.registered(done.index, done.duplicate)?.pop(), ..done }))
}

pub(in crate::api) async fn undo(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<UndoLicenseChange>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let event = LicenseChangeUndone { license, change: body.change, by, reason };
    commit(&state, key, license, event.into()).await.map_err(|refused| {
        refused
            .with_advice(Decline::NothingToUndo, "see its changes with `muster license statement …`")
            .with_advice(
                Decline::CodeUsed,
                "the code that holds its remaining time is in use, so the license cannot be reactivated",
            )
            .with_advice(
                Decline::CodeVoid,
                "the code for that change was voided or replaced; restore it first",
            )
    })
}

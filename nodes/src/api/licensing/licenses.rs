//! Endpoints that read a license, and replace its code or convert it to one. Each write is idempotent.

use super::codes;
use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write;
use crate::api::writes::write::author_and_reason;
use axum::Json;
use events::ids::LicenseId;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{Event, LicenseConvertedToCode, LicenseReissued, WriteKeyed};
use nodes_api::{Done, LicenseDone, ReissueLicense, TokenLeft};
use projector::view::{LicenseState, LicenseView};
use projector::{Command, Decline};

pub(in crate::api) async fn show(state: ApiState, Id(id): Id<LicenseId>) -> ApiResult<LicenseView> {
    read(&state, &id).map(Json)
}

pub(in crate::api) async fn reissue(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, seed, .. }: Write<ReissueLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (code, made) = codes::given_or_made(&state, body.code.as_ref(), seed.as_deref())?;
    let event = LicenseReissued { license, code, by, reason };
    let Json(done) = commit(&state, key, license, event.into()).await?;
    Ok(Json(LicenseDone { code: made.registered(done.index, done.duplicate)?.pop(), ..done }))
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

async fn commit(
    state: &ApiState,
    key: Option<WriteKeyed>,
    license: LicenseId,
    event: Event,
) -> ApiResult<LicenseDone> {
    let ignored = state.write_request().filter(|request| request.has_condition);
    let warning =
        ignored.map(|_| "this route ignores `Muster-Unchanged-Since`; those under /v2 honor it".to_owned());
    let Json(done) = write::commit(state, key, event).await?;
    Ok(Json(LicenseDone { warning, ..answer(state, license, done)?.0 }))
}

pub(in crate::api) fn joined(warnings: [Option<String>; 2]) -> Option<String> {
    warnings.into_iter().flatten().reduce(|first, second| format!("{first}. Also, {second}"))
}

pub(in crate::api) fn answer(state: &ApiState, license: LicenseId, done: Done) -> ApiResult<LicenseDone> {
    let license = read(state, &license)?;
    let token = state.read(|projector| {
        let is_recall = |order: &&Command| {
            order.directive.kind == OperationKind::SuspendLicense && order.settled.is_none()
        };
        let recall = projector.operations_of(&license.device).rev().find(is_recall)?;
        let until = match (license.state, &license.cancellation) {
            (LicenseState::Active, _) => return None,
            (LicenseState::Expired, Some(cancellation)) => cancellation.offline_until,
            _ => recall.directive.expires,
        };
        Some(TokenLeft { device: license.device, recalled: true, until })
    });
    Ok(Json(LicenseDone {
        index: done.index,
        duplicate: done.duplicate,
        license,
        token,
        code: None,
        warning: None,
    }))
}

fn read(state: &ApiState, id: &LicenseId) -> Result<LicenseView, Refused> {
    state.read(|projector| projector.license(id)).ok_or_else(|| Refused::not_found(id))
}

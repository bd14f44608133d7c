//! Licenses: reading and changing them. Every write names the result (from whom to whom, until when), so that a
//! repetition changes nothing more.

use super::ApiState;
use super::codes;
use super::extract::{Id, UnchangedSince, Write};
use super::levels::all_know;
use super::refusal::{Answer, Refused};
use super::shapes::{
    Done, LicenseDone, ReissueLicense, RenewLicense, SwitchLicense, TokenLeft, TransferLicense,
};
use super::write::{author_and_reason, commit_unless_changed, commit_with};
use axum::Json;
use events::ids::LicenseId;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    Event, LicenseReissued, LicenseRenewed, LicenseResumed, LicenseSuspended, LicenseTokenRecalled,
    LicenseTransferred, WriteKeyed, WriteSubject,
};
use projector::view::LicenseView;
use projector::{Decline, Order};

/// One license: its state, and what people did to it.
#[utoipa::path(get, path = "/v1/licenses/{id}", tag = "licenses", params(("id" = LicenseId, Path)),
    responses((status = 200, body = LicenseView)))]
pub(super) async fn show(state: ApiState, Id(id): Id<LicenseId>) -> Answer<LicenseView> {
    read(&state, &id).map(Json)
}

/// To another device: an exchange of hardware. The former device is left without a license, and no detector counts it
/// if it presents its code again. It deletes its token with its next verdict; `token` says until when it can go on if
/// it hears none.
#[utoipa::path(post, path = "/v1/licenses/{id}/transfer", tag = "licenses", request_body = TransferLicense,
    params(("id" = LicenseId, Path)), responses((status = 200, body = LicenseDone)))]
pub(super) async fn transfer(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<TransferLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let from = body.from;
    let event = LicenseTransferred { license, from, to: body.to, by: by.clone(), reason: reason.clone() };
    let recall = LicenseTokenRecalled { license, device: from, by, reason };
    take_away(&state, key, event.into(), recall).await
}

/// Sets a later end. An expired license becomes active again.
#[utoipa::path(post, path = "/v1/licenses/{id}/renew", tag = "licenses", request_body = RenewLicense,
    params(("id" = LicenseId, Path), ("Muster-Unchanged-Since" = Option<u64>, Header, description = "Decline it if the license has a move after this log index")),
    responses((status = 200, body = LicenseDone)))]
pub(super) async fn renew(
    state: ApiState,
    Id(license): Id<LicenseId>,
    since: UnchangedSince,
    Write { body, caller, key, .. }: Write<RenewLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let expires = body.expires;
    let event = LicenseRenewed { license, expires, by, reason }.into();
    let done = commit_unless_changed(&state, key, (WriteSubject::License(license), since), event).await;
    // Judged by the log, since a request that comes again may name a time that has passed since.
    let Json(done) = done.map_err(|refused| match refused.is(Decline::Malformed) {
        true => Refused::out_of_bounds(format!(
            "`expires` is {expires}, expected a time to come, or 0 for no end"
        )),
        false => refused,
    })?;
    answer(&state, license, done)
}

/// No lease is given until it is resumed, and the device deletes the token that it holds with its next verdict. `token` says until
/// when it can go on if it hears none.
#[utoipa::path(post, path = "/v1/licenses/{id}/suspend", tag = "licenses", request_body = SwitchLicense,
    params(("id" = LicenseId, Path)), responses((status = 200, body = LicenseDone)))]
pub(super) async fn suspend(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let event = LicenseSuspended { license, by: by.clone(), reason: reason.clone() }.into();
    // For an unknown license the fold's refusal is the answer.
    let Ok(LicenseView { device, .. }) = read(&state, &license) else {
        return commit(&state, key, license, event).await;
    };
    take_away(&state, key, event, LicenseTokenRecalled { license, device, by, reason }).await
}

/// Ends a suspension, whatever caused it.
#[utoipa::path(post, path = "/v1/licenses/{id}/resume", tag = "licenses", request_body = SwitchLicense,
    params(("id" = LicenseId, Path)), responses((status = 200, body = LicenseDone)))]
pub(super) async fn resume(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, license, LicenseResumed { license, by, reason }.into()).await
}

/// Another code for the same license on the same device, after the device lost its state. Codes travel in plain text inside
/// TLS; the log holds only their keyed digests.
#[utoipa::path(post, path = "/v1/licenses/{id}/reissue", tag = "licenses", request_body = ReissueLicense,
    params(("id" = LicenseId, Path)), responses((status = 200, body = LicenseDone)))]
pub(super) async fn reissue(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, seed, .. }: Write<ReissueLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let made = match &body.code {
        Some(_) => None,
        None => codes::make(&state, seed.as_deref(), 1).pop(),
    };
    let code = made.as_ref().or(body.code.as_ref()).ok_or_else(|| Refused::malformed("`code` is missing"))?;
    let code = codes::digest(&state, code, None)?;
    let event = LicenseReissued { license, code, by, reason };
    let Json(done) = commit(&state, key, license, event.into()).await?;
    Ok(Json(LicenseDone { code: made, ..done }))
}

/// Takes a license from a device, and recalls the device's token.
async fn take_away(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
    recall: LicenseTokenRecalled,
) -> Answer<LicenseDone> {
    let LicenseTokenRecalled { license, device, .. } = recall;
    let recall = Event::from(recall);
    let recalled = all_know(state, recall.level());
    let done = commit_with(state, key, event, recalled.then_some(recall)).await?;
    let license = read(state, &license)?;
    let token = state.read(|fold| {
        let recall = |order: &&Order| order.directive.kind == OperationKind::SuspendLicense;
        let order = fold.operations_of(&device).rev().find(recall).filter(|_| recalled);
        let at_the_latest = fold.stamp().plus_millis(u64::from(license.plan.lease_seconds) * 1_000);
        let until = order.map_or(at_the_latest, |order| order.directive.expires);
        let is_gone = order.is_some_and(|order| order.settled.is_some()) || until <= fold.stamp();
        (!is_gone).then_some(TokenLeft { device, recalled, until })
    });
    Ok(Json(LicenseDone { index: done.index, duplicate: done.duplicate, license, token, code: None }))
}

async fn commit(
    state: &ApiState,
    key: Option<WriteKeyed>,
    license: LicenseId,
    event: Event,
) -> Answer<LicenseDone> {
    let Json(done) = super::write::commit(state, key, event).await?;
    answer(state, license, done)
}

fn answer(state: &ApiState, license: LicenseId, done: Done) -> Answer<LicenseDone> {
    let license = read(state, &license)?;
    Ok(Json(LicenseDone { index: done.index, duplicate: done.duplicate, license, token: None, code: None }))
}

fn read(state: &ApiState, id: &LicenseId) -> Result<LicenseView, Refused> {
    state.read(|fold| fold.license(id)).ok_or_else(|| Refused::not_found(id))
}

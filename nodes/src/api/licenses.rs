//! Licenses: reading and changing them. Every write names the result (from whom to whom, until when), so that a
//! repetition changes nothing more.

use super::ApiState;
use super::codes;
use super::extract::{Id, UnchangedSince, Write};
use super::levels::all_know;
use super::refusal::{Answer, Refused, each_row};
use super::rows::commit_rows;
use super::shapes::{
    CancelLicense, ChangeLicenses, Done, LicenseAction, LicenseDone, LicenseRow, ROWS_MAX, ReissueLicense,
    RenewLicense, RowsDone, SwitchLicense, TokenLeft, TransferLicense,
};
use super::write::{author_and_reason, commit_unless_changed, commit_with};
use axum::Json;
use events::ids::{CodeDigest, LicenseId};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    Event, LicenseCancelled, LicenseReissued, LicenseRenewed, LicenseResumed, LicenseSuspended,
    LicenseTokenRecalled, LicenseTransferred, WriteKeyed, WriteSubject,
};
use projector::view::{LicenseState, LicenseView};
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

/// Sets a later end. An expired license becomes active again, and a cancellation is undone.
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

/// Ends a license now or on a date. The device gets a token that ends then, or deletes its token with its next verdict. It can
/// redeem another code afterwards.
#[utoipa::path(post, path = "/v1/licenses/{id}/cancel", tag = "licenses", request_body = CancelLicense,
    params(("id" = LicenseId, Path)), responses((status = 200, body = LicenseDone)))]
pub(super) async fn cancel(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<CancelLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let event = LicenseCancelled { license, ends: end_of_cancellation(body.ends)?, by, reason };
    let Json(done) = commit(&state, key, license, event.into()).await?;
    let LicenseView { device, state: now, cancellation, .. } = &done.license;
    let token = cancellation.as_ref().filter(|_| *now == LicenseState::Expired).and_then(|cancellation| {
        let is_recall =
            |order: &Order| order.directive.kind == OperationKind::SuspendLicense && order.settled.is_none();
        let is_held = state.read(|fold| fold.operations_of(device).any(is_recall));
        is_held.then_some(TokenLeft { device: *device, recalled: true, until: cancellation.offline_until })
    });
    Ok(Json(LicenseDone { token, ..done }))
}

/// Elsewhere 0 is "without end", and a small number is a time in seconds. Neither must end a license at once.
fn end_of_cancellation(ends: Option<Timestamp>) -> Result<Timestamp, Refused> {
    const YEAR_2001: Timestamp = Timestamp::from_millis(978_307_200_000);
    match ends {
        Some(ends) if ends < YEAR_2001 => Err(Refused::malformed(format!(
            "`ends` is {}, expected milliseconds since 1970 or RFC 3339; leave it out to end the license now",
            ends.as_millis()
        ))),
        ends => Ok(ends.unwrap_or(Timestamp::ZERO)),
    }
}

/// Renews, cancels, suspends and resumes many licenses. Each row is done or refused by itself.
#[utoipa::path(post, path = "/v1/license-changes", tag = "licenses", request_body = ChangeLicenses,
    responses((status = 200, body = RowsDone)))]
pub(super) async fn change_licenses(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ChangeLicenses>,
) -> Answer<RowsDone> {
    Refused::unless_some("changes", "licenses", body.changes.len(), ROWS_MAX)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let mut named = std::collections::BTreeSet::new();
    let rows = each_row(body.changes, |row| match named.insert(row.license) {
        true => Ok((
            CodeDigest::from_bytes(*row.license.as_bytes()),
            events_of(&state, row, by.clone(), reason.clone())?,
        )),
        false => Err(Refused::malformed(format!("{} appears twice", row.license))),
    })?;
    commit_rows(&state, key, rows, Decline::UnknownLicense).await.map(Json)
}

fn events_of(state: &ApiState, row: LicenseRow, by: String, reason: String) -> Result<Vec<Event>, Refused> {
    let LicenseRow { license, action, ends } = row;
    Ok(match (action, ends) {
        (LicenseAction::Renew, Some(expires)) => vec![LicenseRenewed { license, expires, by, reason }.into()],
        (LicenseAction::Renew, None) => {
            return Err(Refused::malformed("`renew` needs `ends`; 0 is without end"));
        }
        (LicenseAction::Cancel, _) => {
            vec![LicenseCancelled { license, ends: end_of_cancellation(ends)?, by, reason }.into()]
        }
        (LicenseAction::Suspend | LicenseAction::Resume, Some(_)) => {
            return Err(Refused::malformed("`suspend` and `resume` take no `ends`"));
        }
        (LicenseAction::Resume, None) => vec![LicenseResumed { license, by, reason }.into()],
        (LicenseAction::Suspend, None) => {
            let suspension = LicenseSuspended { license, by: by.clone(), reason: reason.clone() }.into();
            let owner = read(state, &license).ok().map(|license| license.device);
            let recall = owner.map(|device| LicenseTokenRecalled { license, device, by, reason }.into());
            [suspension].into_iter().chain(recall).collect()
        }
    })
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

/// Another code for the same license on the same device, after its card was lost. The former code is void. Codes travel in plain text inside
/// TLS; the log holds only their keyed digests.
#[utoipa::path(post, path = "/v1/licenses/{id}/reissue", tag = "licenses", request_body = ReissueLicense,
    params(("id" = LicenseId, Path)), responses((status = 200, body = LicenseDone)))]
pub(super) async fn reissue(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, seed, .. }: Write<ReissueLicense>,
) -> Answer<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (code, made) = codes::given_or_made(&state, body.code.as_ref(), seed.as_deref())?;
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

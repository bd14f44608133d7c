//! Endpoints that read and change licenses. Every write specifies its result (old and new device, or end date), so it
//! is idempotent.

use super::codes;
use crate::api::ApiState;
use crate::api::billing::ledger::{hold_name, ledger_change_of};
use crate::api::http::extract::{Id, UnchangedSince, Write};
use crate::api::http::freshness::expected_future;
use crate::api::http::refusal::{ApiResult, Refused, each_row};
use crate::api::writes::rows::commit_rows;
use crate::api::writes::write;
use crate::api::writes::write::{author_and_reason, commit_unless_changed, commit_with};
use crate::api::writes::write_guard::with_warning;
use axum::Json;
use events::ids::LicenseId;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{End, HoldName, LedgerChange};
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    CodeVoided, Event, LedgerChanged, LicenseCancelled, LicenseChangeUndone, LicensePaused, LicenseReissued,
    LicenseRenewed, LicenseResumed, LicenseSuspended, LicenseTokenRecalled, LicenseTransferred, PlanChanged,
    WriteKeyed, WriteSubject,
};
use nodes_api::roles::Right;
use nodes_api::{
    CancelLicense, ChangeLicenses, Done, LicenseAction, LicenseDone, LicenseRow, ROWS_MAX, ReissueLicense,
    RenewLicense, RowsDone, SwitchLicense, TokenLeft, TransferLicense,
};
use projector::view::{LicenseState, LicenseView};
use projector::{Command, Decline};

/// The advice for a license that has ended, and whose device has redeemed another code since.
const KEEP_PAID_TIME: &str = "convert its remaining paid time to a code (`muster license cancel … --now --keep-code FILE`), and top up \
    the new license with that code";

pub(in crate::api) async fn show(state: ApiState, Id(id): Id<LicenseId>) -> ApiResult<LicenseView> {
    read(&state, &id).map(Json)
}

pub(in crate::api) async fn transfer(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<TransferLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let from = body.from;
    let event = LicenseTransferred { license, from, to: body.to, by: by.clone(), reason: reason.clone() };
    let recall = LicenseTokenRecalled { license, device: from, by, reason };
    take_away(&state, key, event.into(), recall).await
}

pub(in crate::api) async fn renew(
    state: ApiState,
    Id(license): Id<LicenseId>,
    since: UnchangedSince,
    Write { body, caller, key, .. }: Write<RenewLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let expires = body.expires;
    let event = LicenseRenewed { license, expires, by, reason }.into();
    let warning = state.read(|projector| projector.license_warning(&event));
    let done = commit_unless_changed(&state, key, (WriteSubject::License(license), since), event).await;
    let done = done.map_err(|refused| with_warning(&state, refused, &warning));
    // Leave this check to the projector, since a retry may specify a time that has passed in the meantime.
    let Json(done) = done.map_err(|refused| match refused.is(Decline::Malformed) {
        true => Refused::out_of_bounds(format!(
            "`expires` is {expires}, {}, or 0 for no expiry",
            expected_future(&state)
        )),
        false => refused.with_advice(Decline::DeviceLicensed, KEEP_PAID_TIME),
    })?;
    Ok(Json(LicenseDone { warning, ..answer(&state, license, done)?.0 }))
}

pub(in crate::api) async fn cancel(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<CancelLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let ends = end_of_cancellation(&state, &license, body.ends)?;
    let event = LicenseCancelled { license, ends, by, reason };
    let as_requested = LicenseCancelled { ends: body.ends.unwrap_or_default(), ..event.clone() }.into();
    let unmoved = state.read(|projector| projector.license_warning(&as_requested));
    let Json(done) = commit(&state, key, license, event.into()).await?;
    Ok(Json(LicenseDone { warning: joined([unmoved, done.warning.clone()]), ..done }))
}

/// Validates the end time of a cancellation. Elsewhere 0 means no expiry, and a small number is a time in seconds.
/// Neither must end a license immediately.
///
/// A caller that means the last paid day sends the end of that day, which is some hours after the end of the license.
fn end_of_cancellation(
    state: &ApiState,
    license: &LicenseId,
    ends: Option<Timestamp>,
) -> Result<Timestamp, Refused> {
    const YEAR_2001: Timestamp = Timestamp::from_millis(978_307_200_000);
    match ends {
        Some(ends) if ends < YEAR_2001 => Err(Refused::malformed(format!(
            "`ends` is {}, expected milliseconds since 1970 or RFC 3339; omit it to end the license now",
            ends.as_millis()
        ))),
        Some(ends) => {
            let expires = read(state, license).map(|license| license.expires).ok();
            Ok(expires.filter(|end| *end < ends && ends.millis_since(*end) <= DAY_MILLIS).unwrap_or(ends))
        }
        None => Ok(Timestamp::ZERO),
    }
}

pub(in crate::api) async fn change_licenses(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ChangeLicenses>,
) -> ApiResult<RowsDone> {
    Refused::unless_some("changes", "licenses", body.changes.len(), ROWS_MAX)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    if body.changes.iter().any(|row| row.action == LicenseAction::Void) {
        caller.require(&state, Right::Void)?;
    }
    if body.changes.iter().any(|row| row.action != LicenseAction::Void) {
        state.refuse_reseller("any action but `void` here")?;
    }
    if body.hold.is_some() && !body.use_ledger {
        return Err(Refused::malformed("`hold` requires `use_ledger`"));
    }
    let hold = hold_name(body.hold.as_deref().unwrap_or("unpaid"), &HoldName::ALL)?;
    let to_ledger = |events: Vec<Event>| match events
        .first()
        .filter(|_| body.use_ledger)
        .and_then(|first| ledger_change_of(&state, first, hold))
    {
        Some((license, change)) => vec![
            LedgerChanged {
                license,
                change,
                actor: caller.actor(&state),
                by: by.clone(),
                reason: reason.clone(),
            }
            .into(),
        ],
        None => events.into_iter().map(|event| translated(&state, event)).collect(),
    };
    let mut named = std::collections::BTreeSet::new();
    let rows = each_row(body.changes, |row| match named.insert(row.license) {
        true => Ok((codes::of_id(&row.license), events_of(&state, row, by.clone(), reason.clone())?)),
        false => Err(Refused::malformed(format!("{} appears twice", row.license))),
    })?;
    let rows: Vec<_> = rows.into_iter().map(|(code, events)| (code, to_ledger(events))).collect();
    let warn = |events: &[Event]| state.read(|projector| projector.license_warning(events.first()?));
    let warnings: Vec<_> = rows.iter().map(|(_, events)| warn(events)).collect();
    let mut done = commit_rows(&state, key, rows, Decline::UnknownLicense).await?;
    for (row, warning) in done.rows.iter_mut().zip(warnings) {
        row.warning = warning.filter(|_| row.refused.is_none());
    }
    Ok(Json(done))
}

fn events_of(state: &ApiState, row: LicenseRow, by: String, reason: String) -> Result<Vec<Event>, Refused> {
    let LicenseRow { license, action, ends, plan } = row;
    if plan.is_some() != (action == LicenseAction::ChangePlan) {
        return Err(Refused::malformed("`change_plan` requires `plan`, and no other action accepts it"));
    }
    Ok(match (action, ends) {
        (LicenseAction::Renew, Some(expires)) => vec![LicenseRenewed { license, expires, by, reason }.into()],
        (LicenseAction::Renew, None) => {
            return Err(Refused::malformed("`renew` requires `ends`; 0 means no expiry"));
        }
        (LicenseAction::Cancel, _) => {
            vec![
                LicenseCancelled { license, ends: end_of_cancellation(state, &license, ends)?, by, reason }
                    .into(),
            ]
        }
        (LicenseAction::Pause, Some(until)) => vec![LicensePaused { license, until, by, reason }.into()],
        (LicenseAction::Pause, None) => return Err(Refused::malformed("`pause` requires `ends`")),
        (_, Some(_)) => return Err(Refused::malformed("only `renew`, `cancel` and `pause` accept `ends`")),
        (LicenseAction::ChangePlan, None) => {
            let (name, entitlements) =
                codes::plan_for_change(state, &license, plan.unwrap_or_default(), None)?;
            vec![PlanChanged { license, name, entitlements, starts: Timestamp::ZERO, by, reason }.into()]
        }
        (LicenseAction::Void, None) => vec![CodeVoided { code: codes::of_id(&license), reason }.into()],
        (LicenseAction::Resume, None) => vec![LicenseResumed { license, by, reason }.into()],
        (LicenseAction::Suspend, None) => {
            let suspension = LicenseSuspended { license, by: by.clone(), reason: reason.clone() }.into();
            let owner = read(state, &license)
                .ok()
                .filter(|license| !license.unassigned)
                .map(|license| license.device);
            let recall = owner.map(|device| LicenseTokenRecalled { license, device, by, reason }.into());
            [suspension].into_iter().chain(recall).collect()
        }
    })
}

pub(in crate::api) async fn suspend(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let event = LicenseSuspended { license, by: by.clone(), reason: reason.clone() }.into();
    // For an unknown license, return the projector's error.
    let Ok(LicenseView { device, .. }) = read(&state, &license) else {
        return commit(&state, key, license, event).await;
    };
    take_away(&state, key, event, LicenseTokenRecalled { license, device, by, reason }).await
}

pub(in crate::api) async fn resume(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> ApiResult<LicenseDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, license, LicenseResumed { license, by, reason }.into()).await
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

/// Removes a license from a device, and recalls the device's token.
async fn take_away(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
    recall: LicenseTokenRecalled,
) -> ApiResult<LicenseDone> {
    let LicenseTokenRecalled { license, device, .. } = recall;
    if read(state, &license).is_ok_and(|license| license.unassigned) {
        return commit(state, key, license, event).await;
    }
    let warning = warning(state, &event);
    let done = commit_with(state, key, event, Some(recall.into())).await;
    let done = done.map_err(|refused| with_warning(state, refused, &warning))?;
    let license = read(state, &license)?;
    let token = state.read(|projector| {
        let recall = |order: &&Command| order.directive.kind == OperationKind::SuspendLicense;
        let order = projector.operations_of(&device).rev().find(recall);
        let at_the_latest = projector.stamp().plus_millis(u64::from(license.plan.lease_seconds) * 1_000);
        let until = order.map_or(at_the_latest, |order| order.directive.expires);
        let is_gone = order.is_some_and(|order| order.settled.is_some()) || until <= projector.stamp();
        (!is_gone).then_some(TokenLeft { device, recalled: true, until })
    });
    Ok(Json(LicenseDone {
        index: done.index,
        duplicate: done.duplicate,
        license,
        token,
        code: None,
        warning,
    }))
}

pub(in crate::api) async fn commit(
    state: &ApiState,
    key: Option<WriteKeyed>,
    license: LicenseId,
    event: Event,
) -> ApiResult<LicenseDone> {
    let event = translated(state, event);
    let warning = warning(state, &event);
    let done =
        write::commit(state, key, event).await.map_err(|refused| with_warning(state, refused, &warning));
    let Json(done) = done.map_err(|refused| refused.with_advice(Decline::DeviceLicensed, KEEP_PAID_TIME))?;
    Ok(Json(LicenseDone { warning, ..answer(state, license, done)?.0 }))
}

/// Only a `LedgerChanged` event names its caller, so only it can touch holds that have an owner.
fn translated(state: &ApiState, event: Event) -> Event {
    let translation = state.read(|projector| {
        let (license, change) = match event {
            Event::LicenseResumed(LicenseResumed { license, .. }) if projector.has_v2_hold(&license) => {
                (license, LedgerChange::LiftHold { name: None, reference: None })
            }
            Event::LicensePaused(LicensePaused { license, until, .. }) if projector.has_v2_hold(&license) => {
                (
                    license,
                    LedgerChange::PlaceHold {
                        name: HoldName::Pause,
                        reference: None,
                        starts: None,
                        until: End::At(until),
                    },
                )
            }
            Event::LicenseChangeUndone(LicenseChangeUndone { license, change, .. })
                if projector.is_v2_change(&license, change) =>
            {
                (license, LedgerChange::Undo { change })
            }
            _ => return None,
        };
        projector.license(&license).map(|_| (license, change))
    });
    let Some(((license, change), caller)) = translation.zip(state.caller()) else { return event };
    let description = event.description();
    let [by, reason] =
        [description.author, description.reason].map(|text| text.unwrap_or_default().to_owned());
    LedgerChanged { license, change, actor: caller.actor(state), by, reason }.into()
}

/// The warning of a route that has no conditional writes.
fn warning(state: &ApiState, event: &Event) -> Option<String> {
    let ignored = state.write_request().filter(|request| request.has_condition);
    let ignored =
        ignored.map(|_| "this route ignores `Muster-Unchanged-Since`; those under /v2 honor it".to_owned());
    joined([state.read(|projector| projector.license_warning(event)), ignored])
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

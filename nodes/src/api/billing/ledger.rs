//! Payments, refunds, holds and cancellations.

use super::commit::{ListRow, Target, commit_list};
use super::creation::required;
use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::freshness::expected_future;
use crate::api::http::freshness::require_current;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::codes;
use crate::api::writes::write::author_and_reason;
use events::ids::LicenseId;
use events::limits::TERM_SECONDS_MAX;
use events::time::Timestamp;
use events::vocabulary::LedgerChanged;
use events::vocabulary::billing::{End, HoldName, LedgerChange, ServicePeriod};
use nodes_api::billing::{
    LicenseChanged, LicenseResults, LiftHold, PaymentRow, PlaceHold, RecordPayment, RecordPayments,
    RefundPayment, SetCancellation,
};
use nodes_api::{ROWS_MAX, SwitchLicense, UndoLicenseChange, UseCode};
use projector::{Decline, Projector, features};

pub(in crate::api) async fn record_payment(
    target: Target,
    Write { body, caller, key, .. }: Write<RecordPayment>,
) -> ApiResult<LicenseChanged> {
    let RecordPayment { reference, starts, until, endless, credit_seconds, plan, goodwill, trial, .. } = body;
    let change = payment(PaymentRow {
        license: target.license,
        reference,
        starts,
        until,
        endless,
        credit_seconds,
        plan,
        goodwill,
        trial,
    })?;
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

pub(in crate::api) async fn record_payments(
    state: ApiState,
    Write { body, caller, key, .. }: Write<RecordPayments>,
) -> ApiResult<LicenseResults> {
    Refused::unless_some("payments", "payments", body.payments.len(), ROWS_MAX)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    require_current(&state).await?;
    let actor = caller.actor(&state);
    let row = |row: PaymentRow| {
        let license = row.license;
        let event = LedgerChanged {
            license,
            change: payment(row)?,
            actor: actor.clone(),
            by: by.clone(),
            reason: reason.clone(),
        };
        Ok(ListRow { license, event: event.into(), followers: Vec::new(), note: None })
    };
    commit_list(&state, key, body.payments.into_iter().map(row).collect(), false).await
}

pub(in crate::api) async fn redeem_code(
    target: Target,
    Write { body, caller, key, .. }: Write<UseCode>,
) -> ApiResult<LicenseChanged> {
    let change = LedgerChange::RedeemCode { code: codes::named(&target.state, &body).await? };
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

pub(in crate::api) async fn refund_payment(
    target: Target,
    Write { body, caller, key, .. }: Write<RefundPayment>,
) -> ApiResult<LicenseChanged> {
    let change = LedgerChange::Refund { reference: required("reference", body.reference)? };
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

pub(in crate::api) async fn place_hold(
    target: Target,
    Write { body, caller, key, .. }: Write<PlaceHold>,
) -> ApiResult<LicenseChanged> {
    let name = hold_name(&body.name, &[HoldName::Unpaid, HoldName::Pause, HoldName::Fraud])?;
    if name == HoldName::Pause && body.until.is_none() {
        return Err(Refused::malformed("a pause requires `until`"));
    }
    let reference = body.reference.map(|text| required("reference", text)).transpose()?;
    let change = LedgerChange::PlaceHold {
        name,
        reference,
        starts: body.starts,
        until: end(body.starts, body.until)?,
    };
    let state = target.state.clone();
    target.change_ledger(key, &caller, (body.by, body.reason), change).await.map_err(|refused| match refused
        .is(Decline::Malformed)
    {
        true => Refused::malformed(format!("`until` has passed, {}", expected_future(&state))),
        false => refused,
    })
}

pub(in crate::api) async fn lift_hold(
    target: Target,
    Write { body, caller, key, .. }: Write<LiftHold>,
) -> ApiResult<LicenseChanged> {
    let name = hold_name(&body.name, &HoldName::ALL)?;
    require_liftable(&target.state, &target.license, name)?;
    let reference = body.reference.map(|text| required("reference", text)).transpose()?;
    let change = match body.index {
        Some(index) => {
            let details = target.state.read(|projector| projector.license_details(&target.license));
            let holds = details.ok_or_else(|| Refused::not_found(target.license))?.holds;
            let hold = holds.into_iter().rfind(|hold| hold.index == index && hold.name == name.as_str());
            let hold = hold.ok_or_else(|| Refused::not_found("this hold"))?;
            LedgerChange::LiftOneHold { name, owner: hold.owner, reference: hold.reference }
        }
        None => LedgerChange::LiftHold { name: Some(name), reference },
    };
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

pub(in crate::api) async fn set_cancellation(
    target: Target,
    Write { body, caller, key, .. }: Write<SetCancellation>,
) -> ApiResult<LicenseChanged> {
    let change = match (body.ends, body.at_period_end) {
        (Some(_), true) => return Err(Refused::malformed("expected only one of `ends` and `at_period_end`")),
        (None, true) => LedgerChange::CancelAtPeriodEnd,
        (ends, false) => LedgerChange::Cancel { ends },
    };
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

pub(in crate::api) async fn withdraw_cancellation(
    target: Target,
    Write { body, caller, key, .. }: Write<SwitchLicense>,
) -> ApiResult<LicenseChanged> {
    let change = LedgerChange::WithdrawCancellation;
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

pub(in crate::api) async fn undo_ledger_change(
    target: Target,
    Write { body, caller, key, .. }: Write<UndoLicenseChange>,
) -> ApiResult<LicenseChanged> {
    let change = LedgerChange::Undo { change: body.change };
    target.change_ledger(key, &caller, (body.by, body.reason), change).await
}

/// Before feature level 16, a lift would leave a policy's suspension in place.
pub(in crate::api) fn require_liftable(
    state: &ApiState,
    license: &LicenseId,
    hold: HoldName,
) -> Result<(), Refused> {
    let stays = |it: &Projector| it.is_suspended_by_policy(license) && !it.has_level(features::TIMELINE);
    match hold == HoldName::Suspension && state.read(stays) {
        true => Err(Refused::conflict(
            "suspended_by_policy",
            "a policy has suspended the license, and lifting that needs feature level 16",
            "reverse its case with `muster case decide`, or finish the upgrade",
        )),
        false => Ok(()),
    }
}

fn payment(row: PaymentRow) -> Result<LedgerChange, Refused> {
    let reference = required("reference", row.reference)?;
    let plan = row.plan.map(|plan| codes::short("plan", plan)).transpose()?;
    let has_terms = plan.is_some() || row.goodwill;
    match (row.until, row.endless, row.credit_seconds) {
        _ if row.trial && (plan.is_none() || row.until.is_none()) => {
            Err(Refused::malformed("a trial requires `plan` and `until`"))
        }
        _ if plan.is_some() && row.goodwill && !row.trial => {
            Err(Refused::malformed("goodwill has no `plan`"))
        }
        (None, false, Some(_)) if has_terms => {
            Err(Refused::malformed("only a period has `plan` or `goodwill`"))
        }
        (Some(_), false, None) | (None, true, None) if has_terms => {
            let until = end(row.starts, row.until)?;
            Ok(LedgerChange::RecordPeriod(Box::new(ServicePeriod {
                reference,
                starts: row.starts,
                until,
                plan,
                goodwill: row.goodwill || row.trial,
            })))
        }
        (Some(_), false, None) | (None, true, None) => {
            Ok(LedgerChange::PayPeriod { reference, starts: row.starts, until: end(row.starts, row.until)? })
        }
        (None, false, Some(_)) if row.starts.is_some() => Err(Refused::malformed("credit has no `starts`")),
        (None, false, Some(seconds @ 1..=TERM_SECONDS_MAX)) => {
            Ok(LedgerChange::AddCredit { reference, seconds })
        }
        (None, false, Some(seconds)) => Err(Refused::malformed(format!(
            "`credit_seconds` is {seconds}, expected 1 to {TERM_SECONDS_MAX} (25 years)"
        ))),
        _ => Err(Refused::malformed("expected exactly one of `until`, `endless` and `credit_seconds`")),
    }
}

fn end(starts: Option<Timestamp>, until: Option<Timestamp>) -> Result<End, Refused> {
    match starts.zip(until) {
        Some((starts, until)) if until <= starts => {
            Err(Refused::malformed(format!("`until` is {until}, expected a time after `starts` ({starts})")))
        }
        _ => Ok(until.map_or(End::Never, End::At)),
    }
}

pub(in crate::api) fn hold_name(text: &str, allowed: &[HoldName]) -> Result<HoldName, Refused> {
    allowed.iter().copied().find(|name| name.as_str().eq_ignore_ascii_case(text.trim())).ok_or_else(|| {
        let names: Vec<_> = allowed.iter().map(|name| name.as_str()).collect();
        Refused::malformed(format!("`name`: expected one of {}", names.join(", ")))
    })
}

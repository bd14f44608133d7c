//! Endpoints to look up a case by the number that a customer quotes, to decide cases, and to approve or reject the
//! steps that automation proposes.

use crate::api::ApiState;
use crate::api::devices::reads::from_end;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::http::unknown_names::{self, of_empty_page};
use crate::api::writes::write::{author_and_reason, commit, done, propose};
use axum::Json;
use events::case_number::CaseNumber;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::FlagKind;
use events::vocabulary::{CaseDecided, Event, StepApproved, StepRejected};
use nodes_api::{
    CASES_MAX, CaseDetail, CasePage, CaseQuery, DecideCases, DecidedCase, DecidedCases, Done, StepDecision,
};
use projector::names::same;
use projector::view::FlagSubject;
use projector::{CaseStatus, CaseView, Decline, Outcome, Projector};

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<CaseQuery>,
) -> ApiResult<CasePage> {
    let CaseQuery { open, asks, kind, rule, device, .. } = query.clone();
    // Without a rule, the cursors of the last release stay valid.
    let name = format!("cases {open:?} {asks:?} {kind:?} {device:?}{}", rule.as_deref().unwrap_or_default());
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |projector: &Projector, case: &CaseView| {
        open.is_none_or(|open| open == (case.standing != CaseStatus::Ended))
            && asks.is_none_or(|asks| asks == (case.standing == CaseStatus::Asks))
            && kind.is_none_or(|kind| raises(projector, case) == Some(kind))
            && rule.as_ref().is_none_or(|rule| same(&case.rule_name, rule))
            && !projector.is_in_flag_groups(&case.flag, query.except_groups.as_deref())
    };
    let (cases, next) = state.read(|projector| match device {
        None => from_end(&ask, projector.case_count(), |at| {
            projector.case_numbered(at).filter(|case| is_wanted(projector, case))
        }),
        Some(device) => {
            let theirs = projector.cases_of(&FlagSubject::Device(device));
            let count = u32::try_from(theirs.len()).unwrap_or(u32::MAX);
            from_end(&ask, count, |at| {
                theirs.get(at as usize).filter(|case| is_wanted(projector, case)).cloned()
            })
        }
    });
    let warning = of_empty_page(&state, (&cases, &query.after), |projector| {
        [
            unknown_names::device(projector, device),
            rule.as_ref().and_then(|rule| projector.unknown_rule(rule)),
            unknown_names::expired(projector).filter(|_| open != Some(true)),
        ]
    });
    Ok(Json(CasePage { cases, next, warning }))
}

fn raises(projector: &Projector, case: &CaseView) -> Option<FlagKind> {
    projector.flag(&case.flag)?.raises()
}

pub(in crate::api) async fn show(state: ApiState, Id(number): Id<CaseNumber>) -> ApiResult<CaseDetail> {
    let found = state.read(|projector| {
        let case = projector.case(number)?;
        let slot = case.device.and_then(|device| projector.slot_of(&device));
        let device = slot.and_then(|slot| projector.device(slot));
        let legitimacy = device.as_ref().map(|device| device.legitimacy());
        let is_disputed = raises(projector, &case) == Some(FlagKind::Clone)
            && case.standing != projector::CaseStatus::Ended;
        let terminals = device.filter(|_| is_disputed).map(|it| it.explain().holders).unwrap_or_default();
        let ladders = projector.ladders_of(&case.subject);
        Some(CaseDetail { case, legitimacy, ladders, terminals })
    });
    found.map(Json).ok_or_else(|| Refused::not_found(format!("case {number}")))
}

pub(in crate::api) async fn decide(
    state: ApiState,
    Write { body, caller, key, .. }: Write<DecideCases>,
) -> ApiResult<DecidedCases> {
    Refused::unless_some("cases", "cases", body.cases.len(), CASES_MAX)?;
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    let decided = |case: &CaseNumber| -> Event {
        let (by, reason) = (by.clone(), reason.clone());
        CaseDecided { case: case.at(), decision: body.decision, by, reason }.into()
    };
    let (index, outcomes) = propose(&state, key, body.cases.iter().map(decided).collect()).await?;
    let results = body.cases.iter().zip(&outcomes);
    let cases = results.map(|(&case, outcome)| match done(index, outcome) {
        Ok(done) => DecidedCase { case, done: Some(done), refused: None },
        Err(Refused(refusal)) => {
            let was_decided = *outcome == Outcome::Declined(Decline::CaseWasDecided);
            let instead = if was_decided { instead_of(body.decision) } else { "" };
            DecidedCase { case, done: None, refused: Some(refusal.message + instead) }
        }
    });
    Ok(Json(DecidedCases { cases: cases.collect() }))
}

/// Suggests a command with the same effect as `decision`, for a case that was already decided the other way.
const fn instead_of(decision: Decision) -> &'static str {
    match decision {
        Decision::Reversed => "; to restore the device's service anyway, run `muster device reinstate`",
        Decision::Upheld => "; to restrict the device again, run `muster device restrict`",
    }
}

pub(in crate::api) async fn approve(
    state: ApiState,
    Id(number): Id<CaseNumber>,
    Write { body, caller, key, .. }: Write<StepDecision>,
) -> ApiResult<Done> {
    // With another token of the same name, the caller only repeats its approval.
    crate::api::http::freshness::require_current(&state).await?;
    let earlier = state.read(|projector| projector.approvers_of(number.at()));
    let own = earlier.into_iter().find(|(name, at)| caller.could_act_as(&state, name, *at));
    let approver = own.map_or_else(|| caller.principal(&state).0, |(name, _)| name);
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, StepApproved { case: number.at(), approver, by, reason }.into()).await
}

pub(in crate::api) async fn reject(
    state: ApiState,
    Id(number): Id<CaseNumber>,
    Write { body, caller, key, .. }: Write<StepDecision>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, StepRejected { case: number.at(), by, reason }.into()).await
}

//! Cases: found by the number that a customer reads out, and decided by people. People also allow the steps that
//! automation asks for.

use super::ApiState;
use super::breaker::refuse_unless_known;
use super::cursor::PageRequest;
use super::extract::{Id, QueryParams, Write};
use super::policies::MEANWHILE;
use super::reads::from_end;
use super::refusal::Refused;
use super::shapes::{
    CaseDetail, CasePage, CaseQuery, DecideCases, DecidedCase, DecidedCases, Done, Refusal, StepDecision,
};
use super::unknown_names::{self, of_empty_page};
use super::write::{author_and_reason, commit, done, propose_each};
use crate::leader::founding::LEVEL_THAT_KNOWS_POLICIES;
use axum::Json;
use axum::extract::State;
use events::case_number::CaseNumber;
use events::vocabulary::policy::Decision;
use events::vocabulary::{CaseDecided, Event, StepApproved, StepRejected};
use projector::view::FlagSubject;
use projector::{CaseStanding, CaseView, Decline, Outcome};

/// The most cases that one request may decide.
const CASES_MAX: usize = 1000;

/// Cases, the latest first.
#[utoipa::path(get, path = "/v1/cases", tag = "cases", params(CaseQuery),
    responses((status = 200, body = CasePage), (status = "default", body = Refusal)))]
pub(super) async fn list(
    State(state): State<ApiState>,
    QueryParams(query): QueryParams<CaseQuery>,
) -> Result<Json<CasePage>, Refused> {
    let CaseQuery { open, asks, kind, device, .. } = query.clone();
    let ask = PageRequest::new(
        &state,
        format!("cases {open:?} {asks:?} {kind:?} {device:?}"),
        query.after.as_ref(),
        query.limit,
    )?;
    let is_wanted = |case: &CaseView| {
        open.is_none_or(|open| open == (case.standing != CaseStanding::Ended))
            && asks.is_none_or(|asks| asks == (case.standing == CaseStanding::Asks))
            && kind.is_none_or(|kind| case.kind == kind)
    };
    let (cases, next) = state.deps.projector.read(|fold| match device {
        None => from_end(&ask, fold.case_count(), |at| fold.case_numbered(at).filter(&is_wanted)),
        Some(device) => {
            let theirs = fold.cases_of(&FlagSubject::Device(device));
            let count = u32::try_from(theirs.len()).unwrap_or(u32::MAX);
            from_end(&ask, count, |at| theirs.get(at as usize).filter(|case| is_wanted(case)).cloned())
        }
    });
    let warning = of_empty_page(&state, (&cases, &query.after), |fold| [unknown_names::device(fold, device)]);
    Ok(Json(CasePage { cases, next, warning }))
}

/// One case, by the number that the terminal shows.
#[utoipa::path(get, path = "/v1/cases/{number}", tag = "cases", params(("number" = CaseNumber, Path)),
    responses((status = 200, body = CaseDetail), (status = "default", body = Refusal)))]
pub(super) async fn show(
    State(state): State<ApiState>,
    Id(number): Id<CaseNumber>,
) -> Result<Json<CaseDetail>, Refused> {
    let found = state.deps.projector.read(|fold| {
        let case = fold.case(number)?;
        let slot = case.device.and_then(|device| fold.slot_of(&device));
        let legitimacy = slot.and_then(|slot| fold.device(slot)).map(|device| device.legitimacy());
        let ladders = fold.ladders_of(&case.subject);
        Some(CaseDetail { case, legitimacy, ladders })
    });
    found.map(Json).ok_or_else(|| Refused::not_found(format!("case {number}")))
}

/// Decides cases: `reversed` gives the devices their rights back, `upheld` says that the reaction was right.
#[utoipa::path(post, path = "/v1/cases/decide", tag = "cases", request_body = DecideCases,
    params(("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = DecidedCases), (status = "default", body = Refusal)))]
pub(super) async fn decide(
    State(state): State<ApiState>,
    Write { body, caller, key, .. }: Write<DecideCases>,
) -> Result<Json<DecidedCases>, Refused> {
    refuse_unless_known(&state, LEVEL_THAT_KNOWS_POLICIES, MEANWHILE)?;
    if body.cases.is_empty() || body.cases.len() > CASES_MAX {
        let why = format!("`cases` names {} cases, expected 1 to {CASES_MAX}", body.cases.len());
        return Err(Refused::malformed(why));
    }
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    let decided = |case: &CaseNumber| -> Event {
        let (by, reason) = (by.clone(), reason.clone());
        CaseDecided { case: case.at(), decision: body.decision, by, reason }.into()
    };
    let (index, outcomes) = propose_each(&state, key, body.cases.iter().map(decided)).await?;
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

/// What has the effect of a decision, if somebody decided the case otherwise.
const fn instead_of(decision: Decision) -> &'static str {
    match decision {
        Decision::Reversed => "; `muster device reinstate` gives back what was taken all the same",
        Decision::Upheld => "; `muster device restrict` restricts the device again",
    }
}

/// Allows the step that automation asks for in this case. Where it needs two people, two different callers.
#[utoipa::path(post, path = "/v1/cases/{number}/approve", tag = "cases", request_body = StepDecision,
    params(("number" = CaseNumber, Path), ("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn approve(
    State(state): State<ApiState>,
    Id(number): Id<CaseNumber>,
    Write { body, caller, key, .. }: Write<StepDecision>,
) -> Result<Json<Done>, Refused> {
    let approver = caller.name.clone();
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, StepApproved { case: number.at(), approver, by, reason }.into()).await
}

/// Does not allow the step that automation asks for in this case.
#[utoipa::path(post, path = "/v1/cases/{number}/reject", tag = "cases", request_body = StepDecision,
    params(("number" = CaseNumber, Path), ("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn reject(
    State(state): State<ApiState>,
    Id(number): Id<CaseNumber>,
    Write { body, caller, key, .. }: Write<StepDecision>,
) -> Result<Json<Done>, Refused> {
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    commit(&state, key, StepRejected { case: number.at(), by, reason }.into()).await
}

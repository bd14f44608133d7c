//! Endpoints to review, release or drop the policy steps that the circuit breaker has put on hold.

use crate::api::ApiState;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::http::unknown_names::of_empty_page;
use crate::api::writes::write::{author_and_reason, done, propose, words};
use axum::Json;
use events::ids::FlagId;
use events::vocabulary::{Event, HeldStepAllowed, HeldStepDropped, WriteKeyed};
use nodes_api::{DropHeld, HeldPage, HeldQuery, HeldStepsAnswer, RefusedStep, ReleaseHeld};
use projector::HeldStep;
use projector::names::{self, same};
use std::collections::BTreeSet;

/// The maximum number of flags per request.
const FLAGS_MAX: usize = 1000;

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<HeldQuery>,
) -> ApiResult<HeldPage> {
    let HeldQuery { policy, rule, .. } = &query;
    // With `None`, a cursor stays valid between nodes of 0.5.0 and newer ones.
    let name = format!("held {policy:?} None None{}", rule.as_deref().unwrap_or_default());
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let is_wanted = |held: &HeldStep| {
        policy.as_ref().is_none_or(|policy| same(&held.policy, policy))
            && rule.as_ref().is_none_or(|wanted| same(&held.rule_name, wanted))
    };
    let held = state.read(|projector| {
        let mut held = projector.held_steps();
        held.retain(|(_, held)| {
            is_wanted(held) && !projector.is_in_flag_groups(&held.flag, query.except_groups.as_deref())
        });
        held
    });
    let count = u32::try_from(held.len()).unwrap_or(u32::MAX);
    let mut rest = held.into_iter().filter(|(flag, _)| u64::from(*flag) >= ask.from);
    let steps: Vec<_> = rest.by_ref().take(ask.limit).map(|(_, held)| held).collect();
    let next = rest.next().map(|(flag, _)| ask.next(u64::from(flag)));
    let warning = of_empty_page(&state, (&steps, &query.after), |projector| {
        [
            policy.as_ref().and_then(|policy| projector.unknown_policy(policy)),
            rule.as_ref().and_then(|rule| projector.unknown_rule(rule)),
        ]
    });
    Ok(Json(HeldPage { count, steps, next, warning }))
}

pub(in crate::api) async fn release(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ReleaseHeld>,
) -> ApiResult<HeldStepsAnswer> {
    let ReleaseHeld { flags, policy, by, reason } = body;
    let policy = policy.map(|policy| words("policy", names::key(&policy))).transpose()?;
    let (by, reason) = author_and_reason(&caller, Some(by), reason)?;
    let allowed = |flag| {
        let (policy, by, reason) = (policy.clone(), by.clone(), reason.clone());
        HeldStepAllowed { flag, policy, by, reason }.into()
    };
    answer(&state, key, flags, allowed).await
}

pub(in crate::api) async fn drop_steps(
    state: ApiState,
    Write { body, caller, key, .. }: Write<DropHeld>,
) -> ApiResult<HeldStepsAnswer> {
    let DropHeld { flags, by, reason } = body;
    let (by, reason) = author_and_reason(&caller, Some(by), reason)?;
    let dropped = |flag| HeldStepDropped { flag, by: by.clone(), reason: reason.clone() }.into();
    answer(&state, key, flags, dropped).await
}

/// Proposes one event for each flag.
async fn answer(
    state: &ApiState,
    key: Option<WriteKeyed>,
    mut flags: Vec<FlagId>,
    event: impl Fn(FlagId) -> Event,
) -> ApiResult<HeldStepsAnswer> {
    Refused::unless_some("flags", "findings", flags.len(), FLAGS_MAX)?;
    let mut named = BTreeSet::new();
    flags.retain(|flag| named.insert(*flag));
    let (index, outcomes) = propose(state, key, flags.iter().map(|flag| event(*flag)).collect()).await?;
    let mut answered = HeldStepsAnswer { index, done: Vec::new(), refused: Vec::new() };
    for (flag, outcome) in flags.into_iter().zip(&outcomes) {
        match done(index, outcome) {
            Ok(_) => answered.done.push(flag),
            Err(Refused(refusal)) => answered.refused.push(RefusedStep { flag, why: refusal.message }),
        }
    }
    Ok(Json(answered))
}

//! Endpoints to review and decide all flags, cases and held steps of a rule at once.

use crate::api::ApiState;
use crate::api::auth::write_limits::limit_reach;
use crate::api::http::extract::{QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, propose, words};
use crate::api::writes::write_guard;
use axum::Json;
use events::ids::LogIndex;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::FlagKind;
use events::vocabulary::{Event, WriteKeyed};
use nodes_api::roles::Right;
use nodes_api::{DecideFlagGroup, DecidedFlagGroup, FlagGroupQuery, RefusalCode};
use projector::view::FlagGroups;

/// An entry gets no further subject once it has this many events.
const EVENTS_PER_ENTRY: usize = 500;

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<FlagGroupQuery>,
) -> ApiResult<FlagGroups> {
    let rule = query.rule.map(|rule| known_rule(&state, rule)).transpose()?;
    Ok(Json(state.read(|projector| projector.flag_groups(rule.as_deref(), query.only_stopped == Some(true)))))
}

pub(in crate::api) async fn decide(
    state: ApiState,
    Write { body, caller, key, .. }: Write<DecideFlagGroup>,
) -> ApiResult<DecidedFlagGroup> {
    let DecideFlagGroup { rule, through, decision, by, reason } = body;
    let (by, reason) = author_and_reason(&caller, Some(by), reason)?;
    require_applied(&state, through).await?;
    let rule = known_rule(&state, rule)?;
    let plan =
        || state.read(|projector| projector.flag_group_decision(&rule, through, decision, &by, &reason));
    let (group, subjects) = plan();
    caller.require(&state, Right::Assist)?;
    if decision == Decision::Upheld && group.held > 0 {
        caller.require(&state, Right::Operate)?;
        // A repeated request gets the same id, and a later incident of this rule gets another.
        write_guard::treat_as_list(&state, format!("flag group {}", group.latest.as_millis()));
    }
    let events = subjects.concat();
    limit_reach(&state, &caller, &events)?;
    write_guard::check_all_parts(&state, &caller, &events)?;
    let mut index = propose_in_parts(&state, key, subjects).await?;
    if decision == Decision::Reversed {
        // Automation may have taken a step just before its flag was closed.
        index = index.max(propose_in_parts(&state, None, plan().1).await?);
    }
    let remaining = plan().0.flags.values().sum();
    Ok(Json(DecidedFlagGroup { index: index.unwrap_or(through), group, remaining }))
}

/// A node that is behind would decide only a part of what the caller saw.
async fn require_applied(state: &ApiState, index: LogIndex) -> Result<(), Refused> {
    state.caught_up(index).await;
    if state.read(|projector| projector.applied() >= index) {
        return Ok(());
    }
    Err(Refused::new(
        RefusalCode::Unavailable,
        format!("this node has not reached log index {index}"),
        "take `through` from GET /v1/flag-groups, and retry the request",
    ))
}

/// A rule that was removed can still have flags.
fn known_rule(state: &ApiState, rule: String) -> Result<String, Refused> {
    let rule = words("rule", rule)?;
    state.read(|projector| {
        let rules = projector.rules().into_iter().flat_map(|set| set.iter()).map(|it| it.name.as_str());
        let kinds = FlagKind::ALL.iter().map(|kind| kind.as_str());
        let mut known = rules.chain(kinds).chain(projector.flags().map(|flag| flag.breaker_name()));
        if known.any(|name| name == rule) {
            return Ok(rule);
        }
        let why = format!("the rule `{rule}` was not found");
        Err(Refused::new(RefusalCode::NotFound, why, "`muster rule list` shows the names"))
    })
}

/// Keeps each subject's events in one entry, so that a repeated request finds all that an interrupted one left. Returns
/// the index of the last entry, if there is one.
async fn propose_in_parts(
    state: &ApiState,
    mut key: Option<WriteKeyed>,
    subjects: Vec<Vec<Event>>,
) -> Result<Option<LogIndex>, Refused> {
    let mut subjects = subjects.into_iter();
    let mut last = None;
    let mut waiting = None;
    while subjects.len() > 0 || key.is_some() {
        let mut part = Vec::new();
        while part.len() < EVENTS_PER_ENTRY
            && let Some(events) = subjects.next()
        {
            part.extend(events);
        }
        let key = key.take_if(|_| subjects.len() == 0);
        match propose(state, key, part).await {
            Err(refused) if refused.0.large_change.is_some() => waiting = Some(refused),
            proposed => last = Some(proposed?.0),
        }
    }
    waiting.map_or(Ok(last), Err)
}

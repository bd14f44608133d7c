//! Endpoints to list bulk changes, confirm or reject pending ones, and undo applied ones. Each action requires the same
//! permission as the original change.

use super::write::{author_and_reason, done, propose};
use super::write_guard::{check_all_parts, require_number, stop_if_dry_run};
use crate::api::ApiState;
use crate::api::auth::access::Caller;
use crate::api::auth::write_limits::{FEW_DEVICES_AT_ONCE, limit_reach};
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use axum::Json;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::{Event, LargeChangeConfirmed, LargeChangeRejected, LargeChangeUndone};
use nodes_api::roles::Right;
use nodes_api::{BulkChangeDecision, BulkChangeDone, BulkChangePage, BulkChangeQuery, UNDO_UNFINISHED};
use projector::view::{BulkChangeStatus, BulkChangeView, ImpactEffect, is_harmful_undo};
use projector::{Decline, Outcome};
use std::time::Duration;
use tokio::time::Instant;

/// An applied change is listed as current for this long.
const CURRENT_MILLIS: u64 = 86_400_000;
/// Terminals per log entry of an undo. Heartbeats wait while the projector applies the entry.
const UNDONE_AT_ONCE: usize = 250;
/// A larger undo takes several requests, so that none of them times out.
const UNDONE_PER_REQUEST: usize = 40 * UNDONE_AT_ONCE;

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<BulkChangeQuery>,
) -> ApiResult<BulkChangePage> {
    let BulkChangeQuery { standing, current, .. } = query;
    let name = format!("large changes {standing:?} {current:?}");
    let ask = PageRequest::new(&state, name, query.after.as_ref(), query.limit)?;
    let (all, now) =
        state.read(|projector| (projector.large_changes().collect::<Vec<_>>(), projector.stamp()));
    let wanted = all.into_iter().filter(|(id, own, _)| {
        (ask.from == 0 || *id <= ask.from) && standing.is_none_or(|wanted| wanted == *own)
    });
    let mut views = wanted.filter_map(|(id, standing, changed_at)| {
        let is_recent = now.millis_since(changed_at) < CURRENT_MILLIS;
        let view = (current != Some(true) || is_recent)
            .then(|| state.read(|projector| projector.large_change(id)))??;
        let is_current = standing == BulkChangeStatus::Waiting || is_recent && view.can_be_undone;
        current.is_none_or(|current| current == is_current).then_some(view)
    });
    let large_changes = views.by_ref().take(ask.limit).map(|view| with_actions(&state, view)).collect();
    Ok(Json(BulkChangePage { large_changes, next: views.next().map(|view| ask.next(view.id)) }))
}

pub(in crate::api) async fn show(state: ApiState, Id(id): Id<LogIndex>) -> ApiResult<BulkChangeView> {
    let brief = read(&state, id).await?;
    Ok(Json(with_actions(
        &state,
        state.read(|projector| projector.large_change_in_detail(id)).unwrap_or(brief),
    )))
}

pub(in crate::api) async fn confirm(
    state: ApiState,
    Id(id): Id<LogIndex>,
    Write { body, caller, key, .. }: Write<BulkChangeDecision>,
) -> ApiResult<BulkChangeDone> {
    let change = read_for(&state, &caller, id).await?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (confirmer, is_person) = caller.principal(&state);
    if !is_second_approver(&state, &caller, &change) {
        return Err(Refused::declined(Decline::SamePerson));
    }
    let mut events = Vec::new();
    if let Some((held, impact)) = state.read(|projector| projector.held_events(id)) {
        stop_if_dry_run(&state, &impact)?;
        // The confirmation does not cover anything that the author added after the approver was prompted.
        require_number(&state, &impact, impact.count.min(change.impact.count))?;
        let waited = freshness::now(&state).millis_since(change.asked.at);
        events.extend(held.into_iter().map(|event| postponed(event, waited)));
    }
    let guarded = u16::try_from(events.len()).unwrap_or(u16::MAX);
    events.insert(
        0,
        LargeChangeConfirmed { large_change: id, guarded, confirmer, is_person, by, reason }.into(),
    );
    let (index, outcomes) = propose(&state, key, events).await?;
    answer(&state, id, index, &outcomes).await
}

pub(in crate::api) async fn reject(
    state: ApiState,
    Id(id): Id<LogIndex>,
    Write { body, caller, key, .. }: Write<BulkChangeDecision>,
) -> ApiResult<BulkChangeDone> {
    read_for(&state, &caller, id).await?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let rejected = LargeChangeRejected { large_change: id, by, reason };
    let (index, outcomes) = propose(&state, key, vec![rejected.into()]).await?;
    answer(&state, id, index, &outcomes).await
}

pub(in crate::api) async fn undo(
    state: ApiState,
    Id(id): Id<LogIndex>,
    Write { body, caller, mut key, .. }: Write<BulkChangeDecision>,
) -> ApiResult<BulkChangeDone> {
    let pauses_at = Instant::now() + Duration::from_millis(state.deps.config.api.limits.request_ms_max / 2);
    let change = read_for(&state, &caller, id).await?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let mut left: Vec<_> = state.read(|projector| projector.undo_of(id, &by, &reason).collect());
    let is_undone = change.standing == BulkChangeStatus::Undone;
    let left_alone =
        if is_undone { Vec::new() } else { state.read(|projector| projector.left_alone_by_undo(id)) };
    if left.is_empty() && !is_undone {
        let mut refused = Refused::declined(Decline::NothingToUndo);
        if let Some(first) = left_alone.first() {
            refused.0.what_to_do = format!(
                "undo later changes first. Items left unchanged: {}; for example, {first}",
                left_alone.len()
            );
        }
        return Err(refused);
    }
    if left.iter().flatten().any(|event| matches!(event, Event::StolenMarkLifted(_))) {
        caller.require(&state, Right::Operate)?;
    }
    if !caller.may(Right::Many) {
        limit_reach(&state, &caller, &left.concat())?;
    }
    let actor = caller.actor(&state);
    for event in left.iter_mut().flatten() {
        if let Event::LedgerChanged(event) = event {
            event.actor = actor.clone();
        }
    }
    let harmful: Vec<_> = left.iter().flatten().filter(|event| is_harmful_undo(event)).cloned().collect();
    check_all_parts(&state, &caller, &harmful)?;
    let (mut all, mut waiting, count) = (Vec::new(), None, left.len());
    loop {
        // Parts that were rejected or await approval would come first in the next request too.
        let is_applied = waiting.is_none() && all.iter().all(|it| !matches!(it, Outcome::Declined(_)));
        let has_used_its_share = count - left.len() >= UNDONE_PER_REQUEST || Instant::now() > pauses_at;
        if is_applied && has_used_its_share && left.len() < count {
            let progress = format!("{} items are left to undo", left.len());
            return Err(Refused::conflict(UNDO_UNFINISHED, progress, "repeat the request"));
        }
        let part = left.split_off(left.len().saturating_sub(UNDONE_AT_ONCE));
        let is_last = left.is_empty();
        // The change is not marked as undone while part of its undo awaits approval.
        let is_complete = is_last && waiting.is_none();
        let head =
            LargeChangeUndone { large_change: id, is_complete, by: by.clone(), reason: reason.clone() };
        let events = [head.into()].into_iter().chain(part.into_iter().flatten()).collect();
        let (index, outcomes) = match propose(&state, key.take_if(|_| is_last), events).await {
            Err(refused) if refused.0.large_change.is_some() && !is_last => {
                waiting = Some(refused);
                continue;
            }
            proposed => proposed?,
        };
        if let Some(refused) = waiting.take_if(|_| is_last) {
            return Err(refused);
        }
        let goes_on = !is_last && outcomes.first() == Some(&Outcome::Accepted);
        all.retain(|outcome| *outcome != Outcome::Accepted);
        all.splice(..0, outcomes);
        if !goes_on {
            let Json(done) = answer(&state, id, index, &all).await?;
            return Ok(Json(BulkChangeDone { left_alone, ..done }));
        }
    }
}

/// Shifts an event's expiry, so that a one-hour ban lasts an hour however long it awaited approval.
fn postponed(mut event: Event, millis: u64) -> Event {
    let end = match &mut event {
        Event::SourceBanned(ban) => &mut ban.until,
        Event::OperationOrdered(order) => &mut order.expires,
        Event::ChallengeOrdered(order) => &mut order.expires,
        _ => return event,
    };
    if *end != Timestamp::ZERO {
        *end = end.plus_millis(millis);
    }
    event
}

/// The first outcome belongs to the decision, and the others to the events that it triggered.
async fn answer(
    state: &ApiState,
    id: LogIndex,
    index: LogIndex,
    outcomes: &[Outcome],
) -> ApiResult<BulkChangeDone> {
    let decided = done(index, outcomes.first().unwrap_or(&Outcome::Duplicate))?;
    let mut refused = outcomes.iter().filter_map(|outcome| done(index, outcome).err());
    let first = refused.next().map(|Refused(first)| first);
    let warning = first.as_ref().map(|first| {
        format!("{} of its parts were rejected, the first because {}", 1 + refused.count(), first.message)
    });
    let large_change = read(state, id).await?;
    Ok(Json(BulkChangeDone {
        index: decided.index,
        duplicate: decided.duplicate,
        large_change,
        warning,
        rejection_reason: first.map(|first| first.reason),
        left_alone: Vec::new(),
    }))
}

async fn read_for(state: &ApiState, caller: &Caller, id: LogIndex) -> Result<BulkChangeView, Refused> {
    let change = read(state, id).await?;
    // The response contains the change, so a caller without read permission can decide only their own changes.
    if !caller.is_author_of(state, &change) {
        caller.require(state, Right::Read).map_err(|mut refused| {
            "ask its author, or someone who is permitted to make such a change"
                .clone_into(&mut refused.0.what_to_do);
            refused
        })?;
    }
    caller.require(state, right_for(&change))?;
    Ok(change)
}

fn is_second_approver(state: &ApiState, caller: &Caller, change: &BulkChangeView) -> bool {
    let (name, is_person) = caller.principal(state);
    state.read(|projector| projector.is_second_person(change.id, &name, is_person))
        && !caller.could_act_as(state, &change.author, change.asked.at)
}

fn right_for(change: &BulkChangeView) -> Right {
    Right::named(&change.right).unwrap_or(Right::Administer)
}

/// Adds what the caller may do with the change.
fn with_actions(state: &ApiState, change: BulkChangeView) -> BulkChangeView {
    let Some(caller) = state.caller() else { return change };
    let (has_right, waits) = (caller.may(right_for(&change)), change.waits_until.is_some());
    let is_void = |effect: &&ImpactEffect| effect.effect == "code_voided";
    let devices =
        change.impact.total() - change.impact.effects.iter().find(is_void).map_or(0, |codes| codes.count);
    let reaches = caller.may(Right::Many) || devices as usize <= FEW_DEVICES_AT_ONCE;
    let actions = [
        ("confirm", waits && reaches && is_second_approver(state, caller, &change)),
        ("reject", waits),
        ("undo", change.can_be_undone && reaches),
    ];
    let allowed = actions.into_iter().filter(|(_, is_possible)| has_right && *is_possible);
    BulkChangeView { actions: Some(allowed.map(|(action, _)| action.to_owned()).collect()), ..change }
}

/// The id is a log index, which this node may not have applied yet.
async fn read(state: &ApiState, id: LogIndex) -> Result<BulkChangeView, Refused> {
    state.caught_up(id).await;
    state.read(|projector| projector.large_change(id)).ok_or_else(|| {
        match state.read(|projector| projector.retention().has_expired(id)) {
            true => Refused::new(
                nodes_api::RefusalCode::NotFound,
                format!("log index {id} has expired, and any bulk change with it"),
                "change the devices or licenses directly",
            ),
            false => Refused::not_found(format!("bulk change {id}")),
        }
    })
}

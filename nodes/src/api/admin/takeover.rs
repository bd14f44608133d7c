//! Endpoints that start a new generation: after a manual restore, to take over from another cluster, or to lift a fence.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{commit, propose};
use crate::fence::Closed;
use axum::Json;
use events::ids::Generation;
use events::vocabulary::Event;
use nodes_api::{DeclareRestore, Done, RefusalCode, TakeOver};
use nodes_storage::backup::{RestoreNote, generation_at};
use projector::Projector;

/// Generations only rise, so a mistyped one must not be far ahead of the clock.
const AHEAD_SECONDS_MAX: u32 = 2 * 365 * 86_400;
const NAME_THE_OTHER: &str = "to undo a recovery that is unknown to this cluster, pass its generation as \
    `--replace`; it is the `generation` in the `backup.json` of that cluster's backups";

/// Refuses a request on a node that is fenced, or that was restored and has not taken over.
pub(in crate::api) fn require_open(state: &ApiState) -> Result<(), Refused> {
    let refuse = |why: Closed| {
        Refused::new(
            RefusalCode::Unavailable,
            why.to_string(),
            "use the current cluster; see docs/reference/restore.md",
        )
    };
    state.deps.generations.fence.closed().map_or(Ok(()), |why| Err(refuse(why)))
}

/// The proposer enforces the fence. This check only gives better advice than its error.
pub(in crate::api) fn require_writable(state: &ApiState, events: &[Event]) -> Result<(), Refused> {
    let is_temporary = state.deps.generations.fence.closed() == Some(Closed::Restoring);
    let starts_generation = events.iter().any(|event| matches!(event, Event::ClusterCreated(_)));
    if is_temporary || starts_generation { Ok(()) } else { require_open(state) }
}

pub(in crate::api) fn refuse_rehearsal(state: &ApiState) -> Result<(), Refused> {
    match state.deps.generations.fence.is_rehearsal {
        true => Err(Refused::conflict(
            "rehearsal",
            "this cluster is a rehearsal",
            "restore without `--rehearsal`",
        )),
        false => Ok(()),
    }
}

pub(in crate::api) async fn restored(
    state: ApiState,
    Write { key, body: DeclareRestore {}, .. }: Write<DeclareRestore>,
) -> ApiResult<Done> {
    require_open(&state)?;
    let (generations, note) = (&state.deps.generations, RestoreNote::default());
    let parent = generations.fence.generation();
    let done = commit(&state, key, generations.events(generations.next(&note), &note).remove(0)).await?;
    if generations.fence.generation() > parent {
        generations.fence.propose_takeover(generations.takeover(parent, &note).await);
    }
    Ok(done)
}

pub(in crate::api) async fn take_over(
    state: ApiState,
    Write { body, .. }: Write<TakeOver>,
) -> ApiResult<Done> {
    refuse_rehearsal(&state)?;
    freshness::require_current(&state).await?;
    let (generations, fence) = (&state.deps.generations, &state.deps.generations.fence);
    let (own, record, closed) = (fence.generation(), fence.record(), fence.closed());
    let mut rivals = fence.sightings.lock().rivals();
    let warning =
        rivals.iter().find(|it| it.generation.is_none()).map(|it| format!("{it} is running; stop it"));
    let is_current = |it: Generation| record.replacing(it).is_none() && (it != own || closed.is_some());
    rivals.retain(|rival| rival.generation.map_or(closed.is_some(), is_current));
    // The cluster that replaced this one may have revoked the caller.
    let is_replaced = matches!(closed, Some(Closed::Replaced { .. } | Closed::Yielding));
    if let Some(rival) = rivals.first().filter(|_| is_replaced || !body.force) {
        let what_to_do =
            "stop that cluster first, or run `muster backup take-over` if this one is not fenced";
        return Err(Refused::conflict("other_cluster_running", format!("{rival} is serving"), what_to_do));
    }
    // The statement is missing if an earlier attempt failed after its commit, or the restore was before 0.3.0.
    let lacks_statement = own > Generation::FIRST && record.statement_of(own).is_none();
    let named = body.replace.filter(|it| *it != own && record.replacing(*it).is_none());
    let latest = generation_at(state.deps.clock_guard.now()).saturating_add(AHEAD_SECONDS_MAX);
    if named.is_some_and(|it| !(Generation::FIRST..=latest).contains(&it)) {
        return Err(Refused::out_of_bounds("replace"));
    }
    let needs_generation = closed.is_some() || !rivals.is_empty() || named.is_some();
    if !needs_generation && !body.force && record.statement_of(own).is_none() {
        return Err(Refused::conflict("not_fenced", "this cluster is not fenced", NAME_THE_OTHER));
    }
    let mut note = generations.restore_note().unwrap_or_default();
    note.seen.extend(named);
    let mut index = state.read(Projector::applied);
    if needs_generation {
        let generation = generations.next(&note);
        (index, _) = propose(&state, None, generations.events(generation, &note)).await?;
        if fence.generation() < generation {
            return Err(incomplete("this node has not applied the new generation"));
        }
    }
    if needs_generation || lacks_statement {
        fence.force_takeover(generations.takeover(own, &note).await);
    }
    fence.save().await.map_err(incomplete)?;
    let (mut stored, voters) = (generations.share().await, state.deps.roster.voters());
    stored.insert(state.deps.config.node);
    if 2 * stored.intersection(&voters).count() <= voters.len() {
        return Err(incomplete("fewer than a majority of the voters have stored the statement"));
    }
    let duplicate = !needs_generation && !lacks_statement;
    let warning =
        warning.or_else(|| (duplicate && body.replace.is_none()).then(|| NAME_THE_OTHER.to_owned()));
    Ok(Json(Done { index, duplicate, warning }))
}

fn incomplete(why: impl std::fmt::Display) -> Refused {
    Refused::new(RefusalCode::Unknown, format!("the takeover may be incomplete: {why}"), "repeat the request")
}

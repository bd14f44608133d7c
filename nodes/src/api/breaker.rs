//! What people decide about flags and the breaker.

use super::ApiState;
use super::extract::{Id, Write};
use super::refusal::Refused;
use super::shapes::{ClearFlag, Done, Refusal, RefusalCode, SetBreaker};
use super::write::{author_and_reason, commit};
use axum::Json;
use axum::extract::State;
use events::ids::FlagId;
use events::vocabulary::{BreakerReset, BreakerTripped, FlagCleared};

/// The levels of state with which members know [`BreakerReset`] and [`BreakerTripped`].
const LEVEL_THAT_KNOWS_RESETS: u16 = 6;
const LEVEL_THAT_KNOWS_TRIPS: u16 = 8;

/// Closes a flag that a person looked at.
#[utoipa::path(post, path = "/v1/flags/{id}/clear", tag = "flags", request_body = ClearFlag,
    params(("id" = FlagId, Path), ("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn clear_flag(
    State(state): State<ApiState>,
    Id(flag): Id<FlagId>,
    Write { body: clear, caller, key, .. }: Write<ClearFlag>,
) -> Result<Json<Done>, Refused> {
    let (by, reason) = author_and_reason(&caller, Some(clear.by), clear.reason)?;
    commit(&state, key, FlagCleared { flag, by, reason }.into()).await
}

/// Lets automation continue after the blast-radius breaker or a person stopped it, and a person checked what it
/// restricted.
#[utoipa::path(post, path = "/v1/breaker/reset", tag = "operations", request_body = SetBreaker,
    params(("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn reset_breaker(
    State(state): State<ApiState>,
    Write { body: reset, caller, key, .. }: Write<SetBreaker>,
) -> Result<Json<Done>, Refused> {
    let meanwhile = "the breaker closes by itself when its window has passed";
    refuse_unless_known(&state, LEVEL_THAT_KNOWS_RESETS, meanwhile)?;
    let (by, reason) = author_and_reason(&caller, Some(reset.by), reset.reason)?;
    commit(&state, key, BreakerReset { by, reason }.into()).await
}

/// Stops automation until a person resets the breaker. Flags are raised all the same, and people may order what they want.
#[utoipa::path(post, path = "/v1/breaker/trip", tag = "operations", request_body = SetBreaker,
    params(("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn trip_breaker(
    State(state): State<ApiState>,
    Write { body: trip, caller, key, .. }: Write<SetBreaker>,
) -> Result<Json<Done>, Refused> {
    let meanwhile = "automation restricts no more than the breaker allows";
    refuse_unless_known(&state, LEVEL_THAT_KNOWS_TRIPS, meanwhile)?;
    let (by, reason) = author_and_reason(&caller, Some(trip.by), trip.reason)?;
    commit(&state, key, BreakerTripped { by, reason }.into()).await
}

/// Refuses unless all members know the event: a member that does not would halt at it.
pub(super) fn refuse_unless_known(state: &ApiState, level: u16, meanwhile: &str) -> Result<(), Refused> {
    let Some(member) = state.deps.checkpoint_signer.levels.below(level) else { return Ok(()) };
    let why = format!(
        "node {member} is not known to run a version that knows this event, and would halt at it: it runs an older one, or \
         was never reachable from this node"
    );
    let what_to_do = format!(
        "upgrade that member, or let it be reached once, then post it again; {meanwhile}, and a person may restrict and \
         reinstate meanwhile"
    );
    Err(Refused::new(RefusalCode::Unavailable, why, what_to_do))
}

/// Refuses unless the rules of this level are in force.
pub(super) fn refuse_unless_raised(state: &ApiState, level: u16, what: &str) -> Result<(), Refused> {
    if state.deps.projector.read(|fold| fold.has_level(level)) {
        return Ok(());
    }
    let why = format!("{what} needs state level {level}, and not every member is known to have it");
    let what_to_do = "upgrade all members (`muster cluster status` names the older ones), then send it again";
    Err(Refused::new(RefusalCode::Unavailable, why, what_to_do))
}

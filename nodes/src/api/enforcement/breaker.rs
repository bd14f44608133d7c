//! Circuit breaker endpoints, with which operators stop and resume automation.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::refusal::ApiResult;
use crate::api::writes::write::{author_and_reason, commit};
use events::vocabulary::{BreakerReset, BreakerTripped};
use nodes_api::{Done, SetBreaker};

/// Resets the circuit breaker, so that automation resumes. Review the devices that automation restricted
/// first.
#[utoipa::path(post, path = "/v1/breaker/reset", tag = "operations", request_body = SetBreaker,
    responses((status = 200, body = Done)))]
pub(in crate::api) async fn reset_breaker(
    state: ApiState,
    Write { body: reset, caller, key, .. }: Write<SetBreaker>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(reset.by), reset.reason)?;
    commit(&state, key, BreakerReset { by, reason }.into()).await
}

/// Stops automation until an operator resets the circuit breaker. Flags are still raised, and operators can
/// still issue commands.
#[utoipa::path(post, path = "/v1/breaker/trip", tag = "operations", request_body = SetBreaker,
    responses((status = 200, body = Done)))]
pub(in crate::api) async fn trip_breaker(
    state: ApiState,
    Write { body: trip, caller, key, .. }: Write<SetBreaker>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(trip.by), trip.reason)?;
    commit(&state, key, BreakerTripped { by, reason }.into()).await
}

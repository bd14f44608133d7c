//! Circuit breaker endpoints, with which operators stop and resume automation.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::refusal::ApiResult;
use crate::api::writes::write::{author_and_reason, commit};
use events::vocabulary::{BreakerReset, BreakerTripped};
use nodes_api::{Done, SetBreaker};

pub(in crate::api) async fn reset_breaker(
    state: ApiState,
    Write { body: reset, caller, key, .. }: Write<SetBreaker>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(reset.by), reset.reason)?;
    commit(&state, key, BreakerReset { by, reason }.into()).await
}

pub(in crate::api) async fn trip_breaker(
    state: ApiState,
    Write { body: trip, caller, key, .. }: Write<SetBreaker>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, Some(trip.by), trip.reason)?;
    commit(&state, key, BreakerTripped { by, reason }.into()).await
}

//! Changes the heartbeat interval of the running cluster.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit};
use crate::config::HEARTBEAT_MS;
use events::span::in_words;
use events::vocabulary::HeartbeatIntervalSet;
use nodes_api::{Done, SetHeartbeatInterval};
use projector::{Decline, Projector};

pub(in crate::api) async fn set(
    state: ApiState,
    Write { body, caller, key, .. }: Write<SetHeartbeatInterval>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    if !HEARTBEAT_MS.contains(&body.heartbeat_ms) {
        let (shortest, longest) = HEARTBEAT_MS.into_inner();
        return Err(Refused::malformed(format!(
            "`heartbeat_ms`: expected {shortest} to {longest} milliseconds"
        )));
    }
    let shortest = state.read(|projector| projector.catalog().min_by_key(|plan| plan.lease_seconds));
    shortest.map_or(Ok(()), |plan| check_lease(&plan.name, plan.lease_seconds, body.heartbeat_ms))?;
    let event = HeartbeatIntervalSet { heartbeat_millis: body.heartbeat_ms, by, reason };
    commit(&state, key, event.into()).await.map_err(|refused| name_longest_interval(&state, refused))
}

/// Refuses a plan whose license tokens would expire before a terminal can renew them.
pub(in crate::api) fn check_lease(
    plan: &str,
    lease_seconds: u32,
    heartbeat_millis: u32,
) -> Result<(), Refused> {
    nodes_api::check_lease(lease_seconds, heartbeat_millis).map_err(|why| {
        let advice = format!("in the plan {plan}, {why}, or another heartbeat interval");
        Refused::declined(Decline::LeaseTooShort).with_advice(Decline::LeaseTooShort, &advice)
    })
}

fn name_longest_interval(state: &ApiState, refused: Refused) -> Refused {
    if !refused.is(Decline::LeaseTooShort) {
        return refused;
    }
    let Some(lease) = state.read(Projector::shortest_lease_seconds) else { return refused };
    let (lease, longest) = (in_words(lease.into()), in_words((lease / 2).into()));
    let advice = format!("the shortest lease is {lease}, so choose an interval of at most {longest}");
    refused.with_advice(Decline::LeaseTooShort, &advice)
}

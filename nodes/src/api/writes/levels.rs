//! Rejects writes that need a feature level that the cluster does not have yet. Every API write passes through this check,
//! so handlers need none of their own.

use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use events::vocabulary::Event;
use nodes_api::RefusalCode;

/// Refuses unless every member can read all of these events.
pub(in crate::api) fn require_known(state: &ApiState, events: &[Event]) -> Result<(), Refused> {
    match events.iter().max_by_key(|event| event.level()) {
        Some(newest) => {
            require(state, newest.level(), &format!("the event `{}` in this request", newest.name()))
        }
        None => Ok(()),
    }
}

/// Fails unless this feature level is active. `what` names the feature for the error message.
pub(in crate::api) fn require(state: &ApiState, level: u16, what: &str) -> Result<(), Refused> {
    if state.read(|projector| projector.has_level(level)) {
        return Ok(());
    }
    let who = match state.read(|projector| state.deps.levels.blocking(projector)) {
        Some(member) => {
            format!("node {member} runs an older version, or has never been reachable from this node")
        }
        None => "the leader has not raised the feature level yet".to_owned(),
    };
    let what_to_do = "upgrade all members (`muster status` lists the older ones), then retry the request";
    Err(Refused::new(
        RefusalCode::Unavailable,
        format!("{what} requires feature level {level}: {who}"),
        what_to_do,
    ))
}

//! Rejects writes that need a feature level that some member does not support. Every API write passes through this
//! check, so handlers need none of their own.

use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use events::vocabulary::Event;
use nodes_api::RefusalCode;

/// Whether every member can read events of this level.
pub(in crate::api) fn all_know(state: &ApiState, level: u16) -> bool {
    state.read(|projector| state.deps.checkpoint_signer.levels.all_know(projector, level))
}

/// Refuses unless every member can read all of these events.
pub(in crate::api) fn require_known(state: &ApiState, events: &[Event]) -> Result<(), Refused> {
    let Some(newest) = events.iter().max_by_key(|event| event.level()) else { return Ok(()) };
    require(state, newest.level(), &format!("the event `{}` in this request", newest.name())).map_err(
        |mut refused| {
            refused.0.what_to_do += meanwhile(newest);
            refused
        },
    )
}

/// Fails unless every member supports this feature level. `what` names the feature for the error message.
pub(in crate::api) fn require(state: &ApiState, level: u16, what: &str) -> Result<(), Refused> {
    if all_know(state, level) {
        return Ok(());
    }
    let who = match state.deps.checkpoint_signer.levels.below(level) {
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

/// Suggests a workaround until all members are upgraded.
fn meanwhile(event: &Event) -> &'static str {
    match event {
        Event::SourceBanned(_) => {
            "; to ban a source with a static user now, remove that user from the NATS servers"
        }
        Event::LedgerChanged(_) | Event::PlanSelected(_) | Event::GracePeriodSet(_)
            if event.level() >= projector::features::SINGLE_LEDGER =>
        {
            ""
        }
        Event::LedgerChanged(_)
        | Event::LicenseAssigned(_)
        | Event::LicenseCodeIssued(_)
        | Event::PlanSelected(_) => {
            "; until then, use `muster license renew`, `pause`, `resume` and the other operations of API version 1"
        }
        Event::ApiTokenCreated(_) => "; until then, use `muster node token`",
        Event::UpdatePlanned(_) => "; until then, you can start rollouts without a plan",
        Event::StagedUpdatePlanned(_)
        | Event::LotsIncluded(_)
        | Event::TerminalReinstalled(_)
        | Event::ResellerTokenCreated(_)
        | Event::QuotaChanged(_) => "",
        Event::LotCreated(_) | Event::DeviceProvisioned(_) => {
            "; older members do not support one of its hardware components"
        }
        _ => "; until then, an operator can restrict and reinstate devices, and stop automation",
    }
}

//! The scenarios in force.

use crate::api::Api;
use crate::exit::catch_refusal;
use anyhow::Result;
use events::ids::LogIndex;
use nodes::api::shapes::ScenariosInForce;

/// None are adopted at a node of an earlier version.
pub async fn in_force(api: &Api) -> Result<ScenariosInForce> {
    let none =
        ScenariosInForce { adopted: None, scenarios: Vec::new(), proven: Vec::new(), allowed: Vec::new() };
    Ok(catch_refusal(api.get("/v1/scenarios").await)?.unwrap_or(none))
}

/// The log index of the last adoption.
#[must_use]
pub fn adopted_at(known: &ScenariosInForce) -> LogIndex {
    known.adopted.as_ref().map_or(0, |adopted| adopted.index)
}

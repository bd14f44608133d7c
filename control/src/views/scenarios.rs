//! Scenarios with their statistics, read from JSON so that answers of other versions work, too.

use crate::api::Api;
use crate::exit::{REFUSED, code_of};
use anyhow::Result;
use events::ids::LogIndex;
use events::time::Timestamp;
use projector::view::FlagSubject;
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
pub struct InForce {
    pub adopted: Option<Adopted>,
    pub scenarios: Vec<Scenario>,
    /// What the protocol proves: each kind of finding under its own name.
    #[serde(default)]
    pub proven: Vec<Scenario>,
    /// Subjects that are exempt.
    #[serde(default)]
    pub allowed: Vec<Allowed>,
}

impl InForce {
    /// The log index of the last adoption.
    #[must_use]
    pub fn since(&self) -> LogIndex {
        self.adopted.as_ref().map_or(0, |adopted| adopted.index)
    }
}

#[derive(Deserialize)]
pub struct Allowed {
    pub subject: FlagSubject,
    pub until: Timestamp,
    pub by: String,
    pub reason: String,
}

#[derive(Deserialize)]
pub struct Adopted {
    pub index: LogIndex,
    pub by: String,
    pub reason: String,
    /// All of them, as TOML.
    pub text: String,
}

#[derive(Deserialize)]
pub struct Scenario {
    pub name: String,
    pub status: String,
    pub raises: String,
    /// The text of a finding, with placeholders in braces.
    #[serde(default)]
    pub says: String,
    pub raised: u32,
    pub raised_per_day: f64,
    pub open: u32,
    /// The policies that answer its findings; none: nothing follows.
    #[serde(default)]
    pub answered_by: Vec<String>,
    /// The fraction of the judged flags that are right.
    pub precision: Option<f64>,
}

/// The result of testing other scenarios on a node's log.
#[derive(Deserialize)]
pub struct BackTest {
    pub gained_count: u32,
    pub lost_count: u32,
    pub same_count: u32,
    #[serde(default)]
    pub gained: Vec<Finding>,
    #[serde(default)]
    pub lost: Vec<Finding>,
}

#[derive(Deserialize)]
pub struct Finding {
    pub kind: String,
    pub subject: FlagSubject,
}

/// None from a node of an earlier version.
pub async fn in_force(api: &Api) -> Result<Option<InForce>> {
    match api.get("/v1/scenarios").await {
        Ok(in_force) => Ok(Some(in_force)),
        Err(error) if code_of(&error) == REFUSED => Ok(None),
        Err(error) => Err(error),
    }
}

/// The node reads its whole log, so this may take long.
pub async fn back_test(api: &Api, text: &str) -> Result<BackTest> {
    api.patient().post("/v1/scenarios/back-test", &json!({ "text": text })).await
}

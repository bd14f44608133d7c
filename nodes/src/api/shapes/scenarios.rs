//! Scenarios as operators see and adopt them.

use super::moment;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use projector::scenario::Status;
use projector::view::{AdoptionView, AllowanceView, DeviceSummary, FlagView, Member};
use projector::{AdoptionPreview, CaseView, LadderView, StepHits};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// What to do if no node can test scenarios on its log.
pub const UNTESTED: &str = "test them on recent history (`--since 7d`) or on a node's files (`muster scenario adopt \
                            --data DIR`), or adopt them without a test (`--blind`); experimental ones need none";

/// The scenarios in force, and how often their findings were right.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScenariosInForce {
    /// None before the first adoption: then the fold counts replays and refused codes by itself.
    pub adopted: Option<AdoptionView>,
    pub scenarios: Vec<ScenarioStanding>,
    /// What the protocol proves, without any scenario: each kind of finding under its own name.
    #[serde(default)]
    pub proven: Vec<ScenarioStanding>,
    /// Subjects that scenarios do not flag.
    pub allowed: Vec<AllowanceView>,
}

/// One scenario, and what came of the findings of this version of it within 30 days.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScenarioStanding {
    pub name: String,
    pub version: u32,
    pub status: Status,
    pub raises: FlagKind,
    pub says: String,
    pub raised: u32,
    pub raised_per_day: f64,
    /// When it raised the last one.
    #[serde(default)]
    pub last: Option<Timestamp>,
    /// Flags of it that are open.
    pub open: u32,
    /// Devices that the open flags name, and how many of them have a license.
    #[serde(default)]
    pub devices: u32,
    #[serde(default)]
    pub licensed: u32,
    /// Flags that people found right: they confirmed the flag, or upheld its case.
    #[serde(default)]
    pub confirmed: u32,
    /// Flags that people found wrong: they reversed its case, or closed the flag and nobody confirmed it.
    pub cleared: u32,
    /// The policies that answer its findings; none: nothing follows.
    #[serde(default)]
    pub answered_by: Vec<String>,
    /// The part of the judged flags that are right; none while nobody judged any.
    pub precision: Option<f64>,
}

/// One flag, with who took part and what follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlagDetail {
    pub flag: FlagView,
    /// Whether people found it right, as the precision of its scenario counts it; none while nobody judged it.
    pub right: Option<bool>,
    /// The finding in words; none if the protocol proved it.
    pub says: Option<String>,
    /// Who took part, each with an entry of the log that shows it.
    #[serde(default)]
    pub members: Vec<Member>,
    /// The devices that it names.
    pub devices: Vec<DeviceSummary>,
    /// The case that automation opened for it.
    pub case: Option<CaseView>,
    /// Where its subject stands, by policy.
    pub ladders: Vec<LadderView>,
    /// Whom each step for it hits, or would hit.
    #[serde(default)]
    pub steps: Vec<StepHits>,
}

/// Scenarios as somebody wrote them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScenarioText {
    /// The whole set as TOML.
    #[schema(max_length = 65536)]
    pub text: String,
}

/// What an adoption of scenarios would change at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScenarioReport {
    /// The policies that would answer each scenario.
    pub answered_by: BTreeMap<String, Vec<String>>,
    /// Policies that would answer nothing any more, since no scenario that they name would be in force.
    pub idle_policies: Vec<String>,
    /// The first lots, resellers, sources and others that a scenario names and the cluster does not know, in words. They
    /// select nobody.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unknown_names: BTreeMap<String, Vec<String>>,
    /// What policies would do about open flags of scenarios that are on trial now and would not be any more. It follows with
    /// the next signal of each.
    pub preview: AdoptionPreview,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptScenarios {
    /// The whole set as TOML; what it does not name is not in force any more.
    #[schema(max_length = 65536)]
    pub text: String,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Rules to be tried on this node's log; those that are left out are the ones that the log adopted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TryScenarios {
    /// Scenarios as TOML.
    #[schema(max_length = 65536)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Policies as TOML.
    #[schema(max_length = 65536)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<String>,
    /// Try them only from this log time on, beginning with the cluster's state at that time: milliseconds since 1970 or
    /// RFC 3339. Without it the whole log is read.
    #[serde(default, deserialize_with = "moment::given", skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AllowSubject {
    /// As a flag names it: `source eu.shop-7`.
    #[schema(min_length = 1, max_length = 200)]
    pub subject: String,
    /// Log time in milliseconds since 1970 or RFC 3339; none ends an allowance now.
    #[serde(default, deserialize_with = "moment::given")]
    pub until: Option<Timestamp>,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

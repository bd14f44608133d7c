//! Types for listing, testing and adopting detection rules (rules).

use super::moment;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use projector::rule::RuleMemory;
use projector::rule::Status;
use projector::view::{AdoptionView, AllowanceView, DeviceSummary, FlagView, Member};
use projector::{AdoptionPreview, CaseView, EscalationView, StepHits};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// What to do if no node can test rules on its log.
pub const UNTESTED: &str = "test them on recent history (`--since 7d`) or on a node's files (`muster rule adopt --data DIR`), or \
    adopt them without a test (`--skip-tests`); experimental rules need no test";

/// The active detection rules (rules), and how often their flags were correct.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = ScenariosInForce)]
pub struct RulesInForce {
    /// Null before rules are first adopted. Until then, built-in rules count replays and rejected codes.
    pub adopted: Option<AdoptionView>,
    #[serde(rename = "scenarios")]
    pub rules: Vec<RuleStanding>,
    /// Detections that the protocol proves without a rule, listed by kind.
    #[serde(default)]
    pub proven: Vec<RuleStanding>,
    /// Subjects that rules do not flag.
    pub allowed: Vec<AllowanceView>,
}

/// A rule, with the outcomes of the flags that this version of it raised in the last 30 days.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = ScenarioStanding)]
pub struct RuleStanding {
    pub name: String,
    /// A short name for people.
    #[serde(default)]
    pub title: String,
    /// What it detects, in one sentence.
    #[serde(default)]
    pub summary: String,
    pub version: u32,
    pub status: Status,
    /// The kind that policies select its flags by. A rule without `raises` also has `code_reuse` here.
    pub raises: FlagKind,
    pub says: String,
    pub raised: u32,
    pub raised_per_day: f64,
    /// When it last raised a flag.
    #[serde(default)]
    pub last: Option<Timestamp>,
    /// The number of its open flags.
    pub open: u32,
    /// Devices that the open flags name, and how many of them have a license.
    #[serde(default)]
    pub devices: u32,
    #[serde(default)]
    pub licensed: u32,
    /// True positives: an operator confirmed the flag, or upheld its case.
    #[serde(default)]
    pub confirmed: u32,
    /// False positives: an operator reversed the flag's case, or closed the flag and nobody confirmed it.
    pub cleared: u32,
    /// The policies that respond to its flags. If empty, no action is taken.
    #[serde(default)]
    pub answered_by: Vec<String>,
    /// The fraction of reviewed flags that are true positives; null if none was reviewed.
    pub precision: Option<f64>,
    #[serde(default)]
    pub memory: RuleMemory,
    /// If not empty, the rule cannot raise a flag, because the answering node has no source for these facts: `address`
    /// needs the NATS auth callout, and `country`, `asn` and `network` need MMDB files.
    #[serde(default)]
    pub missing_facts: Vec<String>,
}

/// A flag, with its participants and its consequences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlagDetail {
    pub flag: FlagView,
    /// Whether the flag counts as a true positive in its rule's precision; null if it was not reviewed.
    pub right: Option<bool>,
    /// A description of the detection; null if the protocol proved it.
    pub says: Option<String>,
    /// The participants, each with a log entry as evidence.
    #[serde(default)]
    pub members: Vec<Member>,
    /// The devices that it names.
    pub devices: Vec<DeviceSummary>,
    /// The case that automation opened for it.
    pub case: Option<CaseView>,
    /// The subject's position in the escalation steps, by policy.
    pub ladders: Vec<EscalationView>,
    /// What each step for this flag affects, or would affect.
    #[serde(default)]
    pub steps: Vec<StepHits>,
}

/// The source text of a set of rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ScenarioText)]
pub struct RuleText {
    /// The whole set as TOML.
    #[schema(max_length = 65536)]
    pub text: String,
}

/// The immediate effect of adopting a set of rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ScenarioReport)]
pub struct RuleReport {
    /// The policies that would respond to each rule.
    pub answered_by: BTreeMap<String, Vec<String>>,
    /// Policies that would never trigger, because none of the rules that they name would be active.
    pub idle_policies: Vec<String>,
    /// Descriptions of the first lots, resellers, sources and other names that a rule uses but the
    /// cluster does not know. They match nothing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unknown_names: BTreeMap<String, Vec<String>>,
    /// What policies would do about the open flags of rules whose trial would end. Each action would be taken when
    /// the flag receives its next signal.
    pub preview: AdoptionPreview,
    /// Each rule's estimated memory on a node, if every subject of today's fleet fills its bucket.
    #[serde(default)]
    pub bytes_when_full: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AdoptScenarios)]
pub struct AdoptRules {
    /// The whole set as TOML. Rules that it omits are deactivated.
    #[schema(max_length = 65536)]
    pub text: String,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Rules to back-test against this node's log. If rules or policies are omitted, those adopted in the log are used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = TryScenarios)]
pub struct TryRules {
    /// Rules as TOML.
    #[schema(max_length = 65536)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Policies as TOML.
    #[schema(max_length = 65536)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<String>,
    /// Start the test at this log time, from the cluster's state at that time, in milliseconds since 1970 or
    /// RFC 3339. If omitted, the whole log is read.
    #[serde(default, deserialize_with = "moment::given", skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AllowSubject {
    /// The subject as it appears in a flag, such as `source eu.shop-7`.
    #[schema(min_length = 1, max_length = 200)]
    pub subject: String,
    /// The expiry as log time, in milliseconds since 1970 or RFC 3339. Null ends the allowance now.
    #[serde(default, deserialize_with = "moment::given")]
    pub until: Option<Timestamp>,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ReportQuery {
    /// `2026-11`, `this` or `last`, in UTC. Defaults to `this`.
    pub month: Option<String>,
}

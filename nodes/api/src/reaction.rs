//! Policies and cases.

use super::pages::page_query;
use super::{Cursor, Done};
use events::case_number::CaseNumber;
use events::ids::{DeviceId, FlagId, LogIndex};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use projector::policy::Policy;
use projector::view::{BreakerView, FlagGroup, RuleBreakerView};
use projector::{AdoptionPreview, CaseView, EscalationView, HeldStep, PartView, PoliciesView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The maximum number of cases in one decision.
pub const CASES_MAX: usize = 1_000;

/// The active policies, and how close the circuit breaker is to its limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Policies {
    /// Null before policies are first adopted. Until then, a proven clone is restricted until an operator reinstates it.
    pub adopted: Option<PoliciesView>,
    pub breaker: BreakerView,
    /// Number of steps that the circuit breaker is holding; see `GET /v1/operations/held`.
    #[serde(default)]
    pub held: u32,
    /// Lots and regions in which automation restricted devices within the circuit breaker's window.
    pub parts: Vec<PartView>,
    /// The fleet-wide breaker of each rule that restricted devices within a week.
    #[serde(default)]
    pub rules: Vec<RuleBreakerView>,
}

/// The source text of a set of policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyText {
    /// TOML, as `muster policy show` prints it.
    #[schema(max_length = 65536)]
    pub text: String,
}

/// The parsed policies and their immediate effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PolicyReport {
    pub policies: Vec<Policy>,
    pub preview: AdoptionPreview,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptPolicies {
    /// TOML, as `muster policy show` prints it.
    #[schema(max_length = 65536)]
    pub text: String,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
    /// Adopt the policies even if they would restrict more devices at once than the circuit breaker allows.
    /// It holds the excess steps.
    #[serde(default)]
    pub beyond_breaker: bool,
}

page_query! {
    /// Filters for cases, which are listed newest first. All given filters must match.
    CaseQuery {
        /// `true` for cases that are in force or awaiting approval; `false` for cases that have ended.
        open: bool,
        /// `true` for cases with a step that is awaiting approval; `false` for the others.
        asks: bool,
        /// Cases whose flag has this value in `raises`.
        kind: FlagKind,
        /// Cases with this `rule_name`.
        rule: String,
        device: DeviceId,
        /// Omits what is in the flag groups of these rules, which are separated by commas.
        except_groups: String,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CasePage {
    /// Newest first.
    pub cases: Vec<CaseView>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// One case, and the state of its device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CaseDetail {
    pub case: CaseView,
    /// Null if the case is not about a device.
    pub legitimacy: Option<Legitimacy>,
    /// The next escalation step, by policy.
    pub ladders: Vec<EscalationView>,
    /// The terminals that use the device's identity, while a clone's case is open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub terminals: Vec<projector::view::HolderView>,
}

/// One decision for several cases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecideCases {
    #[schema(min_items = 1, max_items = 1000)]
    pub cases: Vec<CaseNumber>,
    pub decision: Decision,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// The result for each case, in request order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DecidedCases {
    pub cases: Vec<DecidedCase>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DecidedCase {
    pub case: CaseNumber,
    /// Null if the decision was rejected.
    pub done: Option<Done>,
    pub refused: Option<String>,
}

page_query! {
    /// Filters for the steps that the circuit breaker is holding. All given filters must match.
    HeldQuery {
        /// Only steps of this policy.
        policy: String,
        /// Omits what is in the flag groups of these rules, which are separated by commas.
        except_groups: String,
        /// Only steps with this `rule_name`.
        rule: String,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldPage {
    /// The total number of matches across all pages.
    pub count: u32,
    /// Oldest flag first.
    pub steps: Vec<HeldStep>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Flags whose held steps automation should take despite the circuit breaker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReleaseHeld {
    #[schema(min_items = 1, max_items = 1000)]
    pub flags: Vec<FlagId>,
    /// Release only this policy's steps. If omitted, steps of all policies are released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Flags to close, so that automation does not take their held steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DropHeld {
    #[schema(min_items = 1, max_items = 1000)]
    pub flags: Vec<FlagId>,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// The result for each flag. Duplicates in the request are listed once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = AnsweredHeld)]
pub struct HeldStepsAnswer {
    /// The log index.
    pub index: LogIndex,
    /// Flags whose step was released or dropped.
    pub done: Vec<FlagId>,
    /// Flags that were left unchanged.
    pub refused: Vec<RefusedStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RefusedHeld)]
pub struct RefusedStep {
    pub flag: FlagId,
    pub why: String,
}

/// An operator's approval or rejection of a step that automation proposed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AnswerAsk)]
pub struct StepDecision {
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Selects flag groups. By default, these are the rules that a circuit breaker has stopped or that have many flags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct FlagGroupQuery {
    /// The group of this rule, whatever its size.
    pub rule: Option<String>,
    /// Only rules that a circuit breaker has stopped.
    pub only_stopped: Option<bool>,
}

/// One decision for the flags, cases and held steps of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecideFlagGroup {
    pub rule: String,
    /// The log index at which the group was read. Flags that were raised later are not decided.
    pub through: LogIndex,
    pub decision: Decision,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DecidedFlagGroup {
    pub index: LogIndex,
    /// The group before this request. It is empty if everything was decided already.
    pub group: FlagGroup,
    /// The number of its flags that still await a decision, because they changed meanwhile. Repeat the request for them.
    pub remaining: u32,
}

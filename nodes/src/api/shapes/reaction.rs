//! Policies and cases.

use super::pages::page_query;
use super::{Cursor, Done};
use events::case_number::CaseNumber;
use events::ids::{DeviceId, FlagId, LogIndex};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use projector::policy::Policy;
use projector::view::BreakerView;
use projector::{AdoptionPreview, CaseView, HeldStep, LadderView, PartView, PoliciesView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The policies in force, and how far automation is from being stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Policies {
    /// None before the first adoption: then a proven clone is restricted until a person reinstates it.
    pub adopted: Option<PoliciesView>,
    pub breaker: BreakerView,
    /// Steps that the breaker holds: `GET /v1/operations/held`.
    #[serde(default)]
    pub held: u32,
    /// Lots and regions in which automation restricted devices within the breaker's window.
    pub parts: Vec<PartView>,
}

/// Policies as somebody wrote them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyText {
    /// TOML, as `muster policy show` prints it.
    #[schema(max_length = 65536)]
    pub text: String,
}

/// Policies as they were understood, and what they would do at once.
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
    /// Adopt them although they want to restrict more devices at once than the breaker allows. The breaker holds back
    /// the rest.
    #[serde(default)]
    pub beyond_breaker: bool,
}

page_query! {
    /// Which cases: all conditions that are given must hold. The latest first.
    CaseQuery {
        /// True: only those in force, or in which people are asked. False: only those that ended.
        open: bool,
        /// `true`: only those in which people are asked to allow a step; `false`: only the others.
        asks: bool,
        kind: FlagKind,
        device: DeviceId,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CasePage {
    /// The latest first.
    pub cases: Vec<CaseView>,
    pub next: Option<Cursor>,
    /// On an empty first page: a name in the conditions that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// One case, and the state of its device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CaseDetail {
    pub case: CaseView,
    /// None if the case is about no device.
    pub legitimacy: Option<Legitimacy>,
    /// What comes next, by policy.
    pub ladders: Vec<LadderView>,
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

/// What became of each case, in the order in which they were named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DecidedCases {
    pub cases: Vec<DecidedCase>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DecidedCase {
    pub case: CaseNumber,
    /// None if the log refused it.
    pub done: Option<Done>,
    pub refused: Option<String>,
}

page_query! {
    /// Which steps that the breaker holds: all conditions that are given must hold.
    HeldQuery {
        /// Only those that this policy wants.
        policy: String,
        /// Only because of findings of this kind.
        kind: FlagKind,
        /// Only because of findings of this scenario.
        scenario: String,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldPage {
    /// How many match, on all pages.
    pub count: u32,
    /// Those of the earliest findings first.
    pub steps: Vec<HeldStep>,
    pub next: Option<Cursor>,
    /// On an empty first page: a name in the conditions that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Findings whose steps automation is to take, although the breaker holds them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReleaseHeld {
    #[schema(min_items = 1, max_items = 1000)]
    pub flags: Vec<FlagId>,
    /// Only steps that this policy wants; those of any policy if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Findings to close, so that automation does not take the steps that the breaker holds.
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

/// What became of each finding. One that was named twice is listed once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = AnsweredHeld)]
pub struct HeldStepsAnswer {
    /// The log index.
    pub index: LogIndex,
    /// The step of these was released or dropped.
    pub done: Vec<FlagId>,
    /// Nothing was changed about these.
    pub refused: Vec<RefusedStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RefusedHeld)]
pub struct RefusedStep {
    pub flag: FlagId,
    pub why: String,
}

/// A person allows a step that automation asked for, or does not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AnswerAsk)]
pub struct StepDecision {
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

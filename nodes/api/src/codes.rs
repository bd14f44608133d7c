//! Types for issuing, looking up and voiding activation codes.

use events::ids::{CodeBatchId, LogIndex};
use events::vocabulary::license::Plan;
use projector::view::LicenseView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Either codes that the caller generated (`codes`), or the number of codes for the node to generate
/// (`count`). Plain-text codes are sent only over TLS; the node stores and logs only keyed digests.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IssueCodes {
    /// If omitted, the node generates a batch id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<CodeBatchId>,
    pub plan: Plan,
    #[schema(min_length = 1, max_length = 64)]
    pub reseller: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<PlainCode>,
    /// With an `Idempotency-Key`, a retry returns the same codes. Without one, the codes are lost if the
    /// response is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1000)]
    pub count: Option<u32>,
    /// A customer or order reference for these codes. It can be changed or erased later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64)]
    pub reference: Option<String>,
    /// If set, the codes are top-up codes, which extend the license of the terminal on which they are entered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub top_up: Option<TopUp>,
}

/// Which licenses a top-up code can extend. On a terminal without a license, it works as an activation code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TopUp {
    /// Any license. The time continues the license's plan.
    AnyPlan,
    /// Any license. The time has the code's plan.
    OwnPlan,
    /// Only licenses whose plan has the same name as the code's plan.
    SamePlan,
}

impl std::fmt::Debug for IssueCodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "IssueCodes({:?}, {} codes, {:?} to make)", self.batch, self.codes.len(), self.count)
    }
}

/// The result of issuing codes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CodesDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    pub batch: CodeBatchId,
    /// The codes that the node generated. They cannot be retrieved later.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<PlainCode>,
    /// Set if the plan is not in the catalog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A code to look up.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FindCode {
    pub code: PlainCode,
}

/// The status of an issued code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CodeFound {
    pub fate: CodeFate,
    pub batch: CodeBatchId,
    pub plan: Plan,
    pub reseller: String,
    /// The code's customer or order reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The license that the code created.
    pub license: Option<LicenseView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CodeFate {
    Unused,
    Used,
    /// The code was voided or replaced.
    Void,
}

/// An activation code as text; zeroized on drop, never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PlainCode(pub zeroize::Zeroizing<String>);

impl utoipa::PartialSchema for PlainCode {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        String::schema()
    }
}

impl ToSchema for PlainCode {}

impl std::fmt::Debug for PlainCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PlainCode(…)")
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VoidCode {
    pub code: PlainCode,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

//! Activation codes: issued, found and voided.

use events::ids::{CodeBatchId, LogIndex};
use events::vocabulary::license::Plan;
use projector::view::LicenseView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Codes that the caller made (`codes`), or how many the node is to make (`count`). Plain codes travel inside TLS alone; the
/// node keeps and logs only keyed digests.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IssueCodes {
    /// The node names the issue if this is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch: Option<CodeBatchId>,
    pub plan: Plan,
    #[schema(min_length = 1, max_length = 64)]
    pub reseller: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<PlainCode>,
    /// With an `Idempotency-Key` a request that comes again gets the same codes again; without one they are lost with a lost
    /// answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1000)]
    pub count: Option<u32>,
    /// What a customer or an order calls these codes; it can be changed and erased later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64)]
    pub reference: Option<String>,
    /// Makes them top-up codes, which extend the license of the terminal at which they are typed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub top_up: Option<TopUp>,
}

/// Which licenses a top-up code extends. At a terminal without a license it is an activation code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TopUp {
    AnyPlan,
    /// Only those whose plan has the same name as the code's.
    SamePlan,
}

impl std::fmt::Debug for IssueCodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "IssueCodes({:?}, {} codes, {:?} to make)", self.batch, self.codes.len(), self.count)
    }
}

/// Codes were issued.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CodesDone {
    /// As in `Done`.
    pub index: LogIndex,
    /// It was so already: nothing was changed.
    pub duplicate: bool,
    pub batch: CodeBatchId,
    /// Those that the node made; nobody can ask for them later.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<PlainCode>,
}

/// A customer reads out a code.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FindCode {
    pub code: PlainCode,
}

/// What became of a code that was issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CodeFound {
    pub fate: CodeFate,
    pub batch: CodeBatchId,
    pub plan: Plan,
    pub reseller: String,
    /// What a customer or an order calls it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// What it opened.
    pub license: Option<LicenseView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CodeFate {
    Unused,
    Used,
    /// Voided, or another code took its place.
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

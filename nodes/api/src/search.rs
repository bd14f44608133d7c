//! Search queries and results.

use events::case_number::CaseNumber;
use events::ids::{AddressDigest, CodeBatchId, DeviceId, LicenseId, SourceId};
use events::vocabulary::license::Plan;
use events::vocabulary::shared::Legitimacy;
use projector::view::{CodeKind, LicenseDetails, LicenseState, ResellerView, Service};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SearchQuery {
    /// An id, a device id prefix, a label, an activation code, a reference, a source or a case number. Case,
    /// spaces and dashes are ignored.
    #[param(min_length = 1, max_length = 200)]
    pub words: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SearchAnswer {
    /// The results, exact matches first.
    pub found: Vec<SearchResult>,
    /// True if there are more results than are listed. Use a longer search term to narrow them.
    pub more: bool,
    /// If nothing was found: the closest matches that differ from the search term by one or two typos.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub similar: Vec<SearchResult>,
    /// If nothing was found and the search term looks like a code or a case number: the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The licenses of a customer with this reference, and matching licenses that have no device.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub licenses: Vec<LicenseDetails>,
    /// The reseller with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<ResellerView>,
    /// Set if the search term is an IP address, or the digest of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<FoundNetwork>,
}

/// A /24 or /48 network. `found` lists the devices that last connected from it, as found by `source`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FoundNetwork {
    pub address: AddressDigest,
    pub devices: usize,
    pub country: Option<String>,
    pub asn: Option<u32>,
    /// `fixed`, `mobile` or `hosting`.
    pub kind: Option<String>,
}

/// One result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SearchResult {
    pub by: FoundBy,
    /// True for an exact match, false for a partial match.
    pub whole: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<FoundDevice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub license: Option<FoundLicense>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<CaseNumber>,
}

/// What the search term matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FoundBy {
    DeviceId,
    Label,
    Code,
    LicenseId,
    Reference,
    Source,
    Case,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FoundDevice {
    pub device: DeviceId,
    pub legitimacy: Legitimacy,
    pub label: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
}

/// A code that was sold, or the license that it created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FoundLicense {
    /// Null until the code is redeemed.
    pub license: Option<LicenseId>,
    /// Until the code is redeemed: the id that its license will have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<LicenseId>,
    /// Null for a code that was not redeemed.
    pub state: Option<LicenseState>,
    /// The code was voided or replaced.
    pub is_void: bool,
    pub batch: Option<CodeBatchId>,
    /// The position of the code in its batch, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<u32>,
    pub reseller: Option<String>,
    pub reference: Option<String>,
    /// The code's plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Plan>,
    /// The `kind` of the code's batch.
    #[serde(default, skip_serializing_if = "CodeKind::is_activation")]
    #[schema(value_type = String)]
    pub kind: CodeKind,
    /// The code was used to extend `license`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_top_up: bool,
    /// The code is void, and can be made valid again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restorable: bool,
    /// The device on which this unused code was rejected within the last week, because the device already has a
    /// license.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_by: Option<FoundDevice>,
}

//! Labels and references of units, codes and licenses.

use super::PlainCode;
use events::ids::{DeviceId, LicenseId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Sets the labels printed on the units' enclosures. If any device is unknown, nothing is changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelUnits {
    #[schema(min_items = 1, max_items = 512)]
    pub labels: Vec<DeviceLabel>,
    /// Who makes the change. Defaults to the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Labelled)]
pub struct DeviceLabel {
    pub device: DeviceId,
    /// To erase it, omit it or send null.
    #[schema(max_length = 64)]
    pub label: Option<String>,
}

/// Sets the reference of codes, and of the licenses that they created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferToCodes {
    #[schema(min_items = 1, max_items = 1000)]
    pub codes: Vec<PlainCode>,
    /// To erase it, omit it or send null.
    #[schema(max_length = 64)]
    pub reference: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// Sets an individual reference for each code or license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetReferences {
    #[schema(min_items = 1, max_items = 1000)]
    pub references: Vec<ReferenceRow>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// Specify either `code` or `license`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferenceRow {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub license: Option<LicenseId>,
    /// To erase it, omit it or send null.
    #[schema(max_length = 64)]
    pub reference: Option<String>,
}

/// Sets the reference of a license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferToLicense {
    /// To erase it, omit it or send null.
    #[schema(max_length = 64)]
    pub reference: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// The result with `skip_unknown`: the known items were updated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = NamedInPart)]
pub struct PartialNaming {
    /// As in `Done`. If no item is known, nothing was logged, and this is the node's last entry.
    pub index: u64,
    /// Nothing was changed.
    pub duplicate: bool,
    /// Zero-based positions of the unknown items in the request.
    #[serde(default)]
    pub unknown: Vec<usize>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct NamingQuery {
    /// Update the known items even if others are unknown. By default, an unknown item fails the whole request.
    pub skip_unknown: Option<bool>,
}

//! Labels and references of units, codes and licenses.

use super::PlainCode;
use events::ids::{DeviceId, LicenseId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Sets the labels that are printed on the cases of units: all of them, or none if one device is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelUnits {
    #[schema(min_items = 1, max_items = 512)]
    pub labels: Vec<DeviceLabel>,
    /// Who says so; the caller if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Labelled)]
pub struct DeviceLabel {
    pub device: DeviceId,
    /// Leave it out, or send null, to erase it.
    #[schema(max_length = 64)]
    pub label: Option<String>,
}

/// Sets the reference of codes, and of the licenses that they created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferToCodes {
    #[schema(min_items = 1, max_items = 1000)]
    pub codes: Vec<PlainCode>,
    /// Leave it out, or send null, to erase it.
    #[schema(max_length = 64)]
    pub reference: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// Sets a reference of its own for each code or license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetReferences {
    #[schema(min_items = 1, max_items = 1000)]
    pub references: Vec<ReferenceRow>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// It has `code` or `license`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferenceRow {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub license: Option<LicenseId>,
    /// Leave it out, or send null, to erase it.
    #[schema(max_length = 64)]
    pub reference: Option<String>,
}

/// Sets the reference of a license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReferToLicense {
    /// Leave it out, or send null, to erase it.
    #[schema(max_length = 64)]
    pub reference: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// With `skip_unknown`: the known items have their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = NamedInPart)]
pub struct PartialNaming {
    /// As in `Done`. If no item is known, nothing was logged, and this is the node's last entry.
    pub index: u64,
    /// Nothing was changed.
    pub duplicate: bool,
    /// The places of the unknown items in the request, counted from 0.
    #[serde(default)]
    pub unknown: Vec<usize>,
}

//! Types for top-ups, undo and the stolen mark. `by` is who requested the change,
//! and defaults to the caller.

use super::{LicenseDone, PlainCode};
use events::ids::{DeviceId, LicenseId, LogIndex};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Identifies an unused or void code by `code` or by `code_id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UseCode {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    /// The code's `license`, as returned by `GET /v1/sales`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code_id: Option<LicenseId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UndoLicenseChange {
    /// The `index` of a change to the license. The license's `undoable` field gives the latest change that can be undone.
    pub change: LogIndex,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MarkStolen {
    /// The customer's new device, which receives the license. If omitted, the license is not moved, and can
    /// be transferred later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<DeviceId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StolenDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    /// With `to`: the transfer of the license.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<LicenseDone>,
}

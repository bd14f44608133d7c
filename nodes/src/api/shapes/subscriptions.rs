//! Plan changes, pauses, top-ups, conversions, undo and the stolen mark. `by` is who asked for it; the caller if left out.

use super::{LicenseDone, PlainCode, moment};
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangePlan {
    #[schema(min_length = 1, max_length = 64)]
    pub name: String,
    /// If left out: those of the codes that were last issued with this plan name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entitlements: Option<Vec<String>>,
    /// In milliseconds since 1970 or RFC 3339. If this is left out or past, it starts now.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::upper_bound")]
    pub starts: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PauseLicense {
    /// When it resumes, in milliseconds since 1970 or RFC 3339.
    #[serde(deserialize_with = "moment::read")]
    pub until: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Names an unused or void code by `code` or by `code_id`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UseCode {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    /// `license` of the code, as `GET /v1/sales` gives it.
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
    /// The `index` of a move of the license. `undoable` of the license is the latest one that can be undone.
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
    /// The customer's new device, which gets the license. Without it the license stays, and can be transferred later.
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
    /// As in `Done`.
    pub index: LogIndex,
    /// It was so already: nothing was changed.
    pub duplicate: bool,
    /// With `to`: the transfer of the license.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<LicenseDone>,
}

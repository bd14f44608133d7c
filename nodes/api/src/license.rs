//! Types for manual license changes. `by` is who requested the change, and defaults to the caller.

use super::{PlainCode, moment};
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use projector::view::LicenseView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A license after the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    /// The license as known to the responding node.
    pub license: LicenseView,
    /// After a change that ends service immediately: the token that a device still holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenLeft>,
    /// After a reissue or conversion: the code, if the node generated it. It can be retrieved later only by
    /// retrying with the same `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    /// A consequence that the caller may not expect, such as forfeited paid time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A license token that stays valid until its lease ends, unless the terminal is told to delete it first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenLeft {
    pub device: DeviceId,
    /// Always true: the terminal deletes the token with its next verdict.
    pub recalled: bool,
    /// The latest time until which the terminal can keep working if it receives no verdict.
    pub until: Timestamp,
}

/// Changes to multiple licenses, such as those from a billing run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeLicenses {
    #[schema(min_items = 1, max_items = 1000)]
    pub changes: Vec<LicenseRow>,
    /// Has no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub use_ledger: bool,
    /// The hold that `suspend` places and `resume` lifts. Defaults to `unpaid`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LicenseRow {
    pub license: LicenseId,
    pub action: LicenseAction,
    /// For `renew`, the end of the payment, or 0 for none. For `cancel`, when service ends, or now if it is omitted. For `pause`,
    /// when service resumes.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::given")]
    pub ends: Option<Timestamp>,
    /// For `change_plan`: the name of a plan that codes were issued with. It takes effect immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LicenseAction {
    Renew,
    Cancel,
    Suspend,
    Resume,
    Pause,
    ChangePlan,
    /// Voids the unused code that would create this license.
    Void,
}

/// Who requests a change that has no parameters, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchLicense {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// A change that creates a new code.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReissueLicense {
    /// A new code that the caller generated and will give to the owner. If omitted, the node generates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

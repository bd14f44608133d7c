//! Changes of a license by a person. `by` is who asked for it; the caller if left out.

use super::{PlainCode, moment};
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use projector::view::LicenseView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A license after the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseDone {
    /// As in `Done`.
    pub index: LogIndex,
    /// The log said this already; nothing was changed.
    pub duplicate: bool,
    /// As the node that answers knows it.
    pub license: LicenseView,
    /// After a change that ends the service at once: the token that a device still holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenLeft>,
    /// After a reissue or a conversion: the code, if the node made it. Nobody can ask for it later, except by the same `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    /// A consequence that the caller may not expect, such as paid time that was given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A license token that counts until its lease ends, unless its device hears before that it must delete it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenLeft {
    pub device: DeviceId,
    /// The device deletes it with its next verdict. False while members of an older version run, which cannot say so.
    pub recalled: bool,
    /// If the device hears nothing it can go on until then at the latest.
    pub until: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLicense {
    /// The device that has it now; if another has, nothing is changed.
    pub from: DeviceId,
    pub to: DeviceId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RenewLicense {
    /// The new end, in milliseconds since 1970 or RFC 3339, not before the present one; 0 is without end. Absolute, so
    /// that the same request twice renews once.
    #[serde(deserialize_with = "moment::read")]
    pub expires: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelLicense {
    /// When it ends, in milliseconds since 1970 or RFC 3339, not after its present end. If this is left out or past, it ends now.
    /// Up to 24 hours after its present end means that end.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::given")]
    pub ends: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Changes of many licenses, such as those of a billing run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeLicenses {
    #[schema(min_items = 1, max_items = 1000)]
    pub changes: Vec<LicenseRow>,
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
    /// For `renew` as `expires` of a renewal, for `cancel` as `ends` of a cancellation, and for `pause` as `until` of a pause.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::given")]
    pub ends: Option<Timestamp>,
    /// For `change_plan`: the name of a plan that codes were issued with. It starts now.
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

/// Who asks for a change that has no parameters, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchLicense {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// A change that makes a new code.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReissueLicense {
    /// A new code, made by the caller, who gives it to the owner; the node makes one if it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

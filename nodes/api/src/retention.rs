//! Expiry of history, retirement of devices, and erasure of customers.

use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use projector::view::{CustomerRecords, ExpiryPreview};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetentionStatus {
    /// Null if expiry is off.
    pub max_age_seconds: Option<u64>,
    /// A shorter maximum age that can still be canceled.
    pub scheduled_max_age_seconds: Option<u64>,
    pub scheduled_for: Option<Timestamp>,
    /// The delay that this node gives a shorter maximum age.
    pub delay_seconds: u64,
    /// By name. Nothing expires while there is one.
    pub holds: BTreeMap<String, RetentionHoldView>,
    /// Null if nothing has expired.
    pub horizon: Option<HorizonView>,
    /// What the `max_age_seconds` of the query would delete when it takes effect.
    pub preview: Option<ExpiryPreview>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetentionHoldView {
    pub since: Timestamp,
    pub by: String,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HorizonView {
    /// The last expired entry, and its time.
    pub index: LogIndex,
    pub until: Timestamp,
    pub snapshot_sha256: String,
    /// The signed checkpoint over all expired entries.
    pub checkpoint: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeRetention {
    pub action: RetentionAction,
    /// Required for `set`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age_seconds: Option<u64>,
    /// The name of a hold. Required for `hold` and `release`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Must be true for `release`, and for a `set` that turns expiry on or shortens it.
    #[serde(default)]
    pub confirm: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RetentionAction {
    Set,
    Off,
    Cancel,
    Hold,
    Release,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SegmentKeyUse {
    pub node: u64,
    /// A file of this node that may need the key, or null if there is none.
    pub needed_by: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RetireDevices {
    #[schema(min_items = 1, max_items = 1000)]
    pub devices: Vec<DeviceId>,
    /// Also retire devices whose license has paid time left. The license can then be attached to another device.
    #[serde(default)]
    pub detach_license: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EraseCustomer {
    /// A whole customer, reference or label, or the ID of a license or a device. It is not logged.
    #[schema(min_length = 1, max_length = 200)]
    pub name: String,
    /// Without it, the response only lists what would be erased.
    #[serde(default)]
    pub confirm: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CustomerErasure {
    pub records: CustomerRecords,
    /// The text is gone from the log once the horizon reaches this entry. Null without `confirm`.
    pub index: Option<LogIndex>,
    /// By when the encrypted files of all nodes will have lost the text, if the cluster keeps running. Null while expiry is
    /// off or on hold.
    #[serde(default)]
    pub files_expire_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RetentionQuery {
    /// Also return what this maximum age would delete.
    pub max_age_seconds: Option<u64>,
}

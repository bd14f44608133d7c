//! Types for starting, viewing and stopping software rollouts. `by` is who requested the change, and defaults to the
//! caller.

use super::pages::page_query;
use super::{Base64, Cursor, moment};
use events::ids::{DeviceId, LogIndex, LotId, RolloutId};
use events::time::Timestamp;
use events::vocabulary::rollout::UpdateWindow;
use events::vocabulary::update::RolloutRules;
use projector::view::{RolloutDeviceState, RolloutDeviceView, RolloutView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Starts a rollout of a signed offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateUpdate {
    /// The offer as written by `muster rollout sign`.
    pub offer: Base64,
    /// The public update key that signed the offer and that the terminals pin, 97 bytes. The node verifies the signature.
    pub update_key: Base64,
    pub rules: RolloutRules,
    /// Which devices update first, and when terminals may install.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<PlanUpdate>,
    /// Suppresses the warning that the artifact was previously rolled out as another version.
    #[serde(default)]
    pub same_artifact: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// Optional scheduling for a rollout, in addition to its phases and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PlanUpdate {
    /// Devices that receive the offer before the rest of the fleet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first_devices: Vec<DeviceId>,
    /// A group whose devices receive the offer first, as an alternative to `first_devices`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_group: Option<String>,
    /// The minimum time before the next phase starts.
    #[serde(deserialize_with = "events::span::seconds")]
    pub first_seconds: u32,
    /// When the rollout starts, in milliseconds since 1970 or RFC 3339. If omitted, it starts immediately.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "moment::given")]
    pub not_before: Option<Timestamp>,
    /// When terminals may install, by their own clocks and time zones. Empty means at any time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<UpdateWindow>,
    /// The UTC offset to assume for terminals whose agent does not support windows. If omitted, they are not
    /// offered a rollout that has windows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utc_offset_minutes: Option<i16>,
    /// The lowest running version that gets the offer. A rollout of that version can run at the same time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requires: Option<u32>,
}

/// States that a rollout's image has the current lot files of these lots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IncludeLots {
    #[schema(min_items = 1, max_items = 16)]
    pub lots: Vec<LotId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// A request to pause, resume, abort, retry or push a rollout, or to record a reinstallation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchUpdate {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// A rollout after the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    pub rollout: RolloutId,
    /// The rollout as known to the responding node; null if that node is lagging.
    pub update: Option<RolloutView>,
    /// What the node could not check, or finds unusual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Rollouts, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateList {
    pub updates: Vec<RolloutView>,
    /// The number of older rollouts that are not listed.
    pub left_out: u64,
}

/// Selects devices of a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AskUpdateDevices {
    pub state: Option<RolloutDeviceState>,
    #[param(value_type = Option<String>)]
    pub after: Option<Cursor>,
    pub limit: Option<usize>,
}

/// A page of the devices in a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateDevices {
    pub devices: Vec<RolloutDeviceView>,
    /// The cursor for the next page; null on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Cursor>,
}

/// Devices to add to or remove from a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeGroup {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joined: Vec<DeviceId>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<DeviceId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

page_query! {
    /// Filters for groups, which are sorted by name.
    GroupQuery {
        /// Only the group of this name.
        group: String,
        /// `false` omits each group's devices, and returns only its `count`.
        devices: bool,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceGroups {
    pub groups: Vec<DeviceGroup>,
    /// The cursor for the next page; null on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A named group of devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceGroup {
    pub group: String,
    /// The number of devices in the group.
    pub count: u32,
    pub devices: Vec<DeviceId>,
}

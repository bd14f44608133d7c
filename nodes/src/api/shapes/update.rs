//! Rollouts of software update, as people start, see and stop them. `by` is who asks, the caller itself if left out.

use super::pages::page_query;
use super::{Base64, Cursor, moment};
use events::ids::{DeviceId, LogIndex, RolloutId};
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
    /// As `muster update sign` wrote it.
    pub offer: Base64,
    /// The public update key that signed it, 97 bytes: what the terminals pin. The node checks the signature.
    pub update_key: Base64,
    pub rules: RolloutRules,
    /// Whom it begins with, and when terminals may install.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<PlanUpdate>,
    /// No warning if the artifact ran as another version before.
    #[serde(default)]
    pub same_artifact: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// What an operator plans beside phases and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PlanUpdate {
    /// Devices that get the offer before any part of the fleet ...
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first_devices: Vec<DeviceId>,
    /// ... or the group that they are in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_group: Option<String>,
    /// The next phase follows after so long at the earliest.
    #[serde(deserialize_with = "events::span::seconds")]
    pub first_seconds: u32,
    /// The rollout begins then, in milliseconds since 1970 or RFC 3339; at once if left out.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "moment::given")]
    pub not_before: Option<Timestamp>,
    /// When terminals may install, by their own clocks and time zones; empty is always.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<UpdateWindow>,
    /// For terminals whose agent knows no windows: how far their clocks are ahead of UTC. Without it they do not get
    /// the offer of a rollout that has windows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utc_offset_minutes: Option<i16>,
}

/// Pause, resume, abort, retry, push.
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
    /// As in `Done`.
    pub index: LogIndex,
    /// The log said this already; nothing was changed.
    pub duplicate: bool,
    pub rollout: RolloutId,
    /// As the node that answers knows it; none if it lags.
    pub update: Option<RolloutView>,
    /// What the node could not check, or finds unusual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Rollouts, the newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateList {
    pub updates: Vec<RolloutView>,
    /// Older ones that are not listed.
    pub left_out: u64,
}

/// Which devices of a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AskUpdateDevices {
    pub state: Option<RolloutDeviceState>,
    pub after: Option<Cursor>,
    pub limit: Option<usize>,
}

/// A page of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateDevices {
    pub devices: Vec<RolloutDeviceView>,
    /// Where the next page begins; none on the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Cursor>,
}

/// Devices join or leave a group.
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
    /// Which groups. In the order of their names.
    GroupQuery {
        /// Only the group of this name.
        group: String,
        /// `false`: without their devices, only with their `count`.
        devices: bool,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceGroups {
    pub groups: Vec<DeviceGroup>,
    /// Where the next page begins; none on the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Cursor>,
    /// On an empty first page: a name in the conditions that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A named group of devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceGroup {
    pub group: String,
    /// How many devices are in it.
    pub count: u32,
    pub devices: Vec<DeviceId>,
}

//! Rollout plans and their events: the first devices, installation windows, per-device results and retries. None of
//! them needs a new signature on the offer.

use super::update::RolloutRules;
use crate::ids::{BootId, DeviceId, LotId, RolloutId};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// Starts the rollout of a signed offer with a plan. The proposing node verified the signature.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdatePlanned {
    /// As `protocol::update::SignedOffer` encodes it.
    pub offer: Vec<u8>,
    pub rules: RolloutRules,
    pub plan: RolloutPlan,
    pub by: String,
    pub reason: String,
}

/// Like [`UpdatePlanned`], for terminals that already run a certain version.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct StagedUpdatePlanned {
    pub planned: UpdatePlanned,
    /// The lowest running version that gets the offer. It is below the offered one.
    pub requires: u32,
}

/// The parts of an operator's plan other than phases and limits. The state stores it in a positional format, so
/// serialization must not skip any field.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct RolloutPlan {
    /// Selected devices that get the offer before the rest of the fleet.
    pub first: Option<FirstPhase>,
    /// When the rollout begins; zero means immediately.
    pub not_before: Timestamp,
    /// When terminals may install, by their own clocks and time zones. At most 8 windows; empty means at any time.
    pub windows: Vec<UpdateWindow>,
    /// The UTC offset in minutes for terminals whose agent does not support windows. Without it, they do not get the
    /// offer of a rollout that has windows.
    pub utc_offset_minutes: Option<i16>,
}

/// The selected devices that receive the offer first.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FirstPhase {
    /// 1 to 10000, ascending, each once; all within the offer's scope.
    pub devices: Vec<DeviceId>,
    /// The device group that they were taken from, if any.
    #[serde(default)]
    pub group: Option<String>,
    /// The next phase begins after this many seconds at the earliest.
    pub seconds: u32,
}

/// A daily time window, in minutes since midnight. If its end is before its start, it spans midnight.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UpdateWindow {
    /// 0 to 1439.
    pub from_minute: u16,
    /// 0 to 1440, and not `from_minute`.
    pub until_minute: u16,
    /// Days on which it begins: bit 0 is Monday, bit 6 Sunday.
    pub days: u8,
}

/// A terminal's authenticated report about an update.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdateReported {
    pub device: DeviceId,
    pub rollout: RolloutId,
    /// The attempt number that the terminal received.
    pub attempt: u16,
    /// The `UpdateFailure` number, or 0 if the terminal's hook deferred the update ("not now") and will be called
    /// again.
    pub result: u8,
    /// The tail of the install hook's output, or the agent's own description.
    pub words: String,
}

/// Offers the update again to devices that failed, even if the rollout was aborted.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdateRetried {
    pub rollout: RolloutId,
    /// The number of the new attempt. The first attempt is 1.
    pub attempt: u16,
    pub by: String,
    pub reason: String,
}

/// The next phase begins now, whatever the result of the present one.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdatePushed {
    pub rollout: RolloutId,
    /// The phase that begins, counted from 1.
    pub phase: u8,
    pub by: String,
    pub reason: String,
}

/// An operator states that a rollout's image suits these lots, with the stations that they have now.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LotsIncluded {
    pub rollout: RolloutId,
    #[serde(rename = "included_lots")]
    pub lots: Vec<LotId>,
    pub by: String,
    pub reason: String,
}

/// An operator has installed a terminal's system anew, so an older version on it is no failure of its last update.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct TerminalReinstalled {
    pub device: DeviceId,
    pub by: String,
    pub reason: String,
}

/// Whether the agent of the next resume or activation in the same batch keeps its lot file outside its image.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LotFileSeen {
    pub device: DeviceId,
    pub boot: BootId,
    pub is_kept: bool,
}

/// Devices join or leave a named group. A group exists while it has devices.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct DeviceGroupChanged {
    /// 1 to 32 of a-z, 0-9 and `-`.
    pub group: String,
    pub joined: Vec<DeviceId>,
    pub left: Vec<DeviceId>,
    pub by: String,
    pub reason: String,
}

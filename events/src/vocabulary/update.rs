//! Events that create and control update rollouts. Per-terminal results need no event here, because heartbeats contain
//! the firmware version and the failure.

use crate::ids::RolloutId;
use crate::span;
use rkyv::{Archive, Deserialize, Serialize};

/// Starts the phased rollout of a signed offer. The proposing node verified the signature.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdateCreated {
    /// As `protocol::update::SignedOffer` encodes it.
    pub offer: Vec<u8>,
    pub rules: RolloutRules,
    pub by: String,
    pub reason: String,
}

/// The phases of a rollout, and the limits that stop it.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RolloutRules {
    /// 1 to 8 phases with increasing shares; the last is at most 1000 permille.
    pub phases: Vec<RolloutPhase>,
    /// The next phase begins only if this share of the devices with the offer, in permille, runs the new version.
    pub success_permille: u16,
    /// The rollout is aborted if failures exceed this share of all results, in permille, once there are `sample_min`
    /// results.
    pub failure_permille: u16,
    /// The number of results that are needed before `failure_permille` applies; at least 1.
    pub sample_min: u32,
    /// The most terminals that get the offer within a minute; at least 1.
    pub per_minute_max: u32,
}

/// One phase of a rollout.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RolloutPhase {
    /// The share of the terminals in scope, earlier phases included; at least 1.
    pub permille: u16,
    /// The minimum duration of the phase, in seconds.
    #[serde(deserialize_with = "span::seconds")]
    pub seconds: u32,
}

/// A rollout is paused: no further device gets the offer until it is resumed.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdatePaused {
    pub rollout: RolloutId,
    pub by: String,
    pub reason: String,
}

/// The pause ended; the present phase begins again.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdateResumed {
    pub rollout: RolloutId,
    pub by: String,
    pub reason: String,
}

/// The rollout ended permanently.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UpdateAborted {
    pub rollout: RolloutId,
    pub by: String,
    pub reason: String,
}

//! The words that rules, the state and answers share. They are stored and released clients know them, so their fields and
//! the order of their variants stay as they are.

pub(crate) mod subject;

use events::ids::{CodeDigest, DeviceId, LotId};
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use serde::{Deserialize, Serialize};

/// A time whose changes a restore has lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LostPeriod {
    /// The time of the last entry that was kept.
    pub recovery_point: Timestamp,
    /// When the restored cluster began its new generation.
    pub until: Timestamp,
}

/// The state of a license.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LicenseState {
    Active,
    Suspended,
    Expired,
}

/// What the codes of a batch do at a terminal that has a license. Later versions may add kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CodeKind {
    /// They stay unused.
    #[default]
    Activation,
    /// They extend it.
    TopUp,
    /// They extend it if it has the plan of the code.
    SamePlanTopUp,
    /// They stay unused. The batch is the paid time of a license that was ended early.
    Remainder,
    /// A kind of a later version.
    #[serde(other)]
    Other,
}

impl CodeKind {
    #[must_use]
    pub const fn is_activation(&self) -> bool {
        matches!(self, CodeKind::Activation)
    }

    #[must_use]
    pub const fn is_top_up(self) -> bool {
        matches!(self, CodeKind::TopUp | CodeKind::SamePlanTopUp)
    }
}

/// What a person can do to a license.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LicenseMove {
    Transferred {
        from: DeviceId,
        to: DeviceId,
    },
    /// Zero is without end.
    Renewed {
        expires: Timestamp,
    },
    Suspended,
    Resumed,
    /// The keyed digest of its new code.
    Reissued {
        code: CodeDigest,
    },
}

/// Where a rollout of software update stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RolloutStanding {
    Running,
    /// No further device gets the offer; those that have it continue.
    Paused,
    Ended(RolloutEnding),
}

/// How a rollout ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RolloutEnding {
    /// By a person, or because too many terminals failed.
    Aborted,
    /// A newer version replaced it.
    Replaced,
    /// Its offer is void.
    Expired,
}

/// How a session began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SessionStart {
    /// With an activation code.
    Activation,
    /// With a fresh key, and without a code.
    Rekey,
    /// From the session before: a start of the agent.
    Resume,
}

/// A time for which the breaker has a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BreakerPeriod {
    #[default]
    Hour,
    Day,
    Week,
}

/// `an hour`
impl std::fmt::Display for BreakerPeriod {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            BreakerPeriod::Hour => "an hour",
            BreakerPeriod::Day => "a day",
            BreakerPeriod::Week => "a week",
        })
    }
}

/// A part of the fleet that has a breaker of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FleetPart {
    Lot(LotId),
    Region(String),
}

impl std::fmt::Display for FleetPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FleetPart::Lot(lot) => write!(f, "lot {lot}"),
            FleetPart::Region(region) => write!(f, "region {region}"),
        }
    }
}

/// A directive for the device (protocol.md rule 12).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DirectiveView {
    pub id: DirectiveId,
    pub kind: OperationKind,
    /// Void after this; zero is without end.
    pub expires: Timestamp,
}

/// What became of a bulk change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LargeChangeStanding {
    /// For a second approver.
    Waiting,
    Done,
    Undone,
    Rejected,
    /// Nobody confirmed it in time.
    Expired,
    /// It was confirmed, but the state no longer allowed any of it.
    Failed,
}

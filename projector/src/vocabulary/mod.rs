//! Types shared by rules, the state and API responses. They are stored, so their fields and the order of their
//! variants must not change.

pub(crate) mod subject;
mod subject_json;

use events::ids::{CodeDigest, DeviceId, LotId};
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, FlagKind, OperationKind};
use serde::{Deserialize, Serialize};

/// A subject has at most one open flag of each class. Further evidence is added to that flag.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FlagClass {
    pub kind: FlagKind,
    /// The rule, if it has flags of its own.
    pub rule: Option<Box<str>>,
}

impl From<FlagKind> for FlagClass {
    fn from(kind: FlagKind) -> Self {
        FlagClass { kind, rule: None }
    }
}

/// A period whose changes were lost in a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LostPeriod {
    /// The time of the last entry that was kept.
    pub recovery_point: Timestamp,
    /// When the restored cluster began its new generation.
    pub until: Timestamp,
}

/// The state of a license.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum LicenseState {
    Active,
    Suspended,
    Expired,
}

/// What the codes of a batch do at a terminal that has a license. Later versions may add kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CodeKind {
    /// The codes are not redeemed, and stay unused.
    #[default]
    Activation,
    /// The codes extend the license, and their time continues its plan.
    TopUp,
    /// The codes extend the license if it has the same plan.
    SamePlanTopUp,
    /// The codes stay unused. The batch represents the paid time of a license that was ended early.
    Remainder,
    /// The batch has no cards. It represents licenses that were created without a code.
    Direct,
    /// The codes extend the license, and their time has their own plan.
    OwnPlanTopUp,
    /// A kind added in a later version.
    #[serde(other)]
    Other,
}

impl CodeKind {
    /// Whether the batch counts toward its reseller's codes.
    #[must_use]
    pub const fn is_sold(self) -> bool {
        !matches!(self, CodeKind::Remainder | CodeKind::Direct)
    }

    #[must_use]
    pub const fn is_activation(&self) -> bool {
        matches!(self, CodeKind::Activation)
    }

    #[must_use]
    pub const fn is_top_up(self) -> bool {
        matches!(self, CodeKind::TopUp | CodeKind::SamePlanTopUp | CodeKind::OwnPlanTopUp)
    }
}

/// A change that an operator can make to a license.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LicenseMove {
    Transferred {
        from: DeviceId,
        to: DeviceId,
    },
    /// An expiry of zero means never.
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

/// License changes that `LicenseMove` cannot express, because that enum cannot be extended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LicenseOperation {
    PlanChanged,
    ToppedUp,
    TopUpRefunded,
    Paused,
    PauseEnded,
    MovedByPause,
    Refunded,
    ConvertedToCode,
    Paid,
    PaymentRefunded,
    HoldPlaced,
    HoldStarted,
    HoldLifted,
    Cancelled,
    CancellationWithdrawn,
    Detached,
    /// The end date was derived again, for example after an undo.
    Recalculated,
    /// An operation that a later version added.
    #[serde(other)]
    Other,
}

/// The state of a software update rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = RolloutStanding))]
#[serde(rename_all = "snake_case")]
pub enum RolloutStatus {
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
    /// Aborted by an operator, or because too many terminals failed.
    Aborted,
    /// A newer version replaced it.
    Replaced,
    /// Its offer has expired.
    Expired,
}

/// How a session began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SessionStart {
    /// With an activation code.
    Activation,
    /// With a re-key, which needs no code.
    Rekey,
    /// Resumed from the previous session when the agent started.
    Resume,
}

/// A period for which the circuit breaker has a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BreakerPeriod {
    #[default]
    Hour,
    Day,
    Week,
}

/// For example, `an hour`.
impl std::fmt::Display for BreakerPeriod {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            BreakerPeriod::Hour => "an hour",
            BreakerPeriod::Day => "a day",
            BreakerPeriod::Week => "a week",
        })
    }
}

/// A part of the fleet that has its own circuit breaker.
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
    /// The directive expires at this time; zero means never.
    pub expires: Timestamp,
}

/// The state of a bulk change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = LargeChangeStanding))]
#[serde(rename_all = "snake_case")]
pub enum BulkChangeStatus {
    /// Waiting for a second approver.
    Waiting,
    Done,
    Undone,
    Rejected,
    /// Nobody confirmed it in time.
    Expired,
    /// It was confirmed, but the state no longer allowed any of it.
    Failed,
}

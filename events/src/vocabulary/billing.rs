//! Payments, holds, the plan catalog, and licenses that exist without a device.

use crate::ids::{CodeDigest, DeviceId, Epoch, LicenseId, LogIndex};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The end of paid time. `Never` is later than every time.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    At(Timestamp),
    Never,
}

impl End {
    /// Reads an `expires` field, in which zero means never.
    #[must_use]
    pub fn from_expiry(expires: Timestamp) -> Self {
        if expires == Timestamp::ZERO { End::Never } else { End::At(expires) }
    }

    #[must_use]
    pub fn to_expiry(self) -> Timestamp {
        self.time().unwrap_or(Timestamp::ZERO)
    }

    #[must_use]
    pub const fn time(self) -> Option<Timestamp> {
        match self {
            End::At(time) => Some(time),
            End::Never => None,
        }
    }
}

/// Why a license is on hold, in the order in which a customer must resolve them.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldName {
    Fraud,
    /// The result of `LicenseSuspended`, or of an operator's `suspend-license` command.
    Suspension,
    Unpaid,
    /// The only hold during which no paid time is used.
    Pause,
}

impl HoldName {
    pub const ALL: [HoldName; 4] = [HoldName::Unpaid, HoldName::Pause, HoldName::Fraud, HoldName::Suspension];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            HoldName::Fraud => "fraud",
            HoldName::Suspension => "suspension",
            HoldName::Unpaid => "unpaid",
            HoldName::Pause => "pause",
        }
    }
}

/// The authenticated caller. It owns the holds that it places.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    pub name: String,
    pub authority: HoldAuthority,
}

/// Which holds of other owners a caller may lift.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum HoldAuthority {
    None,
    AllButFraud,
    All,
}

/// A license was sold or imported. If it exists already, the event adds only a missing payment or first device.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseCreated {
    pub license: LicenseId,
    /// Empty if it has none.
    pub reference: String,
    pub customer: String,
    /// The name of a plan in the catalog.
    pub plan: String,
    pub reseller: String,
    pub device: Option<DeviceId>,
    pub paid_until: Option<End>,
    pub by: String,
    pub reason: String,
}

/// The ID depends only on the request, so a repetition gives the same ID even after a restore.
#[must_use]
pub fn derived_license_id(identity: &str) -> LicenseId {
    let digest = Sha256::digest(format!("muster license id v1\n{identity}"));
    LicenseId::from_bytes(std::array::from_fn(|at| digest[at]))
}

/// A change of a license's payments, holds or cancellation.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LedgerChanged {
    pub license: LicenseId,
    pub change: LedgerChange,
    pub actor: Actor,
    pub by: String,
    pub reason: String,
}

/// A start or cancellation time of `None` means the time of the log entry.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum LedgerChange {
    PayPeriod {
        reference: String,
        starts: Option<Timestamp>,
        until: End,
    },
    AddCredit {
        reference: String,
        seconds: u64,
    },
    /// Adds the term of an unused code as credit.
    RedeemCode {
        code: CodeDigest,
    },
    /// It may precede its payment.
    Refund {
        reference: String,
    },
    PlaceHold {
        name: HoldName,
        reference: Option<String>,
        starts: Option<Timestamp>,
        until: End,
    },
    /// Without a name, it lifts all holds that have started. With a reference, it may precede its hold.
    LiftHold {
        name: Option<HoldName>,
        reference: Option<String>,
    },
    Cancel {
        ends: Option<Timestamp>,
    },
    WithdrawCancellation,
    Undo {
        change: LogIndex,
    },
    /// Since feature level 14. The box keeps the size of this enum, and thus the encoding of the other variants.
    RecordPeriod(Box<ServicePeriod>),
    /// Lifts exactly one hold. Since feature level 14.
    LiftOneHold {
        name: HoldName,
        owner: Option<String>,
        reference: Option<String>,
    },
    /// A cancellation whose date follows the end of the paid time. Since feature level 14.
    CancelAtPeriodEnd,
}

/// A period that names its plan, or that was not paid for.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ServicePeriod {
    pub reference: String,
    pub starts: Option<Timestamp>,
    pub until: End,
    /// The name of a plan in the catalog.
    pub plan: Option<String>,
    /// With a `plan`, the period is a trial. Nodes log that since feature level 15.
    pub goodwill: bool,
}

/// A license moves to a device, or is detached from its device. It keeps its ID.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseAssigned {
    pub license: LicenseId,
    pub device: Option<DeviceId>,
    /// The license of `device` moves to this license's former device.
    pub swap: bool,
    /// With no `device`: a new code that attaches the license to the terminal at which it is entered.
    pub code: Option<CodeDigest>,
    pub by: String,
    pub reason: String,
}

/// A new code replaces the license's code, if it has one. Without a device, the code attaches the license.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseCodeIssued {
    pub license: LicenseId,
    pub code: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// Sets the customer reference of a license, or erases it with an empty text.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CustomerSet {
    pub license: LicenseId,
    pub customer: String,
    pub by: String,
}

/// Adds a plan to the catalog, or edits it for all licenses and unused codes that have it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct PlanDefined {
    pub name: String,
    pub entitlements: Vec<String>,
    /// Applies to licenses that are created later.
    pub lease_seconds: u32,
    pub by: String,
    pub reason: String,
}

/// Sets how long the licenses of a plan keep their service after a paid period has run out.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct GracePeriodSet {
    /// The name of a plan in the catalog.
    pub name: String,
    pub grace_seconds: u32,
    pub by: String,
    pub reason: String,
}

/// Changes a license's plan or its add-ons, and keeps the other.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct PlanSelected {
    pub license: LicenseId,
    pub selection: PlanSelection,
    pub by: String,
    pub reason: String,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum PlanSelection {
    /// `entitlements` applies only if the catalog has no plan of this name.
    Plan { name: String, entitlements: Vec<String>, starts: Option<Timestamp> },
    /// All entitlements that the license has in addition to those of its plan.
    AddOns { entitlements: Vec<String> },
    /// Further add-ons, which end at this time. Since feature level 14.
    TemporaryAddOns { entitlements: Vec<String>, until: Timestamp },
}

/// Support has identified the customer's terminal, as entering the license's code would.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct OwnerConfirmed {
    pub device: DeviceId,
    /// The terminal's epoch, which is needed if several terminals use the identity.
    pub epoch: Option<Epoch>,
    pub by: String,
    pub reason: String,
}

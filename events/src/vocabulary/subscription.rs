//! Plan changes, top-ups, pauses, thefts, and undoing a change of a license or a code.

use super::license::CodesIssued;
use crate::ids::{CodeDigest, DeviceId, LicenseId, LogIndex};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// Changes a license's plan name and entitlements, and replaces any scheduled change. The expiry and the lease are
/// unchanged.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct PlanChanged {
    pub license: LicenseId,
    pub name: String,
    pub entitlements: Vec<String>,
    /// Zero or a time in the past means now.
    pub starts: Timestamp,
    pub by: String,
    pub reason: String,
}

/// Codes that extend the license of the terminal at which they are typed.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct TopUpCodesIssued {
    #[serde(flatten)]
    pub codes: CodesIssued,
    /// A terminal accepts them only for a license whose plan has the same name.
    pub same_plan: bool,
}

/// Top-up codes for a license of any plan, whose time has the plan of the codes.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct OwnPlanTopUpsIssued {
    #[serde(flatten)]
    pub codes: CodesIssued,
}

/// The term of an unused code is added to a license, and the code is used up.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseToppedUp {
    pub license: LicenseId,
    pub code: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// A license is suspended until a time, and its expiry is extended by the same amount. The times are absolute, so that
/// the event is idempotent.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicensePaused {
    pub license: LicenseId,
    pub until: Timestamp,
    pub by: String,
    pub reason: String,
}

/// A license ends now, and its remaining paid time becomes a new code with the same plan and reference.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseConvertedToCode {
    pub license: LicenseId,
    pub code: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// Reverts the change that one log entry made to a license's expiry, plan or suspension.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseChangeUndone {
    pub license: LicenseId,
    pub change: LogIndex,
    pub by: String,
    pub reason: String,
}

/// A void code is valid again. A code that replaced it becomes void.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodeRestored {
    pub code: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// The device is revoked, accepts no code, and cannot be reinstated until the mark is lifted.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct DeviceMarkedStolen {
    pub device: DeviceId,
    pub by: String,
    pub reason: String,
}

/// The device is reinstated, unless it was revoked before it was marked.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct StolenMarkLifted {
    pub device: DeviceId,
    pub by: String,
    pub reason: String,
}

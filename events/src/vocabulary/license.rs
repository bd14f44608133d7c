//! Activation codes, the plan that a code grants, and later changes of the license.

use crate::ids::{CodeBatchId, CodeDigest, DeviceId, LicenseId};
use crate::span;
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// Codes of one batch were issued; only keyed digests of them enter the log.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodesIssued {
    pub batch: CodeBatchId,
    pub plan: Plan,
    pub reseller: String,
    pub codes: Vec<CodeDigest>,
}

/// What a license grants.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Plan {
    pub name: String,
    pub entitlements: Vec<String>,
    /// Term in seconds from activation; 0 is without end.
    #[serde(deserialize_with = "span::term_seconds")]
    pub term_seconds: u64,
    /// A license token lives this long, in seconds (protocol.md rule 20).
    #[serde(deserialize_with = "span::seconds")]
    pub lease_seconds: u32,
}

/// A code must not be redeemed any more.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodeVoided {
    pub code: CodeDigest,
    pub reason: String,
}

/// The card of an unused code is lost: that code is void, and `new` has its plan and its reference.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodeReplaced {
    pub code: CodeDigest,
    pub new: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// What was sold is taken back: unused codes are void, and the licenses of the others are cancelled at once.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SaleVoided {
    /// At most [`crate::limits::CODES_PER_EVENT_MAX`].
    pub codes: Vec<CodeDigest>,
    pub by: String,
    pub reason: String,
}

/// A license moves to another device, after an exchange of hardware. The former device has none any more.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseTransferred {
    pub license: LicenseId,
    /// The device that owns it now; if another does, nothing is changed.
    pub from: DeviceId,
    pub to: DeviceId,
    pub by: String,
    pub reason: String,
}

/// A license ends at another time. Absolute, so that the same event twice renews once.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseRenewed {
    pub license: LicenseId,
    /// The new end, not before the present one; zero is without end.
    pub expires: Timestamp,
    pub by: String,
    pub reason: String,
}

/// A license ends earlier. A renewal undoes it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseCancelled {
    pub license: LicenseId,
    /// Not after its present end. Zero, or a time that is past, is now.
    pub ends: Timestamp,
    pub by: String,
    pub reason: String,
}

/// No lease is given until the license is resumed.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseSuspended {
    pub license: LicenseId,
    pub by: String,
    pub reason: String,
}

/// The end of a suspension.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseResumed {
    pub license: LicenseId,
    pub by: String,
    pub reason: String,
}

/// The device lost its state and its owner the code: another code opens the same license on the same device, and the
/// former code is void.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseReissued {
    pub license: LicenseId,
    pub code: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// The device must delete the token of a license that was transferred or suspended, since the token is valid until
/// its lease ends. Follows the event that took the license.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseTokenRecalled {
    pub license: LicenseId,
    pub device: DeviceId,
    pub by: String,
    pub reason: String,
}

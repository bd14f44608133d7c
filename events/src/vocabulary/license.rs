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

/// The terms that a license grants.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Plan {
    pub name: String,
    pub entitlements: Vec<String>,
    /// The term in seconds from activation; 0 means perpetual.
    #[serde(deserialize_with = "span::term_seconds")]
    pub term_seconds: u64,
    /// The lifetime of a license token, in seconds (protocol.md rule 20).
    #[serde(deserialize_with = "span::seconds")]
    pub lease_seconds: u32,
}

/// A code must not be redeemed any more.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodeVoided {
    pub code: CodeDigest,
    pub reason: String,
}

/// An unused code was lost. It becomes void, and `new` inherits its plan and its reference.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodeReplaced {
    pub code: CodeDigest,
    pub new: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// A sale was reversed: unused codes become void, and the licenses of redeemed codes are canceled immediately.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SaleVoided {
    /// At most [`crate::limits::CODES_PER_EVENT_MAX`].
    pub codes: Vec<CodeDigest>,
    pub by: String,
    pub reason: String,
}

/// A license moved to another device after a hardware replacement. The former device no longer has a license.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseTransferred {
    pub license: LicenseId,
    /// The current owner. If another device owns the license, the event changes nothing.
    pub from: DeviceId,
    pub to: DeviceId,
    pub by: String,
    pub reason: String,
}

/// A license was renewed. The new expiry is absolute, so that the event is idempotent.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseRenewed {
    pub license: LicenseId,
    /// The new expiry, not before the current one; zero means never.
    pub expires: Timestamp,
    pub by: String,
    pub reason: String,
}

/// A license ends earlier. A renewal undoes it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseCancelled {
    pub license: LicenseId,
    /// Not after the current expiry. Zero or a time in the past means now.
    pub ends: Timestamp,
    pub by: String,
    pub reason: String,
}

/// Suspends a license. No lease is granted until it is resumed.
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

/// The device lost its state, and its owner lost the code. A new code activates the same license on the same device,
/// and the former code becomes void.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseReissued {
    pub license: LicenseId,
    pub code: CodeDigest,
    pub by: String,
    pub reason: String,
}

/// The device must delete the token of a license that was transferred or suspended, because the token stays valid until
/// its lease ends. This event follows the transfer or suspension.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LicenseTokenRecalled {
    pub license: LicenseId,
    pub device: DeviceId,
    pub by: String,
    pub reason: String,
}

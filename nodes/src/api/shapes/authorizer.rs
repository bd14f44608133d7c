//! What authorizers and nodes exchange: keys, the feed of who may play, and usage reports.

use super::Base64;
use events::ids::{ClusterId, DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use projector::view::{LostPeriod, ServiceReason};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// Violations of one usage report.
pub const VIOLATIONS_MAX: usize = 3_000;
/// Sessions of one usage report.
pub const SESSIONS_MAX: usize = 20_000;

/// The keys of authorizers. They are secret.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AuthorizerKeys {
    pub cluster: ClusterId,
    /// Changes with each rotation; see `keys_version` of the feed.
    pub version: LogIndex,
    /// The key that verifies license tokens: an uncompressed P-384 point.
    pub license_key: Base64,
    /// The P-256 scalar of the first of `keys`.
    pub signing_key: Base64,
    /// The key that signs now, the one that will sign after the next rotation, and earlier ones that still verify.
    pub keys: Vec<AuthorizerKey>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AuthorizerKey {
    /// An uncompressed P-256 point.
    pub public_key: Base64,
    /// For HMAC-SHA256 of nonces and token ids.
    pub mac_key: Base64,
    /// Of an earlier key: when it stops verifying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateAuthorizerKeys {
    /// Sign with a key that was never published, and stop accepting all others at once. Every player must then renew its access token.
    #[serde(default)]
    pub revoke_previous: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    pub reason: String,
}

/// One page of the feed of who may play.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorizationPage {
    /// Send it with the next request, to any node.
    pub cursor: String,
    /// A listing of all devices begins. When it ends, forget the devices that it did not contain.
    pub reset: bool,
    /// The log time up to which the reader now has every change; null while more pages follow.
    pub as_of: Option<Timestamp>,
    /// Fetch the keys again when this changes.
    pub keys_version: LogIndex,
    pub plans: Vec<AuthorizedPlan>,
    /// A device that was never listed has no license.
    pub devices: Vec<DeviceAuthorization>,
    /// Periods whose changes a restore has lost. A license token from such a period is valid until it expires, even if the
    /// cluster no longer knows its license or its renewal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_periods: Vec<LostPeriod>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct AuthorizedPlan {
    pub name: String,
    pub entitlements: Vec<String>,
}

/// The current right of one device to use the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceAuthorization {
    pub device: DeviceId,
    /// Why it may not play, as `service.reason` of a device. Left out if it may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub refusal: Option<ServiceReason>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub license: Option<LicenseId>,
    /// An index into `plans` of this page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<u32>,
    /// A license token with a lower `lctr` opens no session.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub min_lease_to_open: u32,
    /// Sessions that were opened with a lower `lctr` are refused.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub min_lease_to_continue: u32,
    /// A session request needs a proof by this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware_key: Option<events::identity::hardware_key::HardwareKey>,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// What one authorizer saw during one window. Name a device only if its proof or its access token was verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UsageReport {
    /// Tells the processes of one login apart, so that each has its own share of the log. At most 64 bytes.
    pub instance: String,
    /// From 1 to 300.
    pub window_seconds: u32,
    /// At most 3,000.
    #[serde(default)]
    pub violations: Vec<LimitViolation>,
    /// At most 20,000. The node logs only those that are unusual.
    #[serde(default)]
    pub sessions: Vec<ReportedSession>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LimitViolation {
    pub device: DeviceId,
    pub limit: DeviceLimit,
    /// The requests above the limit, or the number of networks.
    pub amount: u32,
    /// The highest `lctr` among the device's sessions.
    pub lease: u32,
    /// The log keeps only a keyed digest of its network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub address: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeviceLimit {
    Requests,
    Sessions,
    Networks,
}

/// A session that was used during the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportedSession {
    pub device: DeviceId,
    /// The log keeps only a keyed digest of its network.
    #[schema(value_type = String)]
    pub address: IpAddr,
    /// `lctr` of its license token.
    pub lease: u32,
    /// Since it was opened.
    pub age_seconds: u32,
    /// Since its license token was presented last.
    pub renewed_seconds_ago: u32,
    /// It was refused because its license token is superseded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageReceipt {
    /// The observations that were written to the log.
    pub logged: u32,
    /// Those that did not fit into the reporter's share of the log.
    pub dropped: u32,
    /// Whether any adopted scenario counts usage reports.
    pub has_rules: bool,
}

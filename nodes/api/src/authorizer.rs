//! Types that authorizers and nodes exchange: keys, the device authorization feed, and usage reports.

use super::Base64;
use events::ids::{ClusterId, DeviceId, Generation, LicenseId, LogIndex};
use events::keyring::KeyNumbers;
use events::time::Timestamp;
use projector::view::{LostPeriod, ServiceReason};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;
use utoipa::ToSchema;

/// The maximum number of violations in a usage report.
pub const VIOLATIONS_MAX: usize = 3_000;
/// The maximum number of sessions in a usage report.
pub const SESSIONS_MAX: usize = 20_000;

/// The authorizers' keys. Keep them secret.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AuthorizerKeys {
    pub cluster: ClusterId,
    /// Changes with each rotation; see `keys_version` in the feed.
    pub version: LogIndex,
    /// The oldest key in `license_keys`, for clients that support only one.
    pub license_key: Base64,
    /// Every key that verifies license tokens, with the active one first. Omitted by nodes before 0.3.0.
    #[serde(default)]
    pub license_keys: Vec<LicenseKey>,
    #[serde(default)]
    pub key_sets: KeyNumbers,
    #[serde(default)]
    pub ticket_keys: KeyNumbers,
    /// The P-256 private scalar of the first key in `keys`.
    pub signing_key: Base64,
    /// The current signing key, the next signing key, and previous keys that are still valid for verification.
    pub keys: Vec<AuthorizerKey>,
    /// The published trust bundle, which is public.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_bundle: Option<Base64>,
}

/// Identifies a trust bundle in the feed. Its version cannot, because new signers may use a version again.
#[must_use]
pub fn trust_bundle_checksum(bundle: &[u8]) -> Option<u32> {
    (!bundle.is_empty()).then(|| crc32c::crc32c(bundle))
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LicenseKey {
    pub key_set: u32,
    /// An uncompressed P-384 point.
    pub public_key: Base64,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AuthorizerKey {
    /// The number of the ticket key from which it is derived. Omitted by nodes before 0.3.0, which have only key 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket_key: Option<u32>,
    /// An uncompressed P-256 point.
    pub public_key: Base64,
    /// The HMAC-SHA256 key for nonces and token ids.
    pub mac_key: Base64,
    /// For a previous key: when it stops being valid for verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateAuthorizerKeys {
    /// Sign with a key that was never published, and immediately stop accepting all other keys. Every player
    /// must then renew its access token.
    #[serde(default)]
    pub revoke_previous: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    pub reason: String,
}

/// One page of the device authorization feed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorizationPage {
    /// Pass this in the next request, to any node.
    pub cursor: String,
    /// True if this page starts a full listing. When the listing ends, discard the devices that it did not contain.
    pub reset: bool,
    /// The log time up to which the client now has every change; null while more pages follow.
    pub as_of: Option<Timestamp>,
    /// Fetch the keys again when this changes.
    pub keys_version: LogIndex,
    /// The CRC-32C of the published trust bundle. Fetch the keys again if their `trust_bundle` has another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_bundle_checksum: Option<u32>,
    pub plans: Vec<AuthorizedPlan>,
    /// A device that was never listed has no license.
    pub devices: Vec<DeviceAuthorization>,
    /// Periods whose changes were lost in a restore. A license token from such a period is valid until it
    /// expires, even if the cluster no longer knows its license or its renewal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_periods: Vec<LostPeriod>,
    /// The generations that restores have replaced. Remember them, and discard every later page of such a generation.
    /// A page's generation is the number before the first dot in its `cursor`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = BTreeSet<u32>)]
    pub replaced_generations: BTreeSet<Generation>,
}

impl AuthorizationPage {
    #[must_use]
    pub fn generation(&self) -> Option<events::ids::Generation> {
        self.cursor.split_once('.')?.0.parse().ok()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct AuthorizedPlan {
    pub name: String,
    pub entitlements: Vec<String>,
}

/// Whether a device is currently authorized to use the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceAuthorization {
    pub device: DeviceId,
    /// Why the device is not authorized, as in a device's `service.reason`. Omitted if it is authorized.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub refusal: Option<ServiceReason>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub license: Option<LicenseId>,
    /// An index into `plans` of this page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<u32>,
    /// A license token with a lower `lctr` cannot open a session.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub min_lease_to_open: u32,
    /// Sessions that were opened with a lower `lctr` are rejected.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub min_lease_to_continue: u32,
    /// Session requests must include a proof signed by this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware_key: Option<events::identity::hardware_key::HardwareKey>,
    /// Its access tokens are valid only in the networks from which their session has proved the device key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confined: bool,
    /// Its owner is identified by where its terminals play, so every report must list its sessions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disputed: bool,
    /// In a dispute, the `lctr` of the terminal at a home. Its sessions are admitted although copies hold all slots.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub owner_lease: u32,
    /// Its license was refunded or canceled after the last restore, so a token from a lost period proves no renewal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ended_after_restore: bool,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// What one authorizer observed during one window. Include a device only if its proof or access token was verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UsageReport {
    /// Distinguishes processes that share a login, so that each has its own log quota. At most 64 bytes.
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
    /// The number of requests above the limit, or the number of networks.
    pub amount: u32,
    /// The highest `lctr` among the device's sessions.
    pub lease: u32,
    /// The log stores only a keyed digest of the address's network.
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
    /// Requests that a queue refused while the device was far above its share.
    Share,
}

/// A session that was used during the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportedSession {
    pub device: DeviceId,
    /// The log stores only a keyed digest of the address's network.
    #[schema(value_type = String)]
    pub address: IpAddr,
    /// The `lctr` of the session's license token.
    pub lease: u32,
    /// Time since the session was opened.
    pub age_seconds: u32,
    /// Time since the session's license token was last presented.
    pub renewed_seconds_ago: u32,
    /// True if the session was rejected because its license token is superseded, or because the device has too many.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refused: bool,
    /// Only for a `disputed` device: `address` is where this license token was presented, instead of where the session was
    /// last used. Only such a session, or a refused one, locates a terminal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proved: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsageReceipt {
    /// The number of observations written to the log.
    pub logged: u32,
    /// The number of observations dropped because they exceeded the reporter's log quota.
    pub dropped: u32,
    /// Whether any adopted rule counts usage reports.
    pub has_rules: bool,
    /// Always true. Authorizers of version 0.5.0 report the limit `share` only after they have seen it.
    #[serde(default)]
    pub accepts_share: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct FeedQuery {
    /// The `cursor` from the previous page. Omit it to start a full listing of all devices.
    pub cursor: Option<String>,
}

//! Trust bundles, and the keys that terminals pin.

use crate::Base64;
use events::ids::DeviceId;
use events::keyring::KeyNumbers;
use events::time::Timestamp;
use projector::view::TrustCount;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TrustStatus {
    /// As the log has them.
    pub key_sets: KeyNumbers,
    pub ticket_keys: KeyNumbers,
    pub bundle: Option<PublishedBundle>,
    pub terminals: Vec<TrustCount>,
    /// Devices that never had a session, such as unsold stock. The cluster does not know what they pin.
    pub never_seen: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PublishedBundle {
    pub version: u16,
    pub key_set: u32,
    pub revoked_through: u16,
    pub signed: Base64,
}

/// A terminal that lacks the active key set, or the published bundle.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OutdatedTerminal {
    pub device: DeviceId,
    pub key_set: u32,
    /// Null if it does not accept bundles.
    pub bundle_version: Option<u16>,
    /// Both are null before its first heartbeat.
    pub firmware: Option<u32>,
    pub last_heard: Option<Timestamp>,
    /// It cannot catch up by itself, so it loses service when the old keys or endpoints are removed.
    pub would_be_cut_off: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OutdatedTerminals {
    pub devices: Vec<OutdatedTerminal>,
    /// The `from` of the next page.
    pub next: Option<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishBundle {
    pub bundle: Base64,
    /// Accept a bundle that lacks a signer of the published one. If it shares none, it may have a lower version.
    #[serde(default)]
    pub new_signers: bool,
    /// Accept a bundle without NATS URLs after one that had some. Terminals then return to those of their firmware.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_endpoints: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct OutdatedQuery {
    /// The `next` of the previous page.
    pub from: Option<u32>,
    /// List only the terminals that would be cut off.
    #[serde(default)]
    pub cut_off: bool,
}

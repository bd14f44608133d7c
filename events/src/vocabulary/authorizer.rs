//! Events of authorizers: what they saw at the protected service, and the rotation of their keys.

use super::shared::plain_enum;
use crate::ids::{AddressDigest, DeviceId};
use rkyv::{Archive, Deserialize, Serialize};

/// Unusual use of the service during one reporting window.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UsageReported {
    /// The length of the window, which ended shortly before this entry.
    pub window_seconds: u32,
    /// At most `limits::USAGE_ENTRIES_MAX`.
    pub entries: Vec<UsageEntry>,
    /// Entries that did not fit into the reporter's share of the log.
    pub overflow: u32,
}

/// One observation. A device is named only if its proof or its access token was verified.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct UsageEntry {
    pub device: DeviceId,
    pub kind: UsageKind,
    /// Its meaning depends on `kind`.
    pub amount: u32,
    /// The lease counter of the license token that was used.
    pub lease: u32,
    /// The network that the requests came from, as in `ConnectionSeen`; zero if it is unknown.
    pub address: AddressDigest,
    /// The device's heartbeats come, or came, from a different location than these requests. For `WithoutHeartbeats`,
    /// the address is also not a known or presumed home of the device.
    pub elsewhere: bool,
}

plain_enum! {
    /// What was observed.
    UsageKind {
        /// `amount` requests exceeded the device's rate limit.
        RateLimited = 1 => "rate_limited",
        /// `amount` requests exceeded its limit of concurrent sessions.
        TooManySessions = 2 => "too_many_sessions",
        /// It was used from `amount` networks at the same time.
        ManyNetworks = 3 => "many_networks",
        /// The device uses the service but sends no heartbeats. `amount` is the number of such devices at that address.
        WithoutHeartbeats = 4 => "without_heartbeats",
        /// Its license token is older than the one held by the terminal that sends its heartbeats.
        OutdatedToken = 5 => "outdated_token",
        /// It is one of `amount` devices at one address whose heartbeats come from other places.
        CrowdedAddress = 6 => "crowded_address",
        /// A queue refused `amount` of its requests, while it used far more service time than other devices.
        OverShare = 7 => "over_share",
    }
}

/// Sessions that add or confirm a service address of their device. Sessions at the network of the device's heartbeats
/// are not logged.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ServiceAddressesSeen {
    /// At most `limits::USAGE_ENTRIES_MAX`.
    pub entries: Vec<AddressSeen>,
}

/// A device used the service from this network.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressSeen {
    pub device: DeviceId,
    /// The lease counter of the license token that was used.
    pub lease: u32,
    pub address: AddressDigest,
}

/// Authorizers sign with the next key from now on.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct AuthorizerKeysRotated {
    /// Earlier keys become invalid at once, instead of after the longest lifetime of an access token.
    pub revoke_previous: bool,
    pub by: String,
    pub reason: String,
}

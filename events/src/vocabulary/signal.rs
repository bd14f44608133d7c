//! Observations by nodes that detectors need in addition to the messages themselves.

use crate::ids::{CodeDigest, CustomerDigest, DeviceId, NodeId, SourceId};
use rkyv::{Archive, Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Existing codes that one node refused in one window, and the devices that tried them. Unknown codes are not listed,
/// so that guessing cannot grow the log; `RejectionSummary` counts them. Before feature level 11, that summary also
/// counts the existing codes.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CodesRefused {
    pub node: NodeId,
    /// At most `limits::REFUSED_CODES_MAX`.
    pub entries: Vec<RefusedCode>,
    /// Refusals that did not fit into `entries`.
    pub overflow: u64,
}

/// A device signed an activation with a code that belongs to another device.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RefusedCode {
    pub code: CodeDigest,
    pub device: DeviceId,
    pub source: SourceId,
    pub count: u32,
}

/// The network from which a device connected, as the auth callout saw it. It precedes the resume or activation that it
/// belongs to, in the same batch.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ConnectionSeen {
    pub device: DeviceId,
    pub source: SourceId,
    /// A keyed digest of the address's network (/24, /48): equal networks have equal digests, but only the keyring's
    /// holder can find out the network.
    pub network: [u8; 8],
}

/// The NATS connections that one node has closed since its last report, because their devices held too many at one
/// address. Each connection had logged in with its device's key.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ConnectionsLeaked {
    /// At most `limits::LEAK_ENTRIES_MAX`.
    pub entries: Vec<LeakCount>,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LeakCount {
    pub device: DeviceId,
    pub closed: u32,
}

/// Gives the projector the key of customer digests. Only the first such event has an effect.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CustomerKeySet {
    #[serde(skip)]
    pub key: CustomerKey,
}

/// Keeps readers of flags and webhooks from guessing a customer's reference by its digest.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, serde::Deserialize, Clone, Copy, PartialEq, Eq)]
pub struct CustomerKey(pub [u8; 32]);

impl CustomerKey {
    /// Ignores only ASCII case, because Unicode tables may differ between members. Truncation prevents length extension.
    #[must_use]
    pub fn digest(&self, customer: &str) -> CustomerDigest {
        let hash = Sha256::new_with_prefix(self.0)
            .chain_update(customer.trim_ascii().to_ascii_lowercase())
            .finalize();
        CustomerDigest::from_bytes(std::array::from_fn(|at| hash[at]))
    }
}

impl std::fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CustomerKey(..)")
    }
}

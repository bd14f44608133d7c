//! Observations by nodes that detectors need in addition to the messages themselves.

use crate::ids::{CodeDigest, DeviceId, NodeId, SourceId};
use rkyv::{Archive, Deserialize, Serialize};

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

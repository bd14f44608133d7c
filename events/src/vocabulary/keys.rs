//! Key rotation and trust bundles.

use crate::ids::{BootId, DeviceId};
use crate::keyring::KeyNumbers;
use rkyv::{Archive, Deserialize, Serialize};

/// The leader's keyring is further in a rotation than the log.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct KeyringChanged {
    pub key_sets: KeyNumbers,
    pub ticket_keys: KeyNumbers,
}

/// Nodes serve this bundle from now on. The proposing node attests that it is valid.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct TrustBundlePublished {
    pub bundle_version: u16,
    /// The version against which the node checked it, or 0.
    pub previous_version: u16,
    pub bundle: Vec<u8>,
    pub by: String,
    pub reason: String,
}

/// The next resume or activation in the same batch announced this version. It is logged only if it is new to that session.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct BundleVersionSeen {
    pub device: DeviceId,
    pub boot: BootId,
    pub bundle_version: u16,
}

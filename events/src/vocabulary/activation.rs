//! Events for activation and re-key, which establish a session with public-key cryptography.

use super::shared::{ComponentKind, Suite, Wrapped};
use crate::ids::{BootId, CodeDigest, DeviceId, Epoch, Generation, LogIndex, SourceId};
use rkyv::{Archive, Deserialize, Serialize};

/// A device proved its identity with HPKE, its OTP pre-shared key and its signature. The admitting node attests that
/// all three were valid; `transcript` and `signature` let a third party check the signature without the code.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct DeviceActivated {
    pub device: DeviceId,
    /// The code that was presented; none for a re-key (protocol.md rule 6).
    pub code: Option<CodeDigest>,
    /// What the signature covers: header ‖ encapsulated key ‖ ciphertext (protocol.md rule 17).
    pub transcript: Vec<u8>,
    /// ECDSA P-384 over the transcript, r ‖ s, low s, 96 bytes.
    pub signature: Vec<u8>,
    /// The components whose digest differs from the manifest's. None of them is a required component.
    pub mismatched: Vec<ComponentKind>,
    pub ticket_generation: Generation,
    pub ticket_applied: LogIndex,
    pub boot: BootId,
    pub boot_count: u32,
    pub firmware: u32,
    pub suite: Suite,
    /// The epoch that the proposing node expects the projector to assign; the projector refuses another (`Raced`).
    pub epoch: Epoch,
    /// The highest epoch that the device claims to know of.
    pub epoch_claimed: Epoch,
    pub server_nonce: [u8; 32],
    /// The resumption secret of the new epoch.
    pub resumption: Wrapped,
    pub source: SourceId,
}

/// After a restore, an unlicensed device made a signed claim to a session that is not in the log. It was activated
/// after the backup, and its owner must enter the code again.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ActivationLost {
    pub device: DeviceId,
}

/// A terminal cannot save its state. It plays until its lease ends, and sends no heartbeats.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct StorageFailed {
    pub device: DeviceId,
}

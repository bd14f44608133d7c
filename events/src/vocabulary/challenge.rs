//! Challenges, in which a terminal must prove more than possession of its session key, and agent capabilities.

use super::shared::Factor;
use crate::ids::{BootId, DeviceId};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// Additional information about the next resume or activation in the same batch.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct AbilitiesSeen {
    pub device: DeviceId,
    /// The boot of the requesting agent.
    pub boot: BootId,
    /// The agent's capabilities: `abilities` in bits 0 to 3, and the first `extensions` in bits 4 to 7.
    pub abilities: u8,
    /// The device key's signature was made after the message's ticket was issued.
    pub signed_ticket: bool,
}

/// An operator requires a device to prove these factors.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ChallengeOrdered {
    pub device: DeviceId,
    pub factors: Vec<Factor>,
    /// The deadline. If the device receives the challenge before then, it gets the full duration again from that
    /// moment.
    pub expires: Timestamp,
    pub by: String,
    pub reason: String,
}

/// An agent's capability bits, sent as bits 4 to 7 of the suites that it offers.
pub mod abilities {
    /// It answers challenges in verdicts, and accepts an activation code while it is restricted.
    pub const ANSWERS_CHALLENGES: u8 = 1;
    /// It reads verdicts that have display text after their body.
    pub const SHOWS_WORDS: u8 = 2;
    /// It reads grants that end with a login jitter window, and delays its login accordingly.
    pub const SPREADS_LOGINS: u8 = 4;
    /// Its header has [`extensions`](super::extensions). Agents set it from version 0.2.0 on.
    pub const HAS_EXTENSIONS: u8 = 8;
}

/// Further capabilities of an agent. A node ignores bits that it does not know.
pub mod extensions {
    /// It reads a restore notice after a ticket.
    pub const READS_RESTORE_NOTICES: u32 = 1;
    /// It reads verdicts that end with a service notice.
    pub const READS_SERVICE_NOTICES: u32 = 2;
    /// It accepts trust bundles, and reads verdicts that end with the published version.
    pub const READS_TRUST_BUNDLES: u32 = 4;
    /// A hardware key signed the request. Only the log has this bit: a node sets it, and ignores it in a header.
    pub const SIGNED_IN_HARDWARE: u32 = 8;
    /// This hello is a status request.
    pub const REQUESTS_STATUS: u32 = 1 << 16;
    /// This hello asks whether the cluster reads signed requests.
    pub const HAS_HARDWARE_KEY: u32 = 1 << 17;
    /// It reads the refusal of a resume that ends with a proof.
    pub const READS_REFUSAL_PROOFS: u32 = 1 << 18;
    /// It reads grants that end with the license's end date.
    pub const READS_LICENSE_END: u32 = 1 << 19;
    /// This hello asks for the trust bundle.
    pub const REQUESTS_BUNDLE: u32 = 1 << 20;
    /// This hello asks for the authenticated time.
    pub const REQUESTS_TIME: u32 = 1 << 21;
    /// This hello reports that the terminal cannot save its state.
    pub const REPORTS_STORAGE_FAILURE: u32 = 1 << 22;
    /// It keeps its lot file where updates and factory resets leave it.
    pub const KEEPS_LOT_FILE: u32 = 1 << 23;

    /// Whether the logged abilities include this extension. The log stores only the first four extensions.
    #[must_use]
    pub const fn is_logged(abilities: u8, extension: u32) -> bool {
        (abilities >> 4) as u32 & extension != 0
    }
}

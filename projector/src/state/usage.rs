//! Usage that authorizers reported for a device, and the keys that authorizers use.

use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::authorizer::UsageKind;
use serde::{Deserialize, Serialize};

/// The reports of one kind about one device, from all authorizers together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsageRecord {
    pub kind: UsageKind,
    pub reports: u32,
    pub last: Timestamp,
    /// The amount of the last signal.
    pub amount: u32,
    pub signalled_at: Timestamp,
    /// What was reported since the last signal.
    pub pending: u32,
}

/// Which license tokens of a license authorizers accept. Zero accepts all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseFloor {
    /// A token with a lower lease counter opens or renews no session.
    pub to_open: u32,
    /// Sessions that were opened with a lower lease counter end at once.
    pub to_continue: u32,
    /// `to_open` rises as soon as the device is known to hold this lease or a later one.
    pub awaited: u32,
}

/// The key numbers of authorizers. The keys themselves are derived from the keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorizerKeyNumbers {
    /// The key that signs.
    pub current: u64,
    /// The key that will sign after the next rotation. It is published already.
    pub next: u64,
    /// The entry of the last rotation; zero before the first.
    pub rotated: LogIndex,
    /// Earlier keys, each with the time until which it verifies.
    pub previous: Vec<(u64, Timestamp)>,
}

impl Default for AuthorizerKeyNumbers {
    fn default() -> Self {
        AuthorizerKeyNumbers { current: 0, next: 1, rotated: 0, previous: Vec::new() }
    }
}

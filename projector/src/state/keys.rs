//! How far key rotation has come, and what a declared theft means for sessions (protocol.md 7.7).

use super::State;
use super::handle::DeviceHandle;
use super::session::{EpochState, Link, Session};
use events::ids::{Epoch, LogIndex};
use events::keyring::KeyNumbers;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRotation {
    pub key_sets: KeyNumbers,
    pub ticket_keys: KeyNumbers,
    /// When the active ticket key last changed.
    pub ticket_promoted_at: Timestamp,
    /// The version of `bundle`, or 0 if none is published.
    pub bundle_version: u16,
    pub bundle: Vec<u8>,
    /// The last entry that moved secrets to a newer device key. A backup that ends before it needs an older key.
    #[serde(with = "super::level::Since::<16>")]
    pub rewrapped_at: LogIndex,
}

/// What the terminal of a session trusts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionPins {
    /// The key set of the activation or re-key from which the session descends.
    pub key_set: u16,
    pub bundle_version: u16,
    /// Its lot file does not come from its image.
    #[serde(with = "super::level::Since::<15>")]
    pub keeps_lot_file: bool,
}

impl Default for SessionPins {
    fn default() -> Self {
        SessionPins { key_set: 1, bundle_version: 0, keeps_lot_file: false }
    }
}

impl Link {
    pub(crate) fn key_set(&self) -> u32 {
        self.pins.key_set.into()
    }
}

impl KeyRotation {
    #[must_use]
    pub const fn has_theft(&self) -> bool {
        self.key_sets.stolen_through > 0
    }

    /// Whether a thief may know the secret of this epoch.
    pub(crate) fn is_exposed(&self, link: &Link) -> bool {
        link.key_set() <= self.key_sets.stolen_through
    }

    /// Whether an exposed epoch is refused, because its key set is retired or a safe session has replaced it.
    pub(crate) fn is_revoked(&self, session: &Session, link: &Link) -> bool {
        let replaces = |other: &Link| other.epoch > link.epoch && !self.is_exposed(other);
        self.is_exposed(link)
            && (link.key_set() < self.key_sets.oldest || session.all().map(EpochState::link).any(replaces))
    }
}

impl State {
    pub(crate) fn is_epoch_exposed(&self, handle: DeviceHandle, epoch: Epoch) -> bool {
        let keys = &self.additions.keys;
        if !keys.has_theft() {
            return false;
        }
        let (_, session) = self.speaker(handle, epoch);
        session.find(epoch).is_some_and(|it| keys.is_exposed(it.link()))
    }

    /// Whether everything that is sent in the device's name may come from a thief.
    pub(crate) fn is_device_exposed(&self, handle: DeviceHandle) -> bool {
        let keys = &self.additions.keys;
        if !keys.has_theft() {
            return false;
        }
        let mut live = self
            .record(handle)
            .sessions()
            .flat_map(|it| it.current.iter().chain(it.pending.iter()))
            .peekable();
        live.peek().is_some() && live.all(|link| keys.is_exposed(link))
    }
}

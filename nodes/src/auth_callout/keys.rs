//! The keys of the NATS auth callout. They are derived from the keyring, so every node has them without key
//! distribution, even in older clusters.

use crate::bus::nodes_key;
use crypto_box::SecretKey;
use events::identity::nkey::{NatsKey, NkeyKind, public_text};
use events::keyring::{CalloutSecret, Keyring, TicketKey};

/// What a node needs to answer the callout.
pub struct CalloutKeys {
    /// Signs grants. The servers' configuration contains its public key.
    pub(super) issuer: NatsKey,
    /// Decrypts the server's requests.
    pub(super) sealing: SecretKey,
}

/// The public keys, for the servers' configuration.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CalloutPublicKeys {
    /// `A…`
    pub issuer: String,
    /// `X…`
    pub xkey: String,
    /// `U…`: the user that all nodes share.
    pub nodes: String,
}

impl CalloutKeys {
    #[must_use]
    pub fn of(key: &TicketKey) -> Self {
        CalloutKeys {
            issuer: NatsKey::from_seed(&key.callout_secret(CalloutSecret::Issuer)),
            sealing: SecretKey::from(*key.callout_secret(CalloutSecret::Sealing)),
        }
    }

    #[must_use]
    pub(super) fn issuer_text(&self) -> String {
        public_text(NkeyKind::Account, &self.issuer.public())
    }
}

impl CalloutPublicKeys {
    /// The keys of the active ticket key.
    #[must_use]
    pub fn of(keyring: &Keyring) -> Self {
        CalloutPublicKeys::of_key(keyring.ticket_key())
    }

    #[must_use]
    pub fn of_key(key: &TicketKey) -> Self {
        let keys = CalloutKeys::of(key);
        CalloutPublicKeys {
            issuer: keys.issuer_text(),
            xkey: public_text(NkeyKind::Curve, keys.sealing.public_key().as_bytes()),
            nodes: nodes_key(key).public_text(),
        }
    }
}

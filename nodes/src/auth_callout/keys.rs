//! The keys of the NATS auth callout. They are derived from the keyring, so every node has them without key
//! distribution, even in older clusters.

use crypto_box::SecretKey;
use events::identity::nkey::{NatsKey, NkeyKind, public_text, seed_text};
use events::keyring::{CalloutSecret, Keyring};
use zeroize::Zeroizing;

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
    pub fn of(keyring: &Keyring) -> Self {
        CalloutKeys {
            issuer: NatsKey::from_seed(&keyring.gate_secret(CalloutSecret::Issuer)),
            sealing: SecretKey::from(*keyring.gate_secret(CalloutSecret::Sealing)),
        }
    }

    #[must_use]
    pub(super) fn issuer_text(&self) -> String {
        public_text(NkeyKind::Account, &self.issuer.public())
    }
}

impl CalloutPublicKeys {
    #[must_use]
    pub fn of(keyring: &Keyring) -> Self {
        let keys = CalloutKeys::of(keyring);
        CalloutPublicKeys {
            issuer: keys.issuer_text(),
            xkey: public_text(NkeyKind::Curve, keys.sealing.public_key().as_bytes()),
            nodes: NatsKey::from_seed(&keyring.gate_secret(CalloutSecret::Nodes)).public_text(),
        }
    }
}

/// The nkey seed with which every node logs in.
#[must_use]
pub fn nodes_seed(keyring: &Keyring) -> Zeroizing<String> {
    seed_text(NkeyKind::User, &keyring.gate_secret(CalloutSecret::Nodes))
}

//! Key sets: the keys that terminals pin. They rotate together, so that one number says which keys a terminal knows.

use super::{HpkeSecretKey, Keyring};
use crate::identity::key::{PublicKey, SigningKey};
use rand_core::CryptoRng;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub struct KeySet {
    /// Its ID is the number of the set.
    pub activation: HpkeSecretKey,
    pub license: SigningKey,
    pub checkpoint: SigningKey,
}

impl KeySet {
    pub(super) fn generate(activation: HpkeSecretKey, rng: &mut impl CryptoRng) -> Self {
        KeySet { activation, license: SigningKey::generate(rng), checkpoint: SigningKey::generate(rng) }
    }

    #[must_use]
    pub const fn number(&self) -> u32 {
        self.activation.id()
    }
}

/// How far the rotation of one key list has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct KeyNumbers {
    /// Lower numbers are retired.
    pub oldest: u32,
    pub active: u32,
    /// The staged key, or else the active one.
    pub newest: u32,
    /// The highest stolen number, or 0.
    pub stolen_through: u32,
}

impl Default for KeyNumbers {
    fn default() -> Self {
        KeyNumbers { oldest: 1, active: 1, newest: 1, stolen_through: 0 }
    }
}

impl KeyNumbers {
    /// The higher of each number.
    #[must_use]
    pub fn merged(self, other: KeyNumbers) -> Self {
        KeyNumbers {
            oldest: self.oldest.max(other.oldest),
            active: self.active.max(other.active),
            newest: self.newest.max(other.newest),
            stolen_through: self.stolen_through.max(other.stolen_through),
        }
    }

    /// Whether a stolen key is not retired yet.
    #[must_use]
    pub const fn accepts_stolen(self) -> bool {
        self.oldest <= self.stolen_through
    }
}

impl Keyring {
    #[must_use]
    pub fn key_set(&self, number: u32) -> Option<&KeySet> {
        self.key_sets.iter().find(|set| set.number() == number)
    }

    /// The set that signs for a terminal which pins `number`: that one, or the active one if it is retired.
    #[must_use]
    pub fn signing_set(&self, number: u32) -> &KeySet {
        self.key_set(number).unwrap_or(&self.key_sets[0])
    }

    /// The license key of the active set.
    #[must_use]
    pub fn license_key(&self) -> &SigningKey {
        &self.key_sets[0].license
    }

    /// The checkpoint key of the active set.
    #[must_use]
    pub fn checkpoint_key(&self) -> &SigningKey {
        &self.key_sets[0].checkpoint
    }

    /// The public checkpoint key of each set, including retired and stolen ones, for verifying history.
    #[must_use]
    pub fn checkpoint_keys(&self) -> BTreeMap<u32, PublicKey> {
        let mut keys = self.history.retired_checkpoint_keys.clone();
        keys.extend(self.key_sets.iter().map(|set| (set.number(), set.checkpoint.public())));
        keys
    }
}

//! The keyring: the single-purpose keys of a cluster's nodes, and key wrapping for secrets.
//!
//! The keyring is one JSON file that is stored outside the data directory (protocol.md rule 19). Agents and stations
//! pin its public part.

mod auth_callout;
mod authorizer;
pub mod engine;
mod file;
pub mod hpke;
mod key_set;
pub mod rotation;

pub use self::hpke::{HpkeError, HpkePublicKey, HpkeSecretKey, hpke_open, hpke_seal};
pub use auth_callout::CalloutSecret;
pub use authorizer::AuthorizerSecret;
pub use file::KeyringError;
pub use key_set::{KeyNumbers, KeySet};

use crate::identity::key::PublicKey;
use crate::ids::{ClusterId, CodeDigest, Epoch};
use crate::license::code::ActivationCode;
use crate::log::keys::{KeyEncryptionKey, SegmentKeys, SegmentKeysError};
use crate::secret::{derive, secret_bytes};
use crate::vocabulary::shared::Wrapped;
use aes_gcm::aead::{Aead, KeyInit, Payload};
use hmac::{Hmac, Mac};
use rand_core::CryptoRng;
use sha2::Sha384;
use std::collections::BTreeMap;
use zeroize::Zeroizing;

secret_bytes!(
    /// A key-encryption key for secrets in events or at rest. Only keys derived from it encrypt data.
    WrappingKey,
    32
);
secret_bytes!(
    /// Authenticates tickets.
    TicketKey,
    32
);
secret_bytes!(
    /// The HMAC key for the digests of activation codes in the log.
    CodeKey,
    32
);

/// A key and its number.
#[derive(Clone, Debug)]
pub struct NumberedKey<K = WrappingKey> {
    pub id: u32,
    pub key: K,
}

/// All secrets that a node needs. The first key of each list is the active one, which encrypts and signs.
#[derive(Clone, Debug)]
pub struct Keyring {
    pub cluster: ClusterId,
    pub key_sets: Vec<KeySet>,
    pub import_keys: Vec<HpkeSecretKey>,

    pub device_keys: Vec<NumberedKey>,
    pub session_keys: Vec<NumberedKey>,
    pub segment_keys: Vec<NumberedKey>,
    pub ticket_keys: Vec<NumberedKey<TicketKey>>,
    pub code_key: CodeKey,
    pub history: KeyHistory,
}

/// What outlasts the keys that it is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyHistory {
    /// Derived from the first ticket key, and stored when that is rotated.
    network_key: Option<Zeroizing<[u8; 32]>>,
    /// By key set.
    retired_checkpoint_keys: BTreeMap<u32, PublicKey>,
    /// The highest stolen number of each list.
    stolen_through: BTreeMap<rotation::KeyList, u32>,
}

/// The public information that agents and stations pin for a cluster.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterPublic {
    pub cluster: ClusterId,
    pub cluster_key: HpkePublicKey,
    pub import_key: HpkePublicKey,
    pub license_key: PublicKey,
    pub checkpoint_key: PublicKey,
}

/// The purpose of a wrapped secret. It is part of the associated data, so that secrets cannot be exchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A device's pre-shared key (device key-encryption key).
    PreSharedKey,
    /// A lot's tamper key (device key-encryption key).
    TamperKey,
    /// The resumption secret of a device's epoch (session key-encryption key).
    Resumption,
    /// The reasons of the changes that a restore repeats (segment key-encryption key).
    RepeatedReasons,
}

/// An error from unwrapping a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnwrapError {
    #[error("key-encryption key {0} is not in this keyring; give this node the keyring that wrapped it")]
    UnknownKey(u32),
    #[error("the wrapped secret was encrypted with another key or for another purpose, or was altered")]
    Refused,
}

impl Keyring {
    /// Generates the keys of a new cluster.
    pub fn generate(rng: &mut impl CryptoRng, cluster: ClusterId) -> Self {
        let numbered = |rng: &mut _| vec![NumberedKey { id: 1, key: WrappingKey::generate(rng) }];
        let activation = HpkeSecretKey::generate(1, rng);
        Keyring {
            cluster,
            import_keys: vec![HpkeSecretKey::generate(1, rng)],
            key_sets: vec![KeySet::generate(activation, rng)],
            device_keys: numbered(rng),
            session_keys: numbered(rng),
            segment_keys: numbered(rng),
            ticket_keys: vec![NumberedKey { id: 1, key: TicketKey::generate(rng) }],
            code_key: CodeKey::generate(rng),
            history: KeyHistory::default(),
        }
    }

    #[must_use]
    pub fn public(&self) -> ClusterPublic {
        ClusterPublic {
            cluster: self.cluster,
            cluster_key: self.key_sets[0].activation.public(),
            import_key: self.import_keys[0].public(),
            license_key: self.license_key().public(),
            checkpoint_key: self.checkpoint_key().public(),
        }
    }

    /// The active ticket key.
    #[must_use]
    pub fn ticket_key(&self) -> &TicketKey {
        &self.ticket_keys[0].key
    }

    #[must_use]
    pub fn cluster_key(&self, id: u32) -> Option<&HpkeSecretKey> {
        self.key_set(id).map(|set| &set.activation)
    }

    #[must_use]
    pub fn import_key(&self, id: u32) -> Option<&HpkeSecretKey> {
        self.import_keys.iter().find(|key| key.id() == id)
    }

    /// The keys that encrypt segments and snapshots.
    pub fn segment_keys(&self) -> Result<SegmentKeys, SegmentKeysError> {
        let keys = self.segment_keys.iter();
        SegmentKeys::new(
            keys.map(|numbered| KeyEncryptionKey::new(numbered.id, *numbered.key.as_bytes())).collect(),
        )
    }

    /// Wraps `secret` of `subject` (a device's or a lot's id) under the newest key of its purpose.
    ///
    /// AES-256-GCM under HKDF-SHA384(key-encryption key, 16 fresh bytes). The key is used once, so its nonce is zero.
    pub fn wrap(
        &self,
        rng: &mut (impl CryptoRng + ?Sized),
        purpose: Purpose,
        subject: &[u8],
        epoch: Epoch,
        secret: &[u8],
    ) -> Wrapped {
        let newest = &self.keys_for(purpose)[0];
        let mut salt = [0; 16];
        rng.fill_bytes(&mut salt);
        let aad = self.wrap_aad(purpose, subject, epoch);
        #[allow(clippy::expect_used, reason = "AES-GCM fails only above 64 GiB")]
        let sealed = wrap_cipher(newest, &salt)
            .encrypt(&Default::default(), Payload { msg: secret, aad: &aad })
            .expect("the secret is within the AES-GCM size limit");
        Wrapped { key: newest.id, salt, sealed }
    }

    pub fn unwrap(
        &self,
        purpose: Purpose,
        subject: &[u8],
        epoch: Epoch,
        wrapped: &Wrapped,
    ) -> Result<Zeroizing<Vec<u8>>, UnwrapError> {
        let keys = self.keys_for(purpose);
        let key =
            keys.iter().find(|key| key.id == wrapped.key).ok_or(UnwrapError::UnknownKey(wrapped.key))?;
        let aad = self.wrap_aad(purpose, subject, epoch);
        wrap_cipher(key, &wrapped.salt)
            .decrypt(&Default::default(), Payload { msg: &wrapped.sealed, aad: &aad })
            .map(Zeroizing::new)
            .map_err(|_| UnwrapError::Refused)
    }

    /// The digest of a code in the log: 16 bytes of HMAC-SHA384 under the code key.
    #[must_use]
    pub fn code_digest(&self, code: &ActivationCode) -> CodeDigest {
        let tag =
            hmac_sha384(self.code_key.as_bytes(), &[b"muster v1 activation code", &code.to_bytes()[..]]);
        CodeDigest::from_bytes(std::array::from_fn(|i| tag[i]))
    }

    /// Derives the code with this number for a request. The same `request` gives the same code, so it must be
    /// unguessable. Returns `None` if the keyring lacks that ticket key.
    ///
    /// The code key does not rotate, so it derives codes only in place of the first ticket key.
    #[must_use]
    pub fn made_code(&self, ticket_key: u32, request: &[u8; 32], number: u32) -> Option<ActivationCode> {
        let key = match ticket_key {
            1 => self.code_key.as_bytes(),
            _ => self.ticket_keys.iter().find(|key| key.id == ticket_key)?.key.as_bytes(),
        };
        let parts: [&[u8]; 3] = [b"muster v1 made code", request, &number.to_le_bytes()];
        let tag = Zeroizing::new(hmac_sha384(key, &parts));
        Some(ActivationCode::of_random(&std::array::from_fn(|i| tag[i])))
    }

    fn keys_for(&self, purpose: Purpose) -> &[NumberedKey] {
        match purpose {
            Purpose::PreSharedKey | Purpose::TamperKey => &self.device_keys,
            Purpose::Resumption => &self.session_keys,
            Purpose::RepeatedReasons => &self.segment_keys,
        }
    }

    /// cluster ‖ purpose ‖ epoch ‖ subject; only the last has a variable length.
    fn wrap_aad(&self, purpose: Purpose, subject: &[u8], epoch: Epoch) -> Vec<u8> {
        let purpose = match purpose {
            Purpose::PreSharedKey => 1,
            Purpose::TamperKey => 2,
            Purpose::Resumption => 3,
            Purpose::RepeatedReasons => 4,
        };
        let mut aad = self.cluster.as_bytes().to_vec();
        aad.push(purpose);
        aad.extend_from_slice(&epoch.0.to_le_bytes());
        aad.extend_from_slice(subject);
        aad
    }
}

fn wrap_cipher(key: &NumberedKey, salt: &[u8; 16]) -> aes_gcm::Aes256Gcm {
    let mut derived = Zeroizing::new([0; 32]);
    derive(salt, key.key.as_bytes(), &[b"muster v1 wrap"], &mut derived[..]);
    aes_gcm::Aes256Gcm::new(&(*derived).into())
}

/// HMAC-SHA384 over the concatenation of `parts`.
pub(crate) fn hmac_sha384(key: &[u8], parts: &[&[u8]]) -> [u8; 48] {
    hmac_sha384_mac(key, parts).finalize().into_bytes().into()
}

/// Like [`hmac_sha384`], but returns the MAC object, for constant-time comparison.
pub fn hmac_sha384_mac(key: &[u8], parts: &[&[u8]]) -> Hmac<Sha384> {
    #[allow(clippy::expect_used, reason = "HMAC takes keys of any length")]
    let mut mac = <Hmac<Sha384> as KeyInit>::new_from_slice(key).expect("any key length");
    parts.iter().for_each(|part| mac.update(part));
    mac
}

#[cfg(test)]
mod tests {
    use super::*;
    use getrandom::SysRng;
    use rand_core::UnwrapErr;

    fn keyring() -> Keyring {
        Keyring::generate(&mut UnwrapErr(SysRng), ClusterId::from_bytes([1; 16]))
    }

    #[test]
    fn rule_19_a_wrapped_secret_opens_only_for_its_cluster_subject_epoch_and_purpose() {
        let keyring = keyring();
        let wrapped =
            keyring.wrap(&mut UnwrapErr(SysRng), Purpose::Resumption, b"device", Epoch(3), b"secret");
        assert_eq!(
            keyring.unwrap(Purpose::Resumption, b"device", Epoch(3), &wrapped).unwrap()[..],
            b"secret"[..]
        );
        for (purpose, subject, epoch) in [
            (Purpose::Resumption, &b"devicf"[..], 3),
            (Purpose::Resumption, b"device", 4),
            (Purpose::PreSharedKey, b"device", 3),
        ] {
            assert_eq!(keyring.unwrap(purpose, subject, Epoch(epoch), &wrapped), Err(UnwrapError::Refused));
        }
        let mut other = keyring.clone();
        other.cluster = ClusterId::from_bytes([2; 16]);
        assert_eq!(
            other.unwrap(Purpose::Resumption, b"device", Epoch(3), &wrapped),
            Err(UnwrapError::Refused)
        );
    }

    #[test]
    fn rule_19_the_same_secret_is_never_wrapped_twice_under_one_key() {
        let keyring = keyring();
        let wrap =
            || keyring.wrap(&mut UnwrapErr(SysRng), Purpose::PreSharedKey, b"device", Epoch(0), b"secret");
        let (one, two) = (wrap(), wrap());
        assert_ne!(one.salt, two.salt);
        assert_ne!(one.sealed, two.sealed);
    }

    #[test]
    fn a_keyring_round_trips_through_its_file_and_rejects_unknown_fields() {
        let keyring = keyring();
        let text = keyring.to_json();
        let read = Keyring::from_json(&text).unwrap();
        assert_eq!(read.public(), keyring.public());
        assert_eq!(read.to_json(), text);
        let with_more = text.replacen('{', "{ \"colour\": 1,", 1);
        let error = Keyring::from_json(&with_more).unwrap_err().to_string();
        assert!(error.contains("colour"), "{error}");
        assert!(
            !format!("{keyring:?}")
                .contains(&data_encoding::HEXLOWER.encode(keyring.ticket_key().as_bytes()))
        );
    }

    #[test]
    fn a_secret_wrapped_before_a_rotation_still_opens() {
        let mut keyring = keyring();
        let wrapped = keyring.wrap(&mut UnwrapErr(SysRng), Purpose::PreSharedKey, b"d", Epoch(0), b"old");
        let new = NumberedKey { id: 2, key: WrappingKey::from_bytes([9; 32]) };
        keyring.device_keys.insert(0, new);
        assert_eq!(keyring.unwrap(Purpose::PreSharedKey, b"d", Epoch(0), &wrapped).unwrap()[..], b"old"[..]);
        assert_eq!(
            keyring.wrap(&mut UnwrapErr(SysRng), Purpose::PreSharedKey, b"d", Epoch(0), b"new").key,
            2
        );
        keyring.device_keys.remove(1);
        assert_eq!(
            keyring.unwrap(Purpose::PreSharedKey, b"d", Epoch(0), &wrapped),
            Err(UnwrapError::UnknownKey(1))
        );
    }
}

//! P-384 implemented with aws-lc. Callers validate the encoding first, since aws-lc would accept compressed points and
//! high S values.

use aws_lc_rs::agreement::{self, ECDH_P384, PrivateKey};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
    UnparsedPublicKey,
};
use events::identity::hardware_key::{HardwareKey, HardwareSignature};
use events::identity::key::{BadSignature, PublicKey, Signature, SigningKey};
use events::keyring::engine::P384Engine;
use events::keyring::{HpkeError, HpkeSecretKey};
use parking_lot::RwLock;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The size of the prepared key cache. A keyring has a handful of keys, and preparing one costs as much as using it.
const PREPARED_MAX: usize = 16;

/// aws-lc's arithmetic. Signatures are randomized, not deterministic.
#[derive(Default)]
pub struct AwsLcEngine {
    agreement: KeyCache<PrivateKey>,
    signing: KeyCache<EcdsaKeyPair>,
}

impl P384Engine for AwsLcEngine {
    fn name(&self) -> &'static str {
        "aws-lc"
    }

    fn agree(&self, secret: &HpkeSecretKey, point: &[u8; 97]) -> Result<Zeroizing<[u8; 48]>, HpkeError> {
        if point[0] != 4 {
            return Err(HpkeError);
        }
        let key = self.agreement.get_or_prepare(&secret.public().key, || {
            PrivateKey::from_private_key(&ECDH_P384, &secret.to_bytes()[..]).map_err(|_| HpkeError)
        })?;
        let point = agreement::UnparsedPublicKey::new(&ECDH_P384, point);
        agreement::agree(&key, point, HpkeError, |shared| {
            shared.try_into().map(Zeroizing::new).map_err(|_| HpkeError)
        })
    }

    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> Result<(), BadSignature> {
        signature.check_low_s()?;
        let key = UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, key.as_bytes());
        key.verify(message, signature.as_bytes()).map_err(|_| BadSignature)
    }

    fn verify_hardware(
        &self,
        key: &HardwareKey,
        message: &[u8],
        signature: &HardwareSignature,
    ) -> Result<(), BadSignature> {
        signature.check_low_s()?;
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key.to_bytes());
        key.verify(message, signature.as_bytes()).map_err(|_| BadSignature)
    }

    fn sign(&self, key: &SigningKey, message: &[u8]) -> Signature {
        match self.try_sign(key, message) {
            Ok(signature) => signature,
            Err(BadSignature) => {
                // Signing with a valid key and the system's entropy should not fail. If it does, fall back to the other
                // engine.
                tracing::error!("aws-lc failed to sign; falling back to the pure Rust implementation");
                key.sign(message)
            }
        }
    }
}

impl AwsLcEngine {
    /// The library gathers entropy for tens of milliseconds before its first random byte. Calling this at start
    /// spares the first terminal that wait.
    pub fn warm_up(&self) {
        if aws_lc_rs::rand::fill(&mut [0; 1]).is_err() {
            tracing::error!("aws-lc has no entropy yet");
        }
    }

    fn try_sign(&self, key: &SigningKey, message: &[u8]) -> Result<Signature, BadSignature> {
        let public = key.public();
        let pair = self.signing.get_or_prepare(&public, || {
            let (algorithm, private) = (&ECDSA_P384_SHA384_FIXED_SIGNING, key.to_bytes());
            EcdsaKeyPair::from_private_key_and_public_key(algorithm, &private[..], public.as_bytes())
                .map_err(|_| BadSignature)
        })?;
        let signature = pair.sign(&SystemRandom::new(), message).map_err(|_| BadSignature)?;
        Signature::low_s(signature.as_ref().try_into().map_err(|_| BadSignature)?)
    }
}

/// Keys in the library's form, by their public part. New ones replace the oldest.
struct KeyCache<K>(RwLock<Vec<(PublicKey, Arc<K>)>>);

impl<K> Default for KeyCache<K> {
    fn default() -> Self {
        KeyCache(RwLock::default())
    }
}

impl<K> KeyCache<K> {
    fn get_or_prepare<E>(
        &self,
        public: &PublicKey,
        prepare: impl FnOnce() -> Result<K, E>,
    ) -> Result<Arc<K>, E> {
        let found = |keys: &[(PublicKey, Arc<K>)]| {
            keys.iter().find(|(known, _)| known == public).map(|(_, key)| Arc::clone(key))
        };
        if let Some(key) = found(&self.0.read()) {
            return Ok(key);
        }
        let prepared = Arc::new(prepare()?);
        let mut keys = self.0.write();
        if keys.len() >= PREPARED_MAX {
            keys.remove(0);
        }
        keys.push((*public, Arc::clone(&prepared)));
        Ok(prepared)
    }
}

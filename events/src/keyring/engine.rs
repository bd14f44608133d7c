//! A trait for the three P-384 operations that are expensive for a cluster, so that nodes can use a faster
//! implementation than the pure Rust one on terminals. Formats, validation and key derivation stay in this crate.
//!
//! Invariants for every engine: a shared secret is the 48-byte x coordinate; a point that is compressed, at infinity or
//! off the curve is rejected; signatures are low-S, and any other is rejected (protocol.md rule 17).

use crate::identity::hardware_key::{HardwareKey, HardwareSignature, digest_of};
use crate::identity::key::{BadSignature, PublicKey, Signature, SigningKey};
use crate::keyring::hpke::{ENCAPSULATED_BYTES, HpkeError, HpkeSecretKey};
use hkdf::Hkdf;
use hpke::kem::{DhP384HkdfSha384, SharedSecret};
use hpke::{Deserializable, Kem, Serializable};
use p384::elliptic_curve::ecdh::diffie_hellman;
use rand_core::CryptoRng;
use sha2::Sha384;
use std::sync::Arc;
use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroizing;

/// Arithmetic on P-384.
pub trait P384Engine: Send + Sync {
    /// The engine's name in logs and benchmarks.
    fn name(&self) -> &'static str;

    /// ECDH: the x coordinate of `secret` × `point`, where `point` is an untrusted, uncompressed SEC1 point.
    fn agree(
        &self,
        secret: &HpkeSecretKey,
        point: &[u8; ENCAPSULATED_BYTES],
    ) -> Result<Zeroizing<[u8; 48]>, HpkeError>;

    /// ECDSA with SHA-384.
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> Result<(), BadSignature>;

    /// ECDSA with SHA-384. Whether it is deterministic depends on the engine.
    fn sign(&self, key: &SigningKey, message: &[u8]) -> Signature;

    /// ECDSA P-256 with SHA-256, the only operation on another curve.
    fn verify_hardware(
        &self,
        key: &HardwareKey,
        message: &[u8],
        signature: &HardwareSignature,
    ) -> Result<(), BadSignature> {
        key.verify_digest(&digest_of(message), signature)
    }
}

/// The engine in pure Rust, which runs everywhere.
#[derive(Clone, Copy, Debug, Default)]
pub struct PureEngine;

impl P384Engine for PureEngine {
    fn name(&self) -> &'static str {
        "p384"
    }

    fn agree(
        &self,
        secret: &HpkeSecretKey,
        point: &[u8; ENCAPSULATED_BYTES],
    ) -> Result<Zeroizing<[u8; 48]>, HpkeError> {
        if point[0] != 4 {
            return Err(HpkeError);
        }
        let point = p384::PublicKey::from_sec1_bytes(point).map_err(|_| HpkeError)?;
        let secret = p384::SecretKey::from_slice(&secret.to_bytes()[..]).map_err(|_| HpkeError)?;
        let shared = diffie_hellman(secret.to_nonzero_scalar(), point.as_affine());
        Ok(Zeroizing::new((*shared.raw_secret_bytes()).into()))
    }

    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> Result<(), BadSignature> {
        key.verify(message, signature)
    }

    fn sign(&self, key: &SigningKey, message: &[u8]) -> Signature {
        key.sign(message)
    }
}

/// DHKEM(P-384, HKDF-SHA384) for receivers, with the multiplication done by an engine. It takes the recipient's
/// public key from the key pair instead of computing it for each message, which halves the cost of decapsulation.
pub(crate) struct EngineKem;

/// A receiver's key and the engine that uses it.
#[derive(Clone)]
pub(crate) struct Recipient {
    pub key: HpkeSecretKey,
    pub engine: Arc<dyn P384Engine>,
}

/// An encapsulated key as received. The engine checks whether it is a valid point.
#[derive(Clone)]
pub(crate) struct EncapsulatedKey(pub [u8; ENCAPSULATED_BYTES]);

type Library = DhP384HkdfSha384;

impl Kem for EngineKem {
    type PublicKey = <Library as Kem>::PublicKey;
    type PrivateKey = Recipient;
    type EncappedKey = EncapsulatedKey;
    type NSecret = <Library as Kem>::NSecret;
    const KEM_ID: u16 = <Library as Kem>::KEM_ID;

    fn sk_to_pk(recipient: &Recipient) -> Self::PublicKey {
        Library::sk_to_pk(recipient.key.secret())
    }

    fn derive_keypair(seed: &[u8]) -> (Recipient, Self::PublicKey) {
        let (secret, public) = Library::derive_keypair(seed);
        #[allow(clippy::expect_used, reason = "DeriveKeyPair returns only valid keys")]
        let recipient = Recipient::from_bytes(&secret.to_bytes()).expect("DeriveKeyPair returns a valid key");
        (recipient, public)
    }

    /// RFC 9180 section 4.1, Decap:
    ///
    /// ```text
    /// dh = DH(skR, pkE);  kem_context = concat(enc, pkRm);  return ExtractAndExpand(dh, kem_context)
    /// ```
    fn decap(
        recipient: &Recipient,
        sender: Option<&Self::PublicKey>,
        encapsulated: &EncapsulatedKey,
    ) -> Result<SharedSecret<Self>, hpke::HpkeError> {
        // Muster uses base and PSK mode, without authentication by a static Diffie-Hellman key.
        if sender.is_some() {
            return Err(hpke::HpkeError::DecapError);
        }
        let shared = recipient.engine.agree(&recipient.key, &encapsulated.0);
        let shared = shared.map_err(|HpkeError| hpke::HpkeError::DecapError)?;
        extract_and_expand(&shared, [&encapsulated.0, recipient.key.public().key.as_bytes()])
    }

    /// Senders use the library itself.
    fn encap_with_rng(
        _to: &Self::PublicKey,
        _sender: Option<(&Recipient, &Self::PublicKey)>,
        _rng: &mut impl CryptoRng,
    ) -> Result<(SharedSecret<Self>, EncapsulatedKey), hpke::HpkeError> {
        Err(hpke::HpkeError::EncapError)
    }
}

/// RFC 9180 section 4.1:
///
/// ```text
/// eae_prk = LabeledExtract("", "eae_prk", dh)
/// shared_secret = LabeledExpand(eae_prk, "shared_secret", kem_context, Nsecret)
/// ```
fn extract_and_expand(
    dh: &[u8; 48],
    kem_context: [&[u8]; 2],
) -> Result<SharedSecret<EngineKem>, hpke::HpkeError> {
    const VERSION: &[u8] = b"HPKE-v1";
    let [high, low] = EngineKem::KEM_ID.to_be_bytes();
    let suite = [b'K', b'E', b'M', high, low];
    let labeled = Zeroizing::new([VERSION, &suite, b"eae_prk", dh].concat());
    let (_, expander) = Hkdf::<Sha384>::extract(None, &labeled);

    let mut secret = SharedSecret::<EngineKem>::default();
    #[allow(clippy::cast_possible_truncation, reason = "48")]
    let length = (secret.0.len() as u16).to_be_bytes();
    let info = [&length[..], VERSION, &suite, b"shared_secret", kem_context[0], kem_context[1]];
    expander.expand_multi_info(&info, &mut secret.0).map_err(|_| hpke::HpkeError::DecapError)?;
    Ok(secret)
}

impl ConstantTimeEq for Recipient {
    fn ct_eq(&self, other: &Self) -> Choice {
        self.key.secret().ct_eq(other.key.secret())
    }
}

impl Serializable for Recipient {
    type OutputSize = <<Library as Kem>::PrivateKey as Serializable>::OutputSize;

    fn write_exact(&self, buffer: &mut [u8]) {
        self.key.secret().write_exact(buffer);
    }
}

impl Deserializable for Recipient {
    fn from_bytes(bytes: &[u8]) -> Result<Self, hpke::HpkeError> {
        let bytes = bytes.try_into().map_err(|_| hpke::HpkeError::ValidationError)?;
        let key = HpkeSecretKey::from_bytes(0, bytes).map_err(|_| hpke::HpkeError::ValidationError)?;
        Ok(Recipient { key, engine: Arc::new(PureEngine) })
    }
}

impl Serializable for EncapsulatedKey {
    type OutputSize = <<Library as Kem>::EncappedKey as Serializable>::OutputSize;

    fn write_exact(&self, buffer: &mut [u8]) {
        buffer.copy_from_slice(&self.0);
    }
}

impl Deserializable for EncapsulatedKey {
    fn from_bytes(bytes: &[u8]) -> Result<Self, hpke::HpkeError> {
        bytes.try_into().map(EncapsulatedKey).map_err(|_| hpke::HpkeError::ValidationError)
    }
}

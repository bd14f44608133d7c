//! A key that cannot be copied, because it is in a TPM or a secure element: ECDSA P-256 with SHA-256.
//!
//! Signatures are r ‖ s in 64 bytes, and low-S only (protocol.md rule 17). Chips return both forms, so the agent normalizes them.

use super::key::BadSignature;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use p256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use p256::ecdsa::{Signature, SigningKey, VerifyingKey};
use p256::pkcs8::DecodePublicKey as _;
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;

const PEM_BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const PEM_END: &str = "-----END PUBLIC KEY-----";

/// The coordinates of a public key. A point that is not on the curve verifies nothing.
#[derive(Clone, Copy, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct HardwareKey([[u8; 32]; 2]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HardwareSignature([u8; HardwareSignature::BYTES]);

/// The SHA-256 of a message, which is the input that a chip signs.
pub type MessageDigest = [u8; 32];

#[must_use]
pub fn digest_of(message: &[u8]) -> MessageDigest {
    Sha256::digest(message).into()
}

impl HardwareKey {
    /// An uncompressed SEC1 point.
    pub const BYTES: usize = 65;

    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes.strip_prefix(&[4])?.as_chunks() {
            (&[x, y], []) => Some(HardwareKey([x, y])),
            _ => None,
        }
    }

    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [4; Self::BYTES];
        bytes[1..].copy_from_slice(self.0.as_flattened());
        bytes
    }

    pub fn verify_digest(
        &self,
        digest: &MessageDigest,
        signature: &HardwareSignature,
    ) -> Result<(), BadSignature> {
        let key = VerifyingKey::from_sec1_bytes(&self.to_bytes()).map_err(|_| BadSignature)?;
        key.verify_prehash(digest, &signature.parse_low_s()?).map_err(|_| BadSignature)
    }

    fn of(key: &VerifyingKey) -> Option<Self> {
        HardwareKey::from_bytes(key.to_sec1_point(false).as_bytes())
    }
}

/// Reads a PEM block, or else the last line as a SEC1 point or a DER SubjectPublicKeyInfo in hexadecimal.
impl FromStr for HardwareKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let pem = text.split_once(PEM_BEGIN).and_then(|(_, rest)| rest.split_once(PEM_END));
        let bytes = match pem {
            Some((body, _)) => {
                data_encoding::BASE64.decode(String::from_iter(body.split_whitespace()).as_bytes()).ok()
            }
            None => last_line_as_hex(text),
        };
        let read = |bytes: Vec<u8>| {
            VerifyingKey::from_sec1_bytes(&bytes)
                .ok()
                .or_else(|| VerifyingKey::from_public_key_der(&bytes).ok())
        };
        let key = bytes.and_then(read).as_ref().and_then(HardwareKey::of);
        key.ok_or("expected a P-256 public key: in PEM, or its point or its DER encoding in hexadecimal on one line")
    }
}

impl fmt::Display for HardwareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.to_bytes()))
    }
}

impl fmt::Debug for HardwareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HardwareKey({}…)", HEXLOWER.encode(&self.to_bytes()[..9]))
    }
}

impl serde::Serialize for HardwareKey {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> serde::Deserialize<'de> for HardwareKey {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match deserializer.is_human_readable() {
            true => String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom),
            false => serde::Deserialize::deserialize(deserializer).map(HardwareKey),
        }
    }
}

#[cfg(feature = "schema")]
impl utoipa::PartialSchema for HardwareKey {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        crate::schema::text("^04[0-9a-f]{128}$".to_owned())
    }
}

#[cfg(feature = "schema")]
impl utoipa::ToSchema for HardwareKey {}

impl HardwareSignature {
    pub const BYTES: usize = 64;

    #[must_use]
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        HardwareSignature(bytes)
    }

    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// Converts what a chip returns, r ‖ s or DER, to low-S.
    pub fn normalized(bytes: &[u8]) -> Result<Self, BadSignature> {
        let parsed = Signature::from_slice(bytes).or_else(|_| Signature::from_der(bytes));
        Ok(HardwareSignature(parsed.map_err(|_| BadSignature)?.normalize_s().to_bytes().into()))
    }

    /// To be called before another library verifies.
    pub fn check_low_s(&self) -> Result<(), BadSignature> {
        self.parse_low_s().map(drop)
    }

    fn parse_low_s(&self) -> Result<Signature, BadSignature> {
        let parsed = Signature::from_slice(&self.0).map_err(|_| BadSignature)?;
        if parsed.normalize_s() == parsed { Ok(parsed) } else { Err(BadSignature) }
    }
}

/// Reads the last line of a helper's output, and normalizes it.
impl FromStr for HardwareSignature {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let signature = last_line_as_hex(text).and_then(|bytes| HardwareSignature::normalized(&bytes).ok());
        signature.ok_or("expected a P-256 signature in hexadecimal on one line: r and s in 64 bytes, or DER")
    }
}

impl fmt::Display for HardwareSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

/// Only this many bytes at the end of a helper's standard output are read.
pub const HELPER_OUTPUT_BYTES: usize = 16 * 1024;

/// Reads a helper's result. The station and the agent both use this, so that a helper works for both or for neither.
pub fn parse_helper_output<T: FromStr>(stdout: &[u8]) -> Result<T, T::Err> {
    String::from_utf8_lossy(&stdout[stdout.len().saturating_sub(HELPER_OUTPUT_BYTES)..]).parse()
}

/// Vendor tools print messages before their result, and separate its bytes with blanks or colons.
fn last_line_as_hex(text: &str) -> Option<Vec<u8>> {
    let mut digits = text.trim_end().lines().next_back()?.to_owned();
    digits.retain(|letter| letter != ':' && !crate::text::is_blank(letter));
    HEXLOWER_PERMISSIVE.decode(digits.strip_prefix("0x").unwrap_or(&digits).as_bytes()).ok()
}

/// A P-256 key in memory, in place of a chip: for test vectors, simulations and tests. It signs deterministically (RFC 6979).
#[derive(Clone)]
pub struct SoftwareKey(SigningKey);

#[allow(
    clippy::expect_used,
    reason = "a SHA-256 is a valid scalar with probability 1 - 2^-32, and keys of P-256 sign it"
)]
impl SoftwareKey {
    /// The private key is the SHA-256 of `seed`.
    #[must_use]
    pub fn from_seed(seed: &[u8]) -> Self {
        SoftwareKey(SigningKey::from_slice(&digest_of(seed)).expect("a valid scalar"))
    }

    #[must_use]
    pub fn public(&self) -> HardwareKey {
        HardwareKey::of(self.0.verifying_key()).expect("an uncompressed point")
    }

    #[must_use]
    pub fn sign(&self, digest: &MessageDigest) -> HardwareSignature {
        let signature: Signature = self.0.sign_prehash(digest).expect("32 bytes are signed");
        HardwareSignature(signature.normalize_s().to_bytes().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_s_signature_is_refused_until_it_is_normalized() {
        let (key, digest) = (SoftwareKey::from_seed(b"one"), digest_of(b"message"));
        let low = key.sign(&digest);
        let (r, s) = low.parse_low_s().unwrap().split_scalars();
        let high = Signature::from_scalars(r, -s).unwrap();
        let as_sent = HardwareSignature::from_bytes(high.to_bytes().into());
        assert_eq!(key.public().verify_digest(&digest, &as_sent), Err(BadSignature));
        assert_eq!(HardwareSignature::normalized(as_sent.as_bytes()), Ok(low));
        assert_eq!(HardwareSignature::normalized(high.to_der().as_bytes()), Ok(low));
        assert_eq!(key.public().verify_digest(&digest, &low), Ok(()));
        assert_eq!(key.public().verify_digest(&digest_of(b"other"), &low), Err(BadSignature));
    }

    #[test]
    fn a_key_is_read_as_tools_print_it() {
        let key = SoftwareKey::from_seed(b"one").public();
        let der = format!("3059301306072a8648ce3d020106082a8648ce3d030107034200{key}");
        let base64 = data_encoding::BASE64.encode(&HEXLOWER.decode(der.as_bytes()).unwrap());
        let with_colons = key.to_bytes().map(|byte| format!("{byte:02X}")).join(":");
        for text in [
            format!("{key}\r\n"),
            format!("Using slot 0\n{der}\n\n"),
            format!("Using slot 0\r\n{PEM_BEGIN}\r\n{}\r\n{}\r\n{PEM_END}\r\n", &base64[..64], &base64[64..]),
            format!("0x{key}"),
            with_colons,
        ] {
            assert_eq!(text.parse(), Ok(key), "{text}");
        }
        for wrong in ["", "04", &format!("04{}", "01".repeat(64))] {
            assert!(wrong.parse::<HardwareKey>().is_err(), "{wrong}");
        }
    }
}

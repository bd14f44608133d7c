//! Keys in the format of NATS (nkeys), and a terminal's proof to the auth callout.
//!
//! ```text
//! public key   base32( prefix ‖ 32 bytes ‖ CRC-16/XMODEM, little endian )              RFC 4648, upper case, no padding
//! seed         base32( 18 << 3 | prefix >> 5 ‖ (prefix & 31) << 3 ‖ 32 bytes ‖ CRC-16 )
//! ```

use ed25519_dalek::{Signer as _, SigningKey};
use zeroize::Zeroizing;

/// The purpose of a key, which its first letter shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum NkeyKind {
    /// `A…`, signs users.
    Account = 0,
    /// `N…`, a server.
    Server = 13 << 3,
    /// `U…`, logs in.
    User = 20 << 3,
    /// `X…`, X25519, encrypts.
    Curve = 23 << 3,
}

const SEED: u8 = 18 << 3;

/// Encodes a public key as nkey text.
#[must_use]
pub fn public_text(kind: NkeyKind, key: &[u8; 32]) -> String {
    text(&[kind as u8], key).to_string()
}

/// Parses a public key of that kind.
#[must_use]
pub fn parse_public(kind: NkeyKind, text: &str) -> Option<[u8; 32]> {
    let raw = data_encoding::BASE32_NOPAD.decode(text.as_bytes()).ok()?;
    let (body, crc) = raw.split_last_chunk::<2>()?;
    let (prefix, key) = body.split_first()?;
    let is_whole = *prefix == kind as u8 && crc16_xmodem(body).to_le_bytes() == *crc;
    is_whole.then(|| key.try_into().ok())?
}

/// Encodes a seed as nkey text.
#[must_use]
pub fn seed_text(kind: NkeyKind, seed: &[u8; 32]) -> Zeroizing<String> {
    let kind = kind as u8;
    text(&[SEED | (kind >> 5), (kind & 31) << 3], seed)
}

fn text(prefix: &[u8], key: &[u8; 32]) -> Zeroizing<String> {
    let mut raw = Zeroizing::new(Vec::with_capacity(36));
    raw.extend_from_slice(prefix);
    raw.extend_from_slice(key);
    let crc = crc16_xmodem(&raw);
    raw.extend_from_slice(&crc.to_le_bytes());
    Zeroizing::new(data_encoding::BASE32_NOPAD.encode(&raw))
}

/// The key with which a terminal logs in to NATS. It is derived from the device's seed.
#[derive(Clone)]
pub struct NatsKey(SigningKey);

impl NatsKey {
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        NatsKey(SigningKey::from_bytes(seed))
    }

    /// The public key, raw, as the manifest has it.
    #[must_use]
    pub fn public(&self) -> [u8; 32] {
        self.0.verifying_key().to_bytes()
    }

    /// The public key as a login names it: `U…`.
    #[must_use]
    pub fn public_text(&self) -> String {
        public_text(NkeyKind::User, &self.public())
    }

    /// Signs a server's nonce.
    #[must_use]
    pub fn sign(&self, nonce: &[u8]) -> [u8; 64] {
        self.0.sign(nonce).to_bytes()
    }
}

impl std::fmt::Debug for NatsKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NatsKey(…)")
    }
}

/// Whether the holder of `public` signed `nonce`.
#[must_use]
pub fn proves(public: &[u8; 32], nonce: &[u8], signature: &[u8; 64]) -> bool {
    let signature = ed25519_dalek::Signature::from_bytes(signature);
    ed25519_dalek::VerifyingKey::from_bytes(public)
        .is_ok_and(|key| key.verify_strict(nonce, &signature).is_ok())
}

/// CRC-16/XMODEM, which nkeys end with.
fn crc16_xmodem(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, &byte| {
        (0..8).fold(crc ^ (u16::from(byte) << 8), |crc, _| {
            if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crc_matches_the_published_value() {
        assert_eq!(crc16_xmodem(b"123456789"), 0x31c3);
    }

    #[test]
    fn a_public_key_is_read_only_as_its_own_kind_and_without_typing_errors() {
        let key = NatsKey::from_seed(&[7; 32]);
        let text = key.public_text();
        assert!(text.starts_with('U') && text.len() == 56, "{text}");
        assert_eq!(parse_public(NkeyKind::User, &text), Some(key.public()));
        assert_eq!(parse_public(NkeyKind::Account, &text), None);
        let at = text.len() / 2;
        let other = if &text[at..=at] == "A" { "B" } else { "A" };
        let mistyped = format!("{}{other}{}", &text[..at], &text[at + 1..]);
        assert_eq!(parse_public(NkeyKind::User, &mistyped), None);
        assert_eq!(parse_public(NkeyKind::User, ""), None);
        let first = |kind| public_text(kind, &[1; 32]).chars().next();
        assert_eq!((first(NkeyKind::Account), first(NkeyKind::Curve)), (Some('A'), Some('X')));
        assert!(seed_text(NkeyKind::User, &[7; 32]).starts_with("SU"));
    }

    #[test]
    fn a_signature_proves_one_nonce_of_one_holder() {
        let (key, other) = (NatsKey::from_seed(&[7; 32]), NatsKey::from_seed(&[8; 32]));
        let signature = key.sign(b"nonce");
        assert!(proves(&key.public(), b"nonce", &signature));
        assert!(!proves(&key.public(), b"another", &signature));
        assert!(!proves(&other.public(), b"nonce", &signature));
    }
}

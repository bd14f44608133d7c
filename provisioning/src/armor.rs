//! ASCII-armored files: a first line that names the kind of file, a human-readable note, then PEM (RFC 7468).
//!
//! ```text
//! muster station key v1
//! sta_0c3r6gg: signs OTP records and manifests. Secret: keep this file mode 0600.
//! -----BEGIN PRIVATE KEY-----
//! ```
//!
//! Keys are PKCS #8 and SubjectPublicKeyInfo, so that other tools and an HSM can read them. The first line prevents a
//! key from being used for another purpose.

use events::armored::{self, ArmoredError};
use events::identity::key::{PublicKey, SigningKey};
use p384::SecretKey;
use p384::elliptic_curve::sec1::ToSec1Point;
use p384::pkcs8::{DecodePrivateKey, DecodePublicKey, EncodePrivateKey, EncodePublicKey, LineEnding};
use protocol::trust_bundle;
use protocol::update::{OFFER_TEXT_FIRST_LINE, OFFER_TEXT_LABEL};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The kinds of text files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    FactoryKey,
    FactoryPublicKey,
    StationKey,
    StationPublicKey,
    StationCertificate,
    Manifest,
    UpdateKey,
    UpdatePublicKey,
    UpdateOffer,
    TrustBundle,
}

/// Why a text file is refused.
#[derive(Debug, thiserror::Error)]
pub enum ArmorError {
    #[error("{path}: {why}")]
    Unread { path: PathBuf, why: ArmoredError },
    #[error("{path}: damaged {what}: restore the file from a backup")]
    Damaged { path: PathBuf, what: &'static str },
}

impl Kind {
    #[must_use]
    pub const fn first_line(self) -> &'static str {
        match self {
            Kind::FactoryKey => "muster factory key v1",
            Kind::FactoryPublicKey => "muster factory public key v1",
            Kind::StationKey => "muster station key v1",
            Kind::StationPublicKey => "muster station public key v1",
            Kind::StationCertificate => "muster station certificate v1",
            Kind::Manifest => "muster manifest v1",
            Kind::UpdateKey => "muster update key v1",
            Kind::UpdatePublicKey => "muster update public key v1",
            Kind::UpdateOffer => OFFER_TEXT_FIRST_LINE,
            Kind::TrustBundle => trust_bundle::FIRST_LINE,
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Kind::FactoryKey | Kind::StationKey | Kind::UpdateKey => "PRIVATE KEY",
            Kind::FactoryPublicKey | Kind::StationPublicKey | Kind::UpdatePublicKey => "PUBLIC KEY",
            Kind::StationCertificate => "MUSTER STATION CERTIFICATE",
            Kind::Manifest => "MUSTER MANIFEST",
            Kind::UpdateOffer => OFFER_TEXT_LABEL,
            Kind::TrustBundle => trust_bundle::ARMOR_LABEL,
        }
    }
}

/// Encodes a private key as armored text.
#[must_use]
pub fn signing_key_text(kind: Kind, note: &str, key: &SigningKey) -> Zeroizing<String> {
    #[allow(clippy::expect_used, reason = "a signing key is a scalar of the curve, which PKCS #8 can hold")]
    let pem = SecretKey::from_slice(&key.to_bytes()[..])
        .ok()
        .and_then(|secret| secret.to_pkcs8_pem(LineEnding::LF).ok())
        .expect("every signing key has a PKCS #8 form");
    Zeroizing::new(format!("{}\n{note}\n{}", kind.first_line(), pem.as_str()))
}

/// Reads a private key's text.
pub fn signing_key(kind: Kind, path: &Path, text: &[u8]) -> Result<SigningKey, ArmorError> {
    let damaged = || ArmorError::Damaged { path: path.to_owned(), what: "private key" };
    let secret = SecretKey::from_pkcs8_der(&contents(kind, path, text)?).map_err(|_| damaged())?;
    let scalar = Zeroizing::new(<[u8; 48]>::from(secret.to_bytes()));
    SigningKey::from_bytes(&scalar).map_err(|_| damaged())
}

/// Encodes a public key as armored text.
#[must_use]
pub fn public_key_text(kind: Kind, note: &str, key: &PublicKey) -> String {
    #[allow(clippy::expect_used, reason = "a public key is a point of the curve, which SPKI can hold")]
    let pem = p384::PublicKey::from_sec1_bytes(key.as_bytes())
        .ok()
        .and_then(|point| point.to_public_key_pem(LineEnding::LF).ok())
        .expect("every public key has a SubjectPublicKeyInfo form");
    format!("{}\n{note}\n{pem}", kind.first_line())
}

/// Reads a public key's text.
pub fn public_key(kind: Kind, path: &Path, text: &[u8]) -> Result<PublicKey, ArmorError> {
    let damaged = || ArmorError::Damaged { path: path.to_owned(), what: "public key" };
    let point = p384::PublicKey::from_public_key_der(&contents(kind, path, text)?).map_err(|_| damaged())?;
    PublicKey::from_bytes(point.to_sec1_point(false).as_bytes()).map_err(|_| damaged())
}

/// Encodes arbitrary bytes as armored text.
#[must_use]
pub fn encode_bytes(kind: Kind, note: &str, bytes: &[u8]) -> String {
    armored::encode(kind.first_line(), note, kind.label(), bytes)
}

/// Decodes the output of [`encode_bytes`].
pub fn decode_bytes(kind: Kind, path: &Path, text: &[u8]) -> Result<Vec<u8>, ArmorError> {
    contents(kind, path, text).map(|bytes| bytes.to_vec())
}

fn contents(kind: Kind, path: &Path, text: &[u8]) -> Result<Zeroizing<Vec<u8>>, ArmorError> {
    let read = armored::contents(text, kind.first_line(), kind.label());
    read.map_err(|why| ArmorError::Unread { path: path.to_owned(), why })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key() -> SigningKey {
        SigningKey::from_bytes(&[7; 48]).unwrap()
    }

    #[test]
    fn keys_round_trip() {
        let path = Path::new("k");
        let private = signing_key_text(Kind::StationKey, "a note", &key());
        assert!(private.starts_with("muster station key v1\na note\n-----BEGIN PRIVATE KEY-----\n"));
        let read = signing_key(Kind::StationKey, path, private.as_bytes()).unwrap();
        assert_eq!(read.to_bytes(), key().to_bytes());
        let public = public_key_text(Kind::FactoryPublicKey, "a note", &key().public());
        assert_eq!(public_key(Kind::FactoryPublicKey, path, public.as_bytes()).unwrap(), key().public());
    }

    #[test]
    fn a_key_for_another_purpose_is_rejected() {
        let text = signing_key_text(Kind::FactoryKey, "a note", &key());
        let refused = signing_key(Kind::StationKey, Path::new("k"), text.as_bytes()).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "k: it is a `muster factory key v1`, expected a `muster station key v1`: check that this is the right file"
        );
    }

    #[test]
    fn an_error_does_not_quote_a_file_that_may_hold_a_secret() {
        let refused = signing_key(Kind::StationKey, Path::new("k"), b"MEECAQAwEwYHKoZI").unwrap_err();
        assert!(!refused.to_string().contains("MEEC"));
    }

    #[test]
    fn a_key_is_read_after_editors_and_mail_programs_reformat_it() {
        let text = public_key_text(Kind::FactoryPublicKey, "a note", &key().public());
        let windows = format!("\u{feff}{}\r\n\r\n", text.replace('\n', " \r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let rewrapped = text.replace("\nMH", "\n\n  M\nH");
        assert_ne!(rewrapped, text);
        for saved in
            [format!("\n{text}\n\n").into_bytes(), windows.into_bytes(), utf16, rewrapped.into_bytes()]
        {
            let read = public_key(Kind::FactoryPublicKey, Path::new("k"), &saved);
            assert_eq!(read.unwrap(), key().public());
        }
    }

    proptest! {
        #[test]
        fn bytes_round_trip(bytes: Vec<u8>) {
            let text = encode_bytes(Kind::Manifest, "a note", &bytes);
            let windows = text.replace('\n', "\r\n");
            prop_assert!(text.lines().all(|line| line.len() <= 64));
            for text in [text, windows] {
                prop_assert_eq!(&decode_bytes(Kind::Manifest, Path::new("m"), text.as_bytes()).unwrap(), &bytes);
            }
        }

        #[test]
        fn a_terminal_parses_the_offer_text_that_provisioning_writes(bytes: Vec<u8>) {
            let text = encode_bytes(Kind::UpdateOffer, "a note", &bytes);
            prop_assert_eq!(protocol::update::offer_in_file(text.as_bytes()), Ok(bytes));
        }

        #[test]
        fn no_text_panics_the_reader(text: Vec<u8>) {
            let path = Path::new("m");
            let headed = [b"muster manifest v1\n-----BEGIN MUSTER MANIFEST-----\n", text.as_slice()].concat();
            for text in [text, headed] {
                let _ = decode_bytes(Kind::Manifest, path, &text);
                let _ = signing_key(Kind::StationKey, path, &text);
                let _ = public_key(Kind::StationPublicKey, path, &text);
            }
        }
    }
}

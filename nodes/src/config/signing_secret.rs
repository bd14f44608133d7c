//! Signs webhook deliveries according to Standard Webhooks: HMAC-SHA256 over `id.timestamp.body` with a shared secret,
//! written as `whsec_` followed by base64. During a rotation there are two secrets. A delivery then carries a signature
//! for each, and the receiver needs to verify only one.

use data_encoding::BASE64;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use zeroize::Zeroizing;

const PREFIX: &str = "whsec_";
/// The size limits of a secret, in bytes.
const SECRET_BYTES_MIN: usize = 24;
const SECRET_BYTES_MAX: usize = 64;
/// Allows for the new secret, the old one, and one leftover.
const SECRETS_MAX: usize = 3;

/// The secrets that sign deliveries, the newest first.
#[derive(Clone)]
pub struct SigningSecret(Vec<Zeroizing<Vec<u8>>>);

/// The error for an invalid secret. It does not include the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected `{PREFIX}` and {SECRET_BYTES_MIN} to {SECRET_BYTES_MAX} bytes in base64 (`muster webhook \
     secret` generates one); during a rotation, up to {SECRETS_MAX} secrets, one per line"
)]
pub struct UnfitSecret;

impl SigningSecret {
    pub fn parse(text: &str) -> Result<Self, UnfitSecret> {
        let secrets: Vec<_> = text.split_whitespace().map(one).collect::<Result<_, _>>()?;
        let fits = (1..=SECRETS_MAX).contains(&secrets.len());
        fits.then_some(SigningSecret(secrets)).ok_or(UnfitSecret)
    }

    /// Formats these bytes as a secret.
    #[must_use]
    pub fn text(bytes: &[u8; 32]) -> Zeroizing<String> {
        Zeroizing::new(format!("{PREFIX}{}", BASE64.encode(bytes)))
    }

    /// The value of the header `webhook-signature`.
    #[must_use]
    pub(crate) fn sign(&self, id: &str, seconds: u64, body: &[u8]) -> String {
        let signed = self.0.iter().map(|secret| {
            // HMAC takes a key of any length.
            #[allow(clippy::expect_used, reason = "HMAC refuses no key")]
            let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes any key");
            mac.update(format!("{id}.{seconds}.").as_bytes());
            mac.update(body);
            format!("v1,{}", BASE64.encode(&mac.finalize().into_bytes()))
        });
        signed.collect::<Vec<_>>().join(" ")
    }
}

fn one(text: &str) -> Result<Zeroizing<Vec<u8>>, UnfitSecret> {
    let base64 = text.strip_prefix(PREFIX).ok_or(UnfitSecret)?;
    let bytes = Zeroizing::new(BASE64.decode(base64.as_bytes()).map_err(|_| UnfitSecret)?);
    let fits = (SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&bytes.len());
    fits.then_some(bytes).ok_or(UnfitSecret)
}

impl std::fmt::Debug for SigningSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SigningSecret(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the Standard Webhooks specification.
    #[test]
    fn the_published_example_is_signed_as_published() {
        let secret = SigningSecret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signed = secret.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, br#"{"test": 2432232314}"#);
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn during_secret_rotation_a_delivery_is_signed_with_both_secrets() {
        let (new, old) = (SigningSecret::text(&[7; 32]), SigningSecret::text(&[8; 32]));
        let both = SigningSecret::parse(&format!("{}\n{}\n", *new, *old)).unwrap();
        let of = |text: &str| SigningSecret::parse(text).unwrap().sign("1.2.3", 4, b"{}");
        assert_eq!(both.sign("1.2.3", 4, b"{}"), format!("{} {}", of(&new), of(&old)));
        assert!(SigningSecret::parse(&format!("{}\nhunter2", *new)).is_err());
    }

    #[test]
    fn an_invalid_secret_is_refused_without_being_echoed() {
        for text in ["hunter2hunter2hunter2hunter2", "whsec_aHVudGVyMg==", "whsec_%%%", ""] {
            let refused = SigningSecret::parse(text).unwrap_err().to_string();
            assert!(refused.contains("whsec_") && !refused.contains("unter"), "{refused}");
        }
        assert!(SigningSecret::parse(&SigningSecret::text(&[7; 32])).is_ok());
    }
}

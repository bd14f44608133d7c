//! The callers that a node's configuration lists: tokens and certificates.

use events::text::bare;
use nodes_api::roles::{AccessRole, CallerRole};
use serde::Deserialize;

/// SHA-256 of a bearer token. A node keeps nothing else of the token.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenDigest(pub [u8; 32]);

/// Digests in configuration files start with this.
const PREFIX: &str = "sha256:";
/// Prefixes that commonly label a digest.
const DIGEST_WORDS: [&str; 7] = ["sha", "sha1", "sha256", "sha384", "sha512", "digest", "hash"];

impl TokenDigest {
    #[must_use]
    pub fn of(token: &str) -> Self {
        use sha2::Digest;
        TokenDigest(sha2::Sha256::digest(token.as_bytes()).into())
    }

    /// Whether a text is intended as a digest, valid or not: it begins with one of `DIGEST_WORDS`. A multi-word token
    /// may also do so, so such a text counts as a digest only if it contains one of those words and a long hexadecimal
    /// string.
    #[must_use]
    pub fn is_meant(text: &str) -> bool {
        let is_sign = |letter: char| !letter.is_ascii_alphanumeric();
        let is_name = |word: &str| DIGEST_WORDS.iter().any(|known| word.eq_ignore_ascii_case(known));
        if text.contains([' ', '\t']) {
            let is_digits =
                |word: &str| word.len() >= 16 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
            return text.split(is_sign).any(is_name) && text.split(is_sign).any(is_digits);
        }
        let text = text.trim_start_matches(is_sign);
        let word = text.split(is_sign).next().unwrap_or_default();
        word.len() < text.len() && is_name(word)
    }

    /// Compares in constant time.
    #[must_use]
    pub fn equals(&self, shown: &TokenDigest) -> bool {
        use subtle::ConstantTimeEq;
        bool::from(self.0.ct_eq(&shown.0))
    }
}

impl std::str::FromStr for TokenDigest {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected =
            || format!("expected `{PREFIX}` and 64 hexadecimal digits (`muster node token` generates one)");
        let (prefix, digits) = bare(text).split_at_checked(PREFIX.len()).ok_or_else(expected)?;
        if !prefix.eq_ignore_ascii_case(PREFIX) {
            return Err(expected());
        }
        let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|_| expected())?;
        bytes.try_into().map(TokenDigest).map_err(|_| expected())
    }
}

impl std::fmt::Display for TokenDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{PREFIX}{}", data_encoding::HEXLOWER.encode(&self.0))
    }
}

impl std::fmt::Debug for TokenDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenDigest(…)")
    }
}

/// A caller with a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiToken {
    /// The caller's name in the audit log.
    pub name: String,
    pub role: CallerRole,
    pub digest: TokenDigest,
}

/// A caller with a certificate issued by the client CA.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiClient {
    /// A DNS name in the client certificate.
    pub name: String,
    /// The client's role, as in `api.tokens.role`.
    pub role: AccessRole,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_round_trips_through_text_and_matches_its_token() {
        let digest = TokenDigest::of("0123456789abcdef0123456789abcdef");
        assert_eq!(digest.to_string().parse(), Ok(digest.clone()));
        assert!(
            digest.equals(&TokenDigest::of("0123456789abcdef0123456789abcdef"))
                && !digest.equals(&TokenDigest::of("0123"))
        );
        let shouted = digest.to_string().to_uppercase();
        assert!(TokenDigest::is_meant(&shouted) && !TokenDigest::is_meant(&"0123456789abcdef".repeat(2)));
        assert_eq!(shouted.parse(), Ok(digest.clone()));
        assert_eq!(format!("\"{digest}\"").parse(), Ok(digest.clone()));
        for copied in
            [format!("\"{digest}\""), digest.to_string().replace(':', "-"), "digest=0a1b".to_owned()]
        {
            assert!(TokenDigest::is_meant(&copied), "{copied} would count as a token that anybody can read");
        }
        assert!(!TokenDigest::is_meant("Shadow+0123456789abcdef0123456789=="));
        assert!("hunter2".parse::<TokenDigest>().unwrap_err().contains("sha256:"));
    }
}

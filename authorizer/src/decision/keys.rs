//! The keys of an authorizer, prepared for use, and their published forms.

use super::rotation::Rotation;
use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, ParsedPublicKey,
};
use bytes::Bytes;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use events::identity::key::PublicKey;
use events::ids::ClusterId;
use events::license::KeyThumbprint;
use events::time::Timestamp;
use nodes_api::{AuthorizerKey, AuthorizerKeys};
use protocol::trust_bundle::SignedBundle;
use serde_json::{Value, json};

/// The DER encoding of a P-384 `SubjectPublicKeyInfo`, up to its point (RFC 5480).
const P384_SPKI_PREFIX: [u8; 23] = [
    0x30, 0x76, 0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81,
    0x04, 0x00, 0x22, 0x03, 0x62, 0x00,
];

pub struct KeySet {
    pub(super) cluster: ClusterId,
    pub rotation: Rotation,
    /// The oldest of `license_keys`.
    license_key: PublicKey,
    /// With the number of each key's set. The active key is first.
    pub(super) license_keys: Vec<(u32, PublicKey)>,
    signing: EcdsaKeyPair,
    /// The first key corresponds to `signing`.
    keys: Vec<Key>,
    /// The file of the published trust bundle. Terminals verify it themselves.
    pub trust_bundle: Option<Bytes>,
}

pub(super) struct Key {
    /// The encoded JOSE header of its tokens. Tokens with any other header are not ours, so no algorithm can be substituted.
    pub(super) header: String,
    pub(super) public: ParsedPublicKey,
    pub(super) ticket_key: u32,
    mac: hmac::Key,
    jwk: Value,
    until: Option<Timestamp>,
}

impl KeySet {
    pub fn new(fetched: &AuthorizerKeys) -> Result<Self> {
        let current = fetched.keys.first().context("the cluster sent no key")?;
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let signing = EcdsaKeyPair::from_private_key_and_public_key(
            algorithm,
            &fetched.signing_key.0,
            &current.public_key.0,
        );
        let parse = |point: &[u8]| PublicKey::from_bytes(point).context("invalid license key");
        let license_key = parse(&fetched.license_key.0)?;
        let license_keys = match &fetched.license_keys[..] {
            [] => vec![(1, license_key)],
            keys => {
                keys.iter().map(|key| Ok((key.key_set, parse(&key.public_key.0)?))).collect::<Result<_>>()?
            }
        };
        let bundle = fetched.trust_bundle.as_ref().and_then(|bytes| SignedBundle::parse(&bytes.0).ok());
        Ok(KeySet {
            trust_bundle: bundle.map(|bundle| bundle.to_file().into()),
            cluster: fetched.cluster,
            rotation: Rotation { key_sets: fetched.key_sets, ticket_keys: fetched.ticket_keys },
            license_key,
            license_keys,
            signing: signing.map_err(|error| anyhow!("invalid signing key: {error}"))?,
            keys: fetched.keys.iter().map(Key::new).collect::<Result<_>>()?,
        })
    }

    pub(super) fn current(&self) -> &Key {
        &self.keys[0]
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.keys.iter().any(|own| own.header == key.header)
    }

    pub(super) fn has_header_of(&self, token: &str) -> bool {
        self.keys.iter().any(|key| token.starts_with(&key.header))
    }

    /// The keys that are currently valid for verification. They include the next signing key, since another authorizer
    /// may have switched to it already.
    pub(super) fn valid(&self, now: Timestamp) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(move |key| key.until.is_none_or(|until| now < until))
    }

    pub(super) fn sign(&self, message: &[u8]) -> Option<String> {
        let signature = self.signing.sign(&SystemRandom::new(), message).ok()?;
        Some(BASE64URL_NOPAD.encode(signature.as_ref()))
    }

    /// The JWKS of access tokens. It leaves out the license key, so that a verifier cannot mistake a license token for one.
    #[must_use]
    pub fn jwks(&self, now: Timestamp) -> Value {
        json!({ "keys": self.valid(now).map(|key| &key.jwk).collect::<Vec<_>>() })
    }

    #[must_use]
    pub fn license_jwk(&self) -> Value {
        license_jwk(&self.license_key)
    }

    #[must_use]
    pub fn license_pem(&self) -> String {
        license_pem(&self.license_key)
    }

    #[must_use]
    pub fn license_jwks(&self) -> Value {
        json!({ "keys": self.license_keys.iter().map(|(_, key)| license_jwk(key)).collect::<Vec<_>>() })
    }

    #[must_use]
    pub fn license_pems(&self) -> String {
        self.license_keys.iter().map(|(_, key)| license_pem(key)).collect()
    }
}

fn license_jwk(key: &PublicKey) -> Value {
    let ((x, y), kid) = (coordinates(key.as_bytes()), KeyThumbprint::of(key));
    json!({ "kty": "EC", "crv": "P-384", "x": x, "y": y, "kid": kid.as_str(), "alg": "ES384", "use": "sig" })
}

fn license_pem(key: &PublicKey) -> String {
    let der = [&P384_SPKI_PREFIX[..], key.as_bytes()].concat();
    let lines: String = der.chunks(48).map(|line| BASE64.encode(line) + "\n").collect();
    format!("-----BEGIN PUBLIC KEY-----\n{lines}-----END PUBLIC KEY-----\n")
}

impl Key {
    fn new(fetched: &AuthorizerKey) -> Result<Self> {
        let point = &fetched.public_key.0;
        ensure!(point.len() == 65 && fetched.mac_key.0.len() == 32, "a key has the wrong length");
        let public = ParsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point)
            .map_err(|error| anyhow!("invalid key: {error}"))?;
        let (x, y) = coordinates(point);
        // The thumbprint of RFC 7638.
        let canonical = format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#);
        let kid = BASE64URL_NOPAD.encode(digest(&SHA256, canonical.as_bytes()).as_ref());
        Ok(Key {
            header: BASE64URL_NOPAD
                .encode(format!(r#"{{"alg":"ES256","typ":"JWT","kid":"{kid}"}}"#).as_bytes()),
            public,
            ticket_key: fetched.ticket_key.unwrap_or(1),
            mac: hmac::Key::new(hmac::HMAC_SHA256, &fetched.mac_key.0),
            jwk: json!({ "kty": "EC", "crv": "P-256", "x": x, "y": y, "kid": kid, "alg": "ES256", "use": "sig" }),
            until: fetched.until,
        })
    }

    /// A truncated HMAC. Only the last part may vary in length.
    pub(super) fn mac<const N: usize>(&self, parts: &[&[u8]]) -> [u8; N] {
        let mut context = hmac::Context::with_key(&self.mac);
        parts.iter().for_each(|part| context.update(part));
        let tag = context.sign();
        std::array::from_fn(|at| tag.as_ref()[at])
    }
}

fn coordinates(point: &[u8]) -> (String, String) {
    let (x, y) = point[1..].split_at(point.len() / 2);
    (BASE64URL_NOPAD.encode(x), BASE64URL_NOPAD.encode(y))
}

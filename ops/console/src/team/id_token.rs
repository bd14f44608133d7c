//! Parses and verifies an ID token.
//!
//! `openidconnect` rejects a token if any standard claim has a nonstandard type, as Auth0's `updated_at` does. It
//! therefore checks a copy that has only the protocol's claims, and the signature is verified over the original.

use anyhow::{Context as _, Result};
use data_encoding::BASE64URL_NOPAD;
use openidconnect::core::{CoreIdToken, CoreIdTokenVerifier, CoreJwsSigningAlgorithm};
use openidconnect::{ClaimsVerificationError, JsonWebKey as _, Nonce, SignatureVerificationError};
use serde_json::{Map, Value};

const PROTOCOL_CLAIMS: [&str; 7] = ["iss", "sub", "aud", "azp", "exp", "iat", "nonce"];
/// Only asymmetric algorithms, which need the provider's private key.
const SIGNATURES: [CoreJwsSigningAlgorithm; 7] = [
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha256,
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha384,
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha512,
    CoreJwsSigningAlgorithm::RsaSsaPssSha256,
    CoreJwsSigningAlgorithm::EcdsaP256Sha256,
    CoreJwsSigningAlgorithm::EcdsaP384Sha384,
    CoreJwsSigningAlgorithm::EdDsa,
];

pub(super) struct IdToken<'a> {
    /// The encoded header and payload, as the provider signed them.
    message: &'a str,
    signature: Vec<u8>,
    claims: Map<String, Value>,
    /// The same header, with only the [`PROTOCOL_CLAIMS`].
    reduced: CoreIdToken,
}

impl<'a> IdToken<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self> {
        let (message, signature) = text.rsplit_once('.').context("it is not a JWT")?;
        let (header, payload) = message.split_once('.').context("it is not a JWT")?;
        let claims: Map<String, Value> =
            serde_json::from_slice(&BASE64URL_NOPAD.decode(payload.as_bytes())?)?;
        let mut reduced = claims.clone();
        reduced.retain(|name, _| PROTOCOL_CLAIMS.contains(&name.as_str()));
        let payload = BASE64URL_NOPAD.encode(&serde_json::to_vec(&reduced)?);
        let reduced = format!("{header}.{payload}.{signature}").parse()?;
        Ok(IdToken { message, signature: BASE64URL_NOPAD.decode(signature.as_bytes())?, claims, reduced })
    }

    /// Verifies the signature, issuer, audiences, expiration and nonce. Returns the subject and all claims.
    pub(super) fn verify(
        &self,
        verifier: CoreIdTokenVerifier<'_>,
        client_id: &str,
        nonce: &Nonce,
    ) -> Result<(String, Map<String, Value>), ClaimsVerificationError> {
        self.verify_signature(&verifier).map_err(ClaimsVerificationError::SignatureVerification)?;
        let checks = verifier.insecure_disable_signature_check().set_other_audience_verifier_fn(|_| true);
        let claims = self.reduced.claims(&checks, nonce)?;
        let is_for_us = claims.authorized_party().is_some_and(|party| party.as_str() == client_id);
        if claims.audiences().len() > 1 && !is_for_us {
            let why = "it has additional audiences, and `azp` is not this client";
            return Err(ClaimsVerificationError::InvalidAudience(why.to_owned()));
        }
        Ok((claims.subject().to_string(), self.claims.clone()))
    }

    fn verify_signature(&self, verifier: &CoreIdTokenVerifier<'_>) -> Result<(), SignatureVerificationError> {
        let algorithm = self.reduced.signing_alg()?;
        if !SIGNATURES.contains(algorithm) {
            return Err(SignatureVerificationError::DisallowedAlg(serde_json::json!(algorithm).to_string()));
        }
        self.reduced.signing_key(verifier)?.verify_signature(
            algorithm,
            self.message.as_bytes(),
            &self.signature,
        )
    }
}

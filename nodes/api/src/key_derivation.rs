//! Derives the authorizers' keys from the keyring.

use super::{AuthorizerKey, AuthorizerKeys, Base64};
use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use events::keyring::{AuthorizerSecret, Keyring};
use projector::AuthorizerKeyNumbers;

/// Derives the keys with these numbers. Only the current one comes with its private half.
#[must_use]
pub fn authorizer_keys(keyring: &Keyring, numbers: &AuthorizerKeyNumbers) -> Option<AuthorizerKeys> {
    let signing = |number| keyring.authorizer_secret(AuthorizerSecret::Signing, number);
    let key = |(number, until)| {
        let private = PrivateKey::from_private_key(&ECDH_P256, &signing(number)[..]).ok()?;
        let public_key = Base64(private.compute_public_key().ok()?.as_ref().to_vec());
        let mac_key = Base64(keyring.authorizer_secret(AuthorizerSecret::Mac, number).to_vec());
        Some(AuthorizerKey { public_key, mac_key, until })
    };
    let previous = numbers.previous.iter().rev().map(|(number, until)| (*number, Some(*until)));
    let all = [(numbers.current, None), (numbers.next, None)].into_iter().chain(previous);
    Some(AuthorizerKeys {
        cluster: keyring.cluster,
        version: numbers.rotated,
        license_key: Base64(keyring.license_key.public().as_bytes().to_vec()),
        signing_key: Base64(signing(numbers.current).to_vec()),
        keys: all.map(key).collect::<Option<_>>()?,
    })
}

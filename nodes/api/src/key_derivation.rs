//! Derives the authorizers' keys from the keyring. The log decides which keys are in use, so that nodes with different
//! keyrings give the same answer.

use super::{AuthorizerKey, AuthorizerKeys, Base64, LicenseKey};
use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use events::keyring::{AuthorizerSecret, KeyNumbers, KeySet, Keyring, NumberedKey, TicketKey};
use events::limits::ACCESS_TOKEN_SECONDS_MAX;
use events::time::Timestamp;
use projector::{AuthorizerKeyNumbers, KeyRotation};

/// Derives the keys with these numbers. Only the current one comes with its private half. Returns `None` if the keyring
/// lacks one.
#[must_use]
pub fn authorizer_keys(
    keyring: &Keyring,
    numbers: &AuthorizerKeyNumbers,
    rotation: &KeyRotation,
) -> Option<AuthorizerKeys> {
    let sets = in_use(&keyring.key_sets, KeySet::number, rotation.key_sets)?;
    let tickets = in_use(&keyring.ticket_keys, |key| key.id, rotation.ticket_keys)?;
    let overlap_end = rotation.ticket_promoted_at.plus_millis(ACCESS_TOKEN_SECONDS_MAX * 1000);
    let mut keys = Vec::new();
    for ticket in &tickets {
        let end = (ticket.id < rotation.ticket_keys.active).then_some(overlap_end);
        let previous = numbers.previous.iter().rev().map(|(number, until)| (*number, Some(*until)));
        for (number, until) in [(numbers.current, None), (numbers.next, None)].into_iter().chain(previous) {
            keys.push(access_key(ticket, number, until.into_iter().chain(end).min())?);
        }
    }
    let public = |set: &KeySet| Base64(set.license.public().as_bytes().to_vec());
    Some(AuthorizerKeys {
        cluster: keyring.cluster,
        version: numbers.rotated,
        license_key: public(keyring.key_set(rotation.key_sets.oldest)?),
        license_keys: sets
            .iter()
            .map(|set| LicenseKey { key_set: set.number(), public_key: public(set) })
            .collect(),
        key_sets: rotation.key_sets,
        ticket_keys: rotation.ticket_keys,
        signing_key: Base64(
            tickets.first()?.key.authorizer_secret(AuthorizerSecret::Signing, numbers.current).to_vec(),
        ),
        keys,
        trust_bundle: (!rotation.bundle.is_empty()).then(|| Base64(rotation.bundle.clone())),
    })
}

/// The keys from the oldest to the newest logged number, with the active one first.
fn in_use<K>(held: &[K], number: fn(&K) -> u32, logged: KeyNumbers) -> Option<Vec<&K>> {
    let KeyNumbers { oldest, active, newest, .. } = logged;
    let mut keys: Vec<_> = held.iter().filter(|key| (oldest..=newest).contains(&number(key))).collect();
    keys.sort_by_key(|key| (number(key) != active, number(key)));
    let is_held = |wanted| keys.iter().any(|key| number(key) == wanted);
    [oldest, active, newest].into_iter().all(is_held).then_some(keys)
}

fn access_key(
    ticket: &NumberedKey<TicketKey>,
    number: u64,
    until: Option<Timestamp>,
) -> Option<AuthorizerKey> {
    let secret = |which| ticket.key.authorizer_secret(which, number);
    let private = PrivateKey::from_private_key(&ECDH_P256, &secret(AuthorizerSecret::Signing)[..]).ok()?;
    Some(AuthorizerKey {
        ticket_key: Some(ticket.id),
        public_key: Base64(private.compute_public_key().ok()?.as_ref().to_vec()),
        mac_key: Base64(secret(AuthorizerSecret::Mac).to_vec()),
        until,
    })
}

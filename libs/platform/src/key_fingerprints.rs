//! Fingerprints, which show whether two keyrings have the same key without revealing it.

use events::keyring::rotation::KeyList;
use events::keyring::{KeySet, Keyring, NumberedKey};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// The fingerprint of each key in a list, by its number.
#[must_use]
pub fn fingerprints(keyring: &Keyring, list: KeyList) -> BTreeMap<u32, String> {
    let wrapping =
        |keys: &[NumberedKey]| keys.iter().map(|it| (it.id, digest(&[it.key.as_bytes()]))).collect();
    let set = |set: &KeySet| {
        digest(&[&set.activation.to_bytes()[..], &set.license.to_bytes()[..], &set.checkpoint.to_bytes()[..]])
    };
    match list {
        KeyList::Device => wrapping(&keyring.device_keys),
        KeyList::Session => wrapping(&keyring.session_keys),
        KeyList::Segment => wrapping(&keyring.segment_keys),
        KeyList::Cluster => keyring.key_sets.iter().map(|it| (it.number(), set(it))).collect(),
        KeyList::Import => {
            keyring.import_keys.iter().map(|it| (it.id(), digest(&[&it.to_bytes()[..]]))).collect()
        }
        KeyList::Ticket => {
            keyring.ticket_keys.iter().map(|it| (it.id, digest(&[it.key.as_bytes()]))).collect()
        }
    }
}

fn digest(secrets: &[&[u8]]) -> String {
    let mut digest = Sha256::new_with_prefix(b"muster v1 key fingerprint");
    secrets.iter().for_each(|secret| digest.update(secret));
    let digest = digest.finalize();
    format!("{:032x}", u128::from_be_bytes(std::array::from_fn(|at| digest[at])))
}

//! Decides whether a keyring may replace the one with which a node runs.

use crate::leader::serving::logged_keys;
use crate::shared_projector::SharedProjector;
use events::keyring::rotation::KeyList;
use events::keyring::{CalloutSecret, Keyring};
use nodes_storage::config::StorageConfig;
use nodes_storage::key_usage::node_file_needing;
use platform::key_fingerprints::fingerprints;

/// The error says what is wrong with `new`.
pub(super) fn check(
    old: &Keyring,
    new: &Keyring,
    projector: &SharedProjector,
    storage: &StorageConfig,
) -> Result<(), String> {
    check_successor(old, new)?;
    for list in KeyList::ALL {
        let kept = new.key_numbers(list).0;
        let mut removed = old.key_numbers(list).0.into_iter().filter(|key| !kept.contains(key));
        if let Some(key) = removed.find(|key| is_needed(list, *key, new, projector, storage)) {
            return Err(format!("it lacks {} key {key}, which is still needed", list.as_str()));
        }
    }
    Ok(())
}

/// Fails if `new` would undo a step of a key rotation.
pub fn check_successor(old: &Keyring, new: &Keyring) -> Result<(), String> {
    let network_key = |keyring: &Keyring| keyring.gate_secret(CalloutSecret::Networks);
    if old.code_key.as_bytes() != new.code_key.as_bytes() || network_key(old) != network_key(new) {
        return Err("it has another key for code or network digests, which never rotate".to_owned());
    }
    KeyList::ALL.into_iter().try_for_each(|list| check_list(old, new, list))
}

fn check_list(old: &Keyring, new: &Keyring, list: KeyList) -> Result<(), String> {
    let (purpose, before, after) = (list.as_str(), old.progress(list), new.progress(list));
    if after.stolen_through < before.stolen_through {
        return Err("it predates the declaration of a theft".to_owned());
    }
    if after.active < before.active {
        return Err(format!("it predates the promotion of {purpose} key {}", before.active));
    }
    let known = fingerprints(old, list);
    for (key, fingerprint) in fingerprints(new, list) {
        match known.get(&key) {
            Some(known) if *known != fingerprint => {
                return Err(format!("its {purpose} key {key} differs from the loaded key with that number"));
            }
            // A key that only decrypts may return, which is the remedy for retiring it too early.
            None if key < before.active && matches!(list, KeyList::Cluster | KeyList::Ticket) => {
                return Err(format!("it brings back the retired {purpose} key {key}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A key that is only staged here may be active on other nodes. An operator may retire an old session key that is in use.
fn is_needed(
    list: KeyList,
    key: u32,
    new: &Keyring,
    projector: &SharedProjector,
    storage: &StorageConfig,
) -> bool {
    let is_old = key < new.progress(list).active;
    let wrapped = || projector.read(|projector| projector.freeze()).wrapped_under();
    match list {
        KeyList::Segment => is_old && !matches!(node_file_needing(storage, key), Ok(None)),
        KeyList::Device => wrapped().device.contains_key(&key),
        KeyList::Session => !is_old && wrapped().speaking.contains_key(&key),
        KeyList::Cluster | KeyList::Ticket => {
            !is_old
                && logged_keys(projector)
                    .iter()
                    .any(|(of, logged)| *of == list && [logged.active, logged.newest].contains(&key))
        }
        KeyList::Import => false,
    }
}

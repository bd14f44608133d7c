//! Compares this node's keyring with the rotation that the log records.

use crate::api::ApiState;
use crate::leader::serving::{logged_keys, retired_active_key};
use events::keyring::rotation::KeyList;
use events::keyring::{KeyNumbers, Keyring};
use nodes_api::health_issues::{Finding, KEYRING_BEHIND, KEYRING_OBSOLETE, STOLEN_KEYS_ACCEPTED};

pub(super) fn obsolete(state: &ApiState) -> Option<Finding> {
    let (list, key) = retired_active_key(&state.deps.keyring.current(), &state.deps.projector)?;
    let purpose = list.as_str();
    Some(
        KEYRING_OBSOLETE
            .because(format!("its active {purpose} key {key} is retired, so it has stopped serving")),
    )
}

pub(super) fn others(state: &ApiState) -> impl Iterator<Item = Finding> {
    let keyring = state.deps.keyring.current();
    let logged = logged_keys(&state.deps.projector);
    let behind = logged.into_iter().find_map(|(list, logged)| behind(list, keyring.progress(list), logged));
    behind.filter(|_| obsolete(state).is_none()).into_iter().chain(stolen(&keyring))
}

fn behind(list: KeyList, own: KeyNumbers, logged: KeyNumbers) -> Option<Finding> {
    let (step, key) = if own.stolen_through < logged.stolen_through {
        ("theft", logged.stolen_through)
    } else if own.active < logged.active {
        ("promotion", logged.active)
    } else if own.oldest < logged.oldest {
        ("retirement", own.oldest)
    } else if own.newest < logged.newest {
        ("staging", logged.newest)
    } else {
        return None;
    };
    Some(KEYRING_BEHIND.because(format!("its keyring predates the {step} of {} key {key}", list.as_str())))
}

fn stolen(keyring: &Keyring) -> Option<Finding> {
    let trusted = |list: KeyList| {
        let numbers = keyring.progress(list);
        // The other keys only decrypt once they are no longer active.
        let key =
            if matches!(list, KeyList::Cluster | KeyList::Ticket) { numbers.oldest } else { numbers.active };
        (1..=numbers.stolen_through).contains(&key).then(|| format!("{} key {key}", list.as_str()))
    };
    let keys = Vec::from_iter(KeyList::ALL.into_iter().filter_map(trusted)).join(", ");
    (!keys.is_empty())
        .then(|| STOLEN_KEYS_ACCEPTED.because(format!("stolen keys are still accepted: {keys}")))
}

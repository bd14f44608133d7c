//! Finds the keys that a restored cluster would need, and that the keyring lacks.

use super::NodeError;
use crate::history::apply;
use crate::raft::snapshot::{self, Snapshot};
use events::ids::DeviceId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes_storage::backup::RestorePlan;
use projector::Projector;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, Serialize)]
pub struct MissingKeys {
    /// The number of device and lot secrets under each missing device key.
    pub device: BTreeMap<u32, u64>,
    /// The number of terminals whose session uses each missing session key.
    pub session: BTreeMap<u32, u64>,
    /// The devices whose secret cannot be decrypted.
    pub devices: Vec<DeviceId>,
}

/// Replays the restored state, unless the keyring has all keys that the backup recorded.
pub fn missing_keys(plan: &RestorePlan<'_>, keyring: &Keyring) -> Result<MissingKeys, NodeError> {
    let [device, session] = [KeyList::Device, KeyList::Session].map(|list| keyring.key_numbers(list).0);
    let has_all = |list: KeyList, held: &[u32]| {
        possible_keys(plan, list).is_some_and(|keys| keys.iter().all(|key| held.contains(key)))
    };
    if has_all(KeyList::Device, &device) && has_all(KeyList::Session, &session) {
        return Ok(MissingKeys::default());
    }
    let state = restored_state(plan).map_err(|error| NodeError::Recovery(error.to_string()))?;
    let used = state.freeze().wrapped_under();
    let devices = state.devices();
    Ok(MissingKeys {
        devices: devices
            .filter(|it| it.pre_shared_key().is_some_and(|secret| !device.contains(&secret.key)))
            .map(|it| it.id())
            .collect(),
        device: used.device.into_iter().filter(|(key, _)| !device.contains(key)).collect(),
        session: used.speaking.into_iter().filter(|(key, _)| !session.contains(key)).collect(),
    })
}

/// Returns `None` if only a replay can tell.
fn possible_keys(plan: &RestorePlan<'_>, list: KeyList) -> Option<BTreeSet<u32>> {
    let recorded = plan.backup.history().keys.get(list.as_str())?;
    match plan.last_index().cmp(&plan.backup.summary.last_index) {
        std::cmp::Ordering::Less => Some((1..=*recorded.last()?).collect()),
        std::cmp::Ordering::Equal => Some(recorded.clone()),
        std::cmp::Ordering::Greater => None,
    }
}

pub(super) fn restored_state(plan: &RestorePlan<'_>) -> Result<Projector, Box<dyn std::error::Error>> {
    let stored = plan.snapshot()?.filter(|stored| snapshot::other_level(&stored.state).is_none());
    let (from, mut state) = match stored {
        Some(stored) => (stored.index + 1, snapshot::read(&Snapshot::of(stored)?)?.state),
        None => match plan.initial_state()? {
            Some((at, _, state)) => (at.index + 1, Projector::from_snapshot(&state)?),
            None => (0, Projector::new()),
        },
    };
    for entry in plan.entries(from) {
        apply(&mut state, &entry?)?;
    }
    Ok(state)
}

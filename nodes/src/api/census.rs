//! Counts over all terminals: how many are silent, and under which keys their secrets are wrapped.

use super::ApiState;
use super::shapes::KeyUse;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use projector::{FrozenState, RegionTerminals, WrappedCounts};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// A count is reused for this time, since counting a million terminals takes a tenth of a second of one core.
const COUNTS_FOR: Duration = Duration::from_secs(10);

/// What was counted last.
#[derive(Default)]
pub(super) struct Census(Mutex<Option<(Instant, FleetCounts)>>);

#[derive(Clone, Debug, Default)]
pub(super) struct FleetCounts {
    /// Terminals that spoke before and missed several heartbeats.
    pub silent: u64,
    /// Silent terminals and those that were heard lately, by region.
    pub terminals: BTreeMap<String, RegionTerminals>,
    /// Secrets under keys that this node's keyring lacks.
    pub lacking: Vec<KeyUse>,
}

impl Census {
    /// The last count, or a new one if that is old. It is made on a copy of the state, so that apply does not wait
    /// for it.
    pub async fn now(&self, state: &ApiState) -> FleetCounts {
        let mut kept = self.0.lock().await;
        if let Some((_, counted)) = kept.as_ref().filter(|(at, _)| at.elapsed() < COUNTS_FOR) {
            return counted.clone();
        }
        let frozen = state.read(projector::Projector::freeze);
        let keyring = state.deps.keyring.clone();
        let counted = tokio::task::spawn_blocking(move || count(&frozen, &keyring)).await.unwrap_or_default();
        *kept = Some((Instant::now(), counted.clone()));
        counted
    }
}

fn count(frozen: &FrozenState, keyring: &Keyring) -> FleetCounts {
    let uses = key_uses(&frozen.wrapped_under());
    let has = |one: &KeyUse| {
        let list = KeyList::ALL.into_iter().find(|list| list.as_str() == one.purpose);
        list.is_some_and(|list| keyring.key_numbers(list).0.contains(&one.key))
    };
    let terminals = frozen.terminals_by_region();
    let silent = terminals.values().map(|region| region.silent).sum();
    FleetCounts { silent, terminals, lacking: uses.into_iter().filter(|one| !has(one)).collect() }
}

/// The counts by key, as the API shows them.
pub(super) fn key_uses(under: &WrappedCounts) -> Vec<KeyUse> {
    let device = under.device.iter().map(|(&key, &secrets)| KeyUse {
        purpose: KeyList::Device.as_str().to_owned(),
        key,
        secrets,
        terminals: None,
    });
    let session = under.session.iter().map(|(&key, &secrets)| KeyUse {
        purpose: KeyList::Session.as_str().to_owned(),
        key,
        secrets,
        terminals: Some(under.speaking.get(&key).copied().unwrap_or(0)),
    });
    device.chain(session).collect()
}

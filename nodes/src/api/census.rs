//! Counts over all terminals: how many are silent, and under which keys their secrets are wrapped.

use super::ApiState;
use super::shapes::KeyUse;
use events::ids::SourceId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use projector::view::{Charts, RestoreProgress};
use projector::{FrozenState, RegionTerminals, WrappedCounts};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// A count is reused for this time per terminal, since counting a million takes a tenth of a second of one core.
const COUNTS_FOR_EACH: Duration = Duration::from_micros(10);
const DAY_MILLIS: u64 = 86_400_000;

/// What was counted last, and until when it is used.
#[derive(Default)]
pub(super) struct Census(Mutex<Option<(Instant, FleetCounts)>>);

#[derive(Clone, Debug, Default)]
pub(super) struct FleetCounts {
    /// Terminals that spoke before and missed several heartbeats.
    pub silent: u64,
    /// Silent terminals and those that were heard lately, by region.
    pub terminals: BTreeMap<String, RegionTerminals>,
    /// Silent terminals at the end of the same hour a day ago, by region.
    pub silent_a_day_ago: BTreeMap<String, u64>,
    /// Silent terminals whose source is banned, by that source.
    pub banned: BTreeMap<SourceId, u64>,
    /// Secrets under keys that this node's keyring lacks.
    pub lacking: Vec<KeyUse>,
    pub restore: Option<RestoreProgress>,
}

impl Census {
    /// The last count, or a new one if that is old. It is made on a copy of the state, so that apply does not wait
    /// for it.
    pub async fn now(&self, state: &ApiState) -> FleetCounts {
        let mut kept = self.0.lock().await;
        if let Some((_, counted)) = kept.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return counted.clone();
        }
        let (frozen, charts, devices) =
            state.read(|fold| (fold.freeze(), fold.charts(), fold.counts().burned));
        let keyring = state.deps.keyring.clone();
        let counted =
            tokio::task::spawn_blocking(move || count(&frozen, &charts, &keyring)).await.unwrap_or_default();
        *kept = Some((Instant::now() + COUNTS_FOR_EACH * devices, counted.clone()));
        counted
    }
}

fn count(frozen: &FrozenState, charts: &Charts, keyring: &Keyring) -> FleetCounts {
    let uses = key_uses(&frozen.wrapped_under());
    let has = |one: &KeyUse| {
        let list = KeyList::ALL.into_iter().find(|list| list.as_str() == one.purpose);
        list.is_some_and(|list| keyring.key_numbers(list).0.contains(&one.key))
    };
    let terminals = frozen.terminals_by_region();
    let silent = terminals.values().map(|region| region.silent).sum();
    let this_hour = charts.hours.last().map(|hour| hour.began).unwrap_or_default();
    let a_day_ago = charts.hours.iter().filter(|hour| this_hour.millis_since(hour.began) == DAY_MILLIS);
    let a_day_ago = a_day_ago.flat_map(|hour| &hour.regions);
    let silent_a_day_ago = a_day_ago.map(|(region, then)| (region.clone(), then.silent.into())).collect();
    FleetCounts {
        silent,
        terminals,
        silent_a_day_ago,
        banned: frozen.silent_by_ban(),
        restore: frozen.restore_progress(),
        lacking: uses.into_iter().filter(|one| one.is_needed() && !has(one)).collect(),
    }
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

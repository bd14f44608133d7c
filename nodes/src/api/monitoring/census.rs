//! Cached fleet-wide counts: how many terminals are silent, and which keys wrap their secrets.

use crate::api::ApiState;
use crate::clock_guard::LOG_AHEAD_MILLIS_MAX;
use events::ids::SourceId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::time::DAY_MILLIS;
use nodes_api::KeyUse;
use projector::view::{Charts, RestoreProgress};
use projector::{FrozenState, RegionTerminals, WrappedCounts};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// Counting visits every device, and health checks run every second, so the cache lifetime grows with the fleet.
const TERMINALS: Reuse = Reuse { per_device: Duration::from_micros(100), longest: Duration::from_secs(30) };
/// Counting keys costs four times as much, and its result changes only with a key rotation.
const KEYS: Reuse = Reuse { per_device: Duration::from_micros(600), longest: Duration::from_mins(5) };

/// How long a count is cached.
struct Reuse {
    per_device: Duration,
    longest: Duration,
}

impl Reuse {
    fn until(&self, devices: u32) -> Instant {
        Instant::now() + (self.per_device * devices).min(self.longest)
    }
}

#[derive(Default)]
pub(in crate::api) struct Census(Mutex<LastCount>);

#[derive(Default)]
struct LastCount {
    counts: FleetCounts,
    terminals_until: Option<Instant>,
    keys_until: Option<Instant>,
}

#[derive(Clone, Debug, Default)]
pub(in crate::api) struct FleetCounts {
    /// Previously seen terminals that missed several heartbeats.
    pub silent: u64,
    /// Silent and recently seen terminals, by region.
    pub terminals: BTreeMap<String, RegionTerminals>,
    /// Silent terminals at the end of the same hour a day ago, by region.
    pub silent_a_day_ago: BTreeMap<String, u64>,
    /// Silent terminals whose source is banned, by that source.
    pub banned: BTreeMap<SourceId, u64>,
    /// Secrets encrypted with keys that are missing from this node's keyring.
    pub lacking: Vec<KeyUse>,
    pub restore: Option<RestoreProgress>,
    /// Licenses that have ended only because log time is ahead.
    pub ended_early: usize,
}

impl Census {
    /// Returns the cached counts, or recounts if they are stale. Counting uses a copy of the state, so it does not
    /// block the projector.
    pub async fn now(&self, state: &ApiState) -> FleetCounts {
        let mut last = self.0.lock().await;
        let now = Some(Instant::now());
        if now < last.terminals_until {
            return last.counts.clone();
        }
        let (frozen, charts, devices) =
            state.read(|projector| (projector.freeze(), projector.charts(), projector.counts().burned));
        // While a key is missing, recount every time, so that the health issue clears as soon as its cause does.
        let counts_keys = now >= last.keys_until || !last.counts.lacking.is_empty();
        let keyring = state.deps.keyring.current();
        let clock = &state.deps.clock_guard;
        let is_ahead = clock.log_ahead_millis(state.read(projector::Projector::stamp)) > LOG_AHEAD_MILLIS_MAX;
        let lagging_clock = is_ahead.then(|| clock.now());
        let counting = tokio::task::spawn_blocking(move || {
            let lacking = if counts_keys { missing_keys(&frozen, &keyring) } else { Vec::new() };
            let ended_early = lagging_clock.map_or(0, |clock| frozen.licenses_ended_after(clock));
            FleetCounts { lacking, ended_early, ..count_terminals(&frozen, &charts) }
        });
        last.counts = counting.await.unwrap_or_default();
        last.terminals_until = Some(TERMINALS.until(devices));
        if counts_keys {
            last.keys_until = Some(KEYS.until(devices));
        }
        last.counts.clone()
    }
}

fn missing_keys(frozen: &FrozenState, keyring: &Keyring) -> Vec<KeyUse> {
    let has = |one: &KeyUse| {
        let list = KeyList::WRAPPING.into_iter().find(|list| list.as_str() == one.purpose);
        list.is_some_and(|list| keyring.key_numbers(list).0.contains(&one.key))
    };
    key_uses(&frozen.wrapped_under()).into_iter().filter(|one| one.is_needed() && !has(one)).collect()
}

fn count_terminals(frozen: &FrozenState, charts: &Charts) -> FleetCounts {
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
        lacking: Vec::new(),
        ended_early: 0,
    }
}

/// The counts by key, as the API shows them.
pub(in crate::api) fn key_uses(under: &WrappedCounts) -> Vec<KeyUse> {
    let device = under.device.iter().map(|(&key, &secrets)| KeyUse {
        purpose: KeyList::Device.as_str().to_owned(),
        key,
        secrets,
        terminals: None,
        backup: None,
    });
    let session = under.session.iter().map(|(&key, &secrets)| KeyUse {
        purpose: KeyList::Session.as_str().to_owned(),
        key,
        secrets,
        terminals: Some(under.speaking.get(&key).copied().unwrap_or(0)),
        backup: None,
    });
    device.chain(session).collect()
}

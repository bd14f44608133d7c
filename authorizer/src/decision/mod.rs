//! The authorizer's decision logic. It is pure: time and randomness are arguments, and it uses no files or network.
//!
//! Invariants:
//! - Nothing counts against a device until its proof or its access token has been verified.
//! - Memory use is bounded by the fleet size and by constants, regardless of what clients send.

mod activity;
mod allowance;
mod attempts;
mod channels;
mod check;
mod confinement;
mod devices;
mod fair_queue;
mod keys;
mod network;
mod network_usage;
mod nonce;
mod rate;
mod refusal;
mod renewals;
mod report;
mod rotation;
mod segments;
mod session;
mod streams;
mod token;

pub use allowance::Target;
pub use check::Allowed;
pub use fair_queue::{FairQueue, QueueLimits};
pub use keys::KeySet;
pub use nonce::{NONCE_RANDOM_BYTES, NONCE_SECONDS};
pub use refusal::Refusal;
pub use renewals::RENEWALS_BYTES_MAX;
pub use rotation::Rotation;
pub use session::{PendingSession, SESSION_BYTES_MAX, SessionGrant, SessionRequest};
pub use streams::{Stream, StreamKind, StreamRequest};

use crate::config::{AuthorizerMode, Config};
use activity::Activity;
use attempts::Attempts;
use devices::DeviceTable;
use events::keyring::engine::P384Engine;
use events::time::Timestamp;
use nodes_api::AuthorizationPage;
use nonce::UsedNonces;
use parking_lot::RwLock;
use report::RefusedSessions;
use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use streams::StreamTable;

const CLOCK_AHEAD_MILLIS_MIN: u64 = 3_600_000;

/// The state of one authorizer, shared by all threads.
pub struct Authorizer {
    config: RwLock<Arc<Config>>,
    engine: Arc<dyn P384Engine>,
    keys: RwLock<Option<Arc<KeySet>>>,
    /// How often the signing key was revoked since the start.
    key_revocations: AtomicU64,
    devices: DeviceTable,
    streams: StreamTable,
    /// When the state was last known to be current, by this host's clock, in milliseconds; zero if it never was.
    confirmed_at: AtomicU64,
    /// See [`Authorizer::clock_ahead_millis`].
    clock_ahead: AtomicU64,
    used_nonces: UsedNonces,
    attempts: Attempts,
    refused_sessions: RefusedSessions,
    /// Keyed, so that clients can neither predict nor collide its values.
    hasher: RandomState,
    pub counters: Counters,
}

/// Counters for metrics. Violations are counted in both modes.
#[derive(Default)]
pub struct Counters {
    pub request_violations: AtomicU64,
    pub path_violations: AtomicU64,
    pub channel_violations: AtomicU64,
    pub share_violations: AtomicU64,
    pub session_violations: AtomicU64,
    pub attempt_violations: AtomicU64,
    pub stream_violations: AtomicU64,
    pub active_devices: AtomicU64,
}

impl Authorizer {
    #[must_use]
    pub fn new(config: Config, engine: Arc<dyn P384Engine>) -> Self {
        Authorizer {
            attempts: Attempts::default(),
            config: RwLock::new(Arc::new(config)),
            engine,
            keys: RwLock::default(),
            key_revocations: AtomicU64::new(0),
            devices: DeviceTable::default(),
            streams: StreamTable::default(),
            confirmed_at: AtomicU64::new(0),
            clock_ahead: AtomicU64::new(0),
            used_nonces: UsedNonces::default(),
            refused_sessions: RefusedSessions::default(),
            hasher: RandomState::new(),
            counters: Counters::default(),
        }
    }

    #[must_use]
    pub fn config(&self) -> Arc<Config> {
        self.config.read().clone()
    }

    /// Replaces the settings. Sessions and streams continue.
    pub fn set_config(&self, config: Config, now: Timestamp) {
        let running = self.config();
        if running.mode == AuthorizerMode::Shadow && config.mode == AuthorizerMode::Enforce {
            // Nothing that happened in shadow mode may reach the cluster.
            self.refused_sessions.clear();
            self.for_each_activity(|activity| {
                let sessions = std::mem::take(&mut activity.sessions);
                let handover = activity.handover.take();
                *activity = Activity {
                    sessions,
                    handover,
                    first_network: activity.first_network,
                    since: seconds(now),
                    ..Activity::default()
                };
            });
        }
        if running.limits.paths != config.limits.paths {
            self.for_each_activity(|activity| {
                activity.allowance.refill_paths();
                activity.rare.iter_mut().for_each(|rare| rare.exposed_allowance.refill_paths());
            });
        }
        if running.apps != config.apps {
            let renumber = |app: u8| check::app_number(&config, running.apps.get(usize::from(app))?).ok();
            self.for_each_activity(|activity| {
                activity
                    .sessions
                    .retain_mut(|session| renumber(session.app).map(|app| session.app = app).is_some());
            });
        }
        *self.config.write() = Arc::new(config);
    }

    pub fn set_keys(&self, keys: KeySet) {
        let keys = Arc::new(keys);
        let Some(replaced) = self.keys.write().replace(keys.clone()) else { return };
        if replaced.rotation != keys.rotation {
            self.for_each_activity(|activity| activity.follow(&keys.rotation));
        }
        if !keys.contains(replaced.current()) {
            self.key_revocations.fetch_add(1, Ordering::Release);
            // Tokens signed with a revoked key cannot be renewed, so their sessions must not block new sessions.
            self.for_each_activity(|activity| activity.sessions.clear());
        }
    }

    #[must_use]
    pub fn rotation(&self) -> Rotation {
        self.keys.read().as_ref().map(|keys| keys.rotation).unwrap_or_default()
    }

    fn for_each_activity(&self, change: impl Fn(&mut Activity)) {
        for mut shard in self.devices.shards() {
            shard.values_mut().filter_map(|device| device.activity.as_deref_mut()).for_each(&change);
        }
    }

    /// The keys, once they were fetched or read from the cache.
    pub fn keys(&self) -> Result<Arc<KeySet>, Refusal> {
        self.keys.read().clone().ok_or(Refusal::NotReady)
    }

    /// Applies a page of the feed that was received at `received`.
    pub fn apply(&self, page: &AuthorizationPage, received: Timestamp) {
        self.devices.apply(page);
        if let Some(as_of) = page.as_of {
            let ahead = Some(received.millis_since(as_of)).filter(|ahead| *ahead > CLOCK_AHEAD_MILLIS_MIN);
            self.clock_ahead.store(ahead.unwrap_or(0), Ordering::Relaxed);
            self.confirmed_at.store(received.as_millis(), Ordering::Release);
        }
    }

    /// How far this host's clock is ahead of log time, by which license tokens expire. A small difference counts as 0.
    #[must_use]
    pub fn clock_ahead_millis(&self) -> u64 {
        self.clock_ahead.load(Ordering::Relaxed)
    }

    /// Passes the whole state to `write`, as pages that rebuild it. Only the first has `reset`, and none has `as_of`.
    pub fn export<E>(&self, write: impl FnMut(AuthorizationPage) -> Result<(), E>) -> Result<(), E> {
        self.devices.export(write)
    }

    #[must_use]
    pub fn device_count(&self) -> usize {
        self.devices.len()
    }

    /// Seconds since the state was last known to be current; none if there is no state.
    #[must_use]
    pub fn state_age(&self, now: Timestamp) -> Option<u64> {
        let confirmed = self.confirmed_at.load(Ordering::Acquire);
        (confirmed > 0).then(|| now.as_millis().saturating_sub(confirmed) / 1000)
    }

    /// The keys, if the state is recent enough to decide.
    pub fn ready(&self, now: Timestamp) -> Result<Arc<KeySet>, Refusal> {
        match self.state_age(now) {
            None => Err(Refusal::NotReady),
            Some(age) if age > u64::from(self.config.read().max_state_age) => Err(Refusal::StateTooOld),
            Some(_) => self.keys(),
        }
    }
}

/// Whole seconds since 1970, which fit until the year 2106.
fn seconds(time: Timestamp) -> u32 {
    u32::try_from(time.as_millis() / 1000).unwrap_or(u32::MAX)
}

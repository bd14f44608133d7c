//! Moves the connection to new NATS servers or CAs. The terminal leaves a connection only after a node has answered
//! through another one.
//!
//! ```text
//!  last working endpoints ── a node answers a probe ──▶ new endpoints ── a sealed reply ──▶ done
//!            ▲                                               │
//!            └─ no sealed reply, and a node answers a probe ─┘
//! ```

use super::schedule::{longest_pause, pause};
use super::store::TrustStore;
use crate::machine::{BootCheck, Settings};
use crate::platform::entropy::Entropy;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::callout_login::CalloutLogin;
use crate::shell::config::NatsConfig;
use crate::shell::nats::{Connector, HomeSearch, Route};
use events::ids::DeviceId;
use futures::future::BoxFuture;
use rand_core::Rng as _;

/// New endpoints have this many reply timeouts to deliver a sealed reply.
const TRIAL_TIMEOUTS: u64 = 3;

pub type Destination = Box<(NatsConfig, Route)>;

pub struct Migration {
    /// The endpoints that the bus uses.
    pub active: NatsConfig,
    clock: TrustedClock,
    login: CalloutLogin,
    device: Option<DeviceId>,
    probe: Option<BoxFuture<'static, Option<Destination>>>,
    /// The time of the last switch or probe, in monotonic milliseconds.
    since: u64,
    /// Probes since the last switch.
    probes: u32,
    switches: u32,
    /// Since when the active endpoints have led to no node.
    unusable_since: Option<u64>,
    /// The firmware's servers, once that has lasted for a while.
    last_resort: Option<NatsConfig>,
    random: u64,
}

impl Migration {
    pub fn new(active: NatsConfig, clock: TrustedClock, check: &BootCheck) -> Self {
        let (login, device) = (CalloutLogin::of(check), check.device());
        Migration {
            active,
            clock,
            login,
            device,
            probe: None,
            since: 0,
            probes: 0,
            switches: 0,
            unusable_since: None,
            last_resort: None,
            random: Entropy.next_u64(),
        }
    }

    /// Cancels the probe, and ends the backoff.
    pub fn restart(&mut self, now: u64) {
        (self.probe, self.since, self.probes, self.switches) = (None, now, 0, 0);
    }

    pub fn hurry(&mut self) {
        (self.probes, self.switches) = (0, 0);
    }

    /// A software update may name a newer address than the bundle does. Returns when that will become a candidate.
    pub fn observe(&mut self, store: &TrustStore, is_usable: bool, patience: u64, now: u64) -> Option<u64> {
        self.unusable_since = self.unusable_since.or(Some(now)).filter(|_| !is_usable);
        let from = self.unusable_since.map(|since| since + patience);
        self.last_resort = from.filter(|from| now >= *from).and_then(|_| store.last_resort());
        from.filter(|from| now < *from)
    }

    /// The endpoints that could replace the active ones, in order of preference.
    fn candidates<'a>(&'a self, store: &'a TrustStore) -> impl Iterator<Item = &'a NatsConfig> {
        [store.endpoints()]
            .into_iter()
            .chain(store.fallback())
            .chain(&self.last_resort)
            .filter(|nats| **nats != self.active)
    }

    /// The time of the next probe. `is_usable` says whether the active endpoints seem to lead to a node.
    pub fn due(&self, store: &TrustStore, settings: &Settings, is_usable: bool, spread: u64) -> Option<u64> {
        let servers: u64 = self.candidates(store).map(|nats| nats.url.as_slice().len() as u64).sum();
        let is_trial = self.active == *store.endpoints();
        let longest =
            if is_usable && !is_trial { longest_pause(settings) } else { settings.backoff_max * servers };
        let trial = TRIAL_TIMEOUTS * settings.reply_timeout;
        let backoff = |doublings| pause(trial, doublings, longest.max(trial), self.random);
        let turn = self.random % spread.max(1);
        let wait = match self.probes + self.switches {
            _ if is_trial && is_usable => backoff(self.probes) + turn,
            // The terminal may still be waiting for its turn to log in.
            _ if is_trial => backoff(self.probes) + spread + turn,
            0 => turn,
            attempts => backoff(attempts - 1) + turn,
        };
        (servers > 0 && self.probe.is_none()).then_some(self.since + wait)
    }

    pub fn servers_of(&self, nats: &NatsConfig, store: &TrustStore, spread: u32) -> Option<HomeSearch> {
        let config = store.config().with_nats(nats);
        let connector = Connector::new(&config, &self.clock, &self.login);
        let connector =
            connector.inspect_err(|error| tracing::warn!(%error, "cannot try other NATS servers")).ok()?;
        Some(HomeSearch::new(&config, connector, self.device, spread))
    }

    pub fn start_probe(&mut self, store: &TrustStore, spread: u32) {
        let prepare = |nats: &NatsConfig| Some((nats.clone(), self.servers_of(nats, store, spread)?));
        let candidates: Vec<_> = self.candidates(store).filter_map(prepare).collect();
        self.probe = Some(Box::pin(async move {
            for (nats, servers) in candidates {
                match servers.probe().await {
                    Some(route) => return Some(Box::new((nats, route))),
                    None => {
                        tracing::warn!(servers = %nats.url, "no node answers there; run `muster-agent doctor` for the cause")
                    }
                }
            }
            None
        }));
    }

    /// Waits for the result of the probe. Cancel safe.
    pub async fn probed(&mut self) -> Option<Destination> {
        let Some(probe) = &mut self.probe else { return std::future::pending().await };
        let found = probe.await;
        self.probe = None;
        found
    }

    pub fn record_failure(&mut self, now: u64) {
        (self.since, self.probes) = (now, self.probes + 1);
    }

    pub fn record_switch(&mut self, active: NatsConfig, now: u64) {
        (self.active, self.since, self.probes, self.switches) = (active, now, 0, self.switches + 1);
    }
}

//! Keeps a running agent on the newest bundle: requests it, stores it, and passes it to the machine and the bus.

use super::download::download;
use super::migration::{Destination, Migration};
use super::schedule::{DAY_MILLIS, Schedule};
use super::store::TrustStore;
use super::writer::{Job, Source, Stored, Writer};
use crate::machine::{AgentEvent, BootCheck, Machine, RequestId, Settings, TransmitKind};
use crate::platform::boot_clock::sleep_until_some;
use crate::platform::entropy::Entropy;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::bus::Bus;
use crate::shell::config::NatsConfig;
use crate::shell::nats::Route;
use crate::update::HttpError;
use events::vocabulary::rejection::RejectionReason;
use futures::future::{BoxFuture, OptionFuture};
use protocol::envelope::{Pins, Ticket};
use protocol::trust_bundle::{SignedBundle, encode_request, parse_response};
use rand_core::Rng as _;

/// Above the machine's request IDs, and below those of update requests.
pub const BUNDLE_REQUEST: RequestId = 1 << 62;

type Downloaded = Result<Option<Vec<u8>>, HttpError>;

pub enum Progress {
    Timeout,
    Downloaded(Downloaded),
    Probed(Option<Destination>),
    Stored(Box<Stored>),
}

pub struct BundleFollower {
    store: TrustStore,
    writer: Writer,
    settings: Settings,
    clock: TrustedClock,
    nats: Schedule,
    url: Schedule,
    /// Only one bundle is verified for each request, because signatures are slow to check.
    awaits_reply: bool,
    download: Option<BoxFuture<'static, Downloaded>>,
    migration: Migration,
    /// The version that the last verdict named, if it is higher than the stored one.
    missing_version: Option<u16>,
    /// Since when the terminal has had no working session.
    failing_since: Option<u64>,
    /// An activation code is waiting for both sources.
    holds_code: bool,
    due: Option<u64>,
    pub spread_millis: u32,
    pub events: Vec<AgentEvent>,
}

impl BundleFollower {
    pub fn new(store: TrustStore, clock: TrustedClock, check: &BootCheck) -> Self {
        let settings = store.config().settings();
        BundleFollower {
            nats: Schedule::new(settings.reply_timeout, &settings),
            url: Schedule::new(3 * settings.reply_timeout, &settings),
            migration: Migration::new(store.endpoints().clone(), clock.clone(), check),
            store,
            writer: Writer::default(),
            settings,
            clock,
            awaits_reply: false,
            download: None,
            missing_version: None,
            failing_since: None,
            holds_code: false,
            due: None,
            spread_millis: 0,
            events: Vec::new(),
        }
    }

    fn now(&self) -> u64 {
        self.clock.now().monotonic_millis
    }

    /// Cancel safe.
    pub async fn next(&mut self) -> Progress {
        tokio::select! {
            Some(result) = OptionFuture::from(self.download.as_mut()) => {
                self.download = None;
                Progress::Downloaded(result)
            }
            Some(stored) = self.writer.next(&self.store) => Progress::Stored(stored),
            found = self.migration.probed() => Progress::Probed(found),
            () = sleep_until_some(self.due.map(|due| self.clock.instant_at(due))) => Progress::Timeout,
        }
    }

    pub fn handle_progress(&mut self, progress: Progress, machine: &mut Machine, bus: &mut Bus) {
        match progress {
            Progress::Timeout => {}
            Progress::Downloaded(Ok(file)) => self
                .writer
                .push(Job::Accept(Source::Url, file.as_deref().map(SignedBundle::from_file).map(Box::new))),
            Progress::Downloaded(Err(error)) => {
                self.url.is_unchecked = false;
                tracing::warn!(%error, "cannot download the trust bundle");
            }
            Progress::Stored(stored) => self.handle_stored(*stored, machine, bus),
            Progress::Probed(Some(found)) => self.switch(*found, machine, bus),
            Progress::Probed(None) => self.migration.record_failure(self.now()),
        }
    }

    /// Handles a reply to [`BUNDLE_REQUEST`]. A ticket means that there is no newer bundle.
    pub fn handle_reply(&mut self, reply: &[u8]) {
        let bundle = parse_response(reply);
        if self.awaits_reply && (bundle.is_some() || Ticket::parse_answer(reply).is_ok()) {
            self.awaits_reply = bundle.is_none();
            self.writer.push(Job::Accept(Source::Nats, bundle.map(SignedBundle::parse).map(Box::new)));
        }
    }

    fn handle_stored(&mut self, Stored { store, accepted }: Stored, machine: &mut Machine, bus: &mut Bus) {
        let has_confirmed = self.store.fallback().is_some() && store.fallback().is_none();
        let has_saved = !self.store.is_saved && store.is_saved && store.version() > 0;
        self.store = store;
        let Some((source, result)) = accepted else {
            if has_confirmed {
                self.migration.restart(self.now());
            }
            if has_confirmed || has_saved {
                machine.handle_trust(self.store.keys(), self.clock.now(), &mut Entropy);
            }
            return;
        };
        let schedule = match source {
            Source::Nats => &mut self.nats,
            Source::Url => &mut self.url,
        };
        (schedule.is_unchecked, schedule.was_refused) = (false, result.is_err());
        match result {
            Ok(true) => self.apply(machine, bus),
            Ok(false) => {}
            Err(why) => {
                tracing::warn!(why, "refused a trust bundle");
                self.events.push(AgentEvent::BundleRefused { why });
            }
        }
    }

    fn apply(&mut self, machine: &mut Machine, bus: &mut Bus) {
        self.events.push(AgentEvent::BundleAccepted { version: self.store.version() });
        machine.handle_trust(self.store.keys(), self.clock.now(), &mut Entropy);
        self.migration.restart(self.now());
        self.spread_millis = machine.spread_millis(self.clock.now());
        let nats = self.store.endpoints();
        // Without a connection, there is nothing to lose.
        if !bus.is_connected()
            && *nats != self.migration.active
            && let Some(home) = self.migration.servers_of(nats, &self.store, self.spread_millis)
        {
            self.switch((nats.clone(), Route { home, connected: None }), machine, bus);
        }
    }

    fn switch(&mut self, (nats, route): (NatsConfig, Route), machine: &mut Machine, bus: &mut Bus) {
        let is_fallback = nats != *self.store.endpoints();
        tracing::info!(servers = %nats.url, is_fallback, "switching to other NATS servers or CAs");
        bus.switch_to(route);
        self.migration.record_switch(nats, self.now());
        self.nats.check_within(0);
        machine.handle_new_endpoints(self.clock.now(), &mut Entropy);
    }

    /// Without a working session, the pinned keys may have been stolen long ago, so the code waits for the bundle.
    pub fn handle_code_entered(&mut self, machine: &mut Machine) {
        let is_behind = self.nats.is_unchecked || self.missing_version.is_some();
        if machine.may_redeem() && (is_behind || !machine.has_working_session()) {
            self.nats.check_now();
            self.url.check_now();
            self.migration.hurry();
            self.holds_code = true;
            machine.await_bundle();
        }
    }

    /// The key set may have been retired during the standby.
    pub fn handle_standby(&mut self) {
        self.nats.check_within(0);
        self.migration.restart(self.now());
    }

    /// Reacts to the machine's `events`, and starts what is due. The machine may have more output afterward.
    pub fn advance(&mut self, events: &[AgentEvent], machine: &mut Machine, bus: &Bus) {
        let is_trial = self.store.fallback().is_some() && self.migration.active == *self.store.endpoints();
        if is_trial && events.iter().any(is_sealed_reply) {
            tracing::info!(servers = %self.migration.active.url, "the new NATS servers and CAs work");
            self.writer.push(Job::ConfirmEndpoints { version: self.store.version() });
        }
        if events.iter().any(suggests_old_keys) {
            self.nats.check_within(self.settings.backoff_max / 5);
        }
        if self.writer.is_busy() {
            self.due = None;
            return;
        }
        let awaits_url = self.url.is_unchecked && self.store.config().trust.url.is_some();
        if self.holds_code && !self.nats.is_unchecked && !awaits_url {
            self.holds_code = false;
            machine.handle_bundle_checked(self.clock.now(), &mut Entropy);
        }
        let needed_from = self.bundle_needed_from(machine, bus);
        // A terminal that gets no sealed replies can never confirm new endpoints, so it stays while they seem to work.
        let stays = is_trial && bus.is_usable() && !machine.expects_sealed_replies();
        let probe =
            if stays { Some(self.now() + self.settings.backoff_max) } else { self.probe_when_due(bus) };
        let timers =
            [self.ask_when_due(needed_from, machine, bus), self.download_when_due(needed_from), probe];
        self.due = timers.into_iter().flatten().min();
    }

    fn bundle_needed_from(&mut self, machine: &Machine, bus: &Bus) -> Option<u64> {
        let missing = machine.published_bundle().filter(|version| *version > self.store.version());
        if std::mem::replace(&mut self.missing_version, missing) < missing {
            self.nats.check_now();
        }
        if machine.has_working_session() && bus.is_connected() {
            if missing.is_none() {
                self.nats.relax();
            }
            self.url.relax();
            self.failing_since = None;
        } else {
            self.failing_since = self.failing_since.or(Some(self.now()));
        }
        // A routine resume takes less time than this.
        self.failing_since.map(|since| since + 2 * self.settings.reply_timeout)
    }

    /// Like the next two methods, returns when it must be called again.
    fn ask_when_due(&mut self, needed_from: Option<u64>, machine: &Machine, bus: &Bus) -> Option<u64> {
        let device = machine.boot_check().device()?;
        let needed_from = self.missing_version.map(|_| 0).or(needed_from);
        if self.nats.due(needed_from)? <= self.now() {
            let key_set = u16::try_from(self.store.keys().cluster.cluster_key.id).unwrap_or(0);
            bus.send_hello(
                BUNDLE_REQUEST,
                encode_request(device, Pins { key_set, bundle_version: self.store.version() }),
            );
            self.nats.record_attempt(self.now(), Entropy.next_u64());
            self.awaits_reply = true;
        }
        self.nats.due(needed_from)
    }

    fn download_when_due(&mut self, needed_from: Option<u64>) -> Option<u64> {
        let config = self.store.config();
        let url = config.trust.url.as_ref().filter(|_| self.download.is_none())?;
        let due = self.url.due(needed_from.or(Some(self.url.last_attempt + DAY_MILLIS)))?;
        if due > self.now() {
            return Some(due);
        }
        self.download = Some(Box::pin(download(url.clone(), config.proxy_setting())));
        self.url.record_attempt(self.now(), Entropy.next_u64());
        None
    }

    fn probe_when_due(&mut self, bus: &Bus) -> Option<u64> {
        let patience = self.settings.backoff_max / 5 + u64::from(self.spread_millis);
        let widens_at = self.migration.observe(&self.store, bus.is_usable(), patience, self.now());
        let due = self.migration.due(&self.store, &self.settings, bus.is_usable(), self.spread_millis.into());
        if due.is_none_or(|due| due > self.now()) {
            return due.into_iter().chain(widens_at).min();
        }
        self.migration.start_probe(&self.store, self.spread_millis);
        None
    }
}

fn is_sealed_reply(event: &AgentEvent) -> bool {
    use AgentEvent::{Acknowledged, ActivationRefused, Granted, RekeyRefused};
    matches!(event, Granted { .. } | Acknowledged { .. } | ActivationRefused { .. } | RekeyRefused { .. })
}

/// Whether this is how the cluster treats a terminal whose key set is revoked or retired.
fn suggests_old_keys(event: &AgentEvent) -> bool {
    matches!(
        event,
        AgentEvent::Hinted { reason: RejectionReason::NotAuthentic, .. }
            | AgentEvent::Hinted { kind: TransmitKind::Activation, reason: RejectionReason::Unavailable }
            | AgentEvent::LicenseTokenRefused { .. }
    )
}

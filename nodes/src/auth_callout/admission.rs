//! Handles one auth callout request: decrypts it, authenticates the client, and returns an encrypted grant.

use super::Login;
use super::accepted_keys::AcceptedKeys;
use super::callout::{CalloutError, Grant, NONCE_BYTES, Request};
use super::counters::CalloutCounters;
use super::judge::judge;
use super::leaks::LoginCounts;
use super::networks::{NetworkKey, Networks, RecentLogins};
use super::rotation::PasswordLogins;
use crate::network_databases::NetworkDatabases;
use crate::shared_projector::SharedProjector;
use async_nats::{Message, Subject};
use bytes::Bytes;
use events::ids::DeviceId;
use events::ids::RegionName;
use nodes_api::health_issues::{GATE_FAILS, NATS_CLOCK_OFF};
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use platform::span_limiter::SpanLimiter;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The header with the server's public key, to which the response is encrypted.
const SERVER_KEY: &str = "Nats-Server-Xkey";
/// A larger difference between a server's clock and a node's is reported.
const CLOCK_SLACK_SECONDS: u64 = 10;
const SKEW_SHOWN_FOR: Duration = Duration::from_hours(1);

/// Grants last a day, so that they outlive a loss of quorum. A jitter of 25% either way keeps them from expiring all at
/// once.
const GRANT_SECONDS: u64 = 86_400;
/// For a password of an inactive ticket key. This bounds how long the connection outlives the key if the node that
/// admitted it has restarted, and so cannot close it.
const OLD_PASSWORD_GRANT_SECONDS: u64 = 3_600;

/// The health issue clears after this time, because nothing signals that a server's configuration was fixed.
const FAILS_FOR: Duration = Duration::from_secs(10);

/// Admits clients. A call takes a fraction of a millisecond and never blocks, so any thread may make it.
pub struct Admission {
    pub keyring: SharedKeyring,
    pub keys: Mutex<Arc<AcceptedKeys>>,
    pub projector: SharedProjector,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// The configured regions; the log may know more.
    pub regions: BTreeSet<RegionName>,
    pub counters: Arc<CalloutCounters>,
    pub network_key: Arc<NetworkKey>,
    pub network_databases: Arc<NetworkDatabases>,
    pub networks: Networks,
    pub recent_logins: Arc<RecentLogins>,
    pub spans: SpanLimiter,
    pub login_counts: Arc<Mutex<LoginCounts>>,
    pub password_logins: Arc<Mutex<PasswordLogins>>,
    /// The server that [`NATS_CLOCK_OFF`] names.
    pub skewed_server: Mutex<Option<String>>,
}

impl Admission {
    /// Returns the reply subject and the response, or `None` if the request cannot be answered. An empty response
    /// rejects the client immediately.
    pub fn answer(&self, request: &Message) -> Option<(Subject, Bytes)> {
        let reply = request.reply.clone()?;
        match self.judge(request) {
            Ok(answer) => Some((reply, answer.unwrap_or_default())),
            Err(error) => {
                self.projector
                    .measures()
                    .health_issues
                    .raise_for(GATE_FAILS.because(error.to_string()), FAILS_FOR);
                None
            }
        }
    }

    /// Returns a grant, or `None` to reject the client.
    fn judge(&self, message: &Message) -> Result<Option<Bytes>, CalloutError> {
        let server_key = message.headers.as_ref().and_then(|headers| headers.get(SERVER_KEY));
        let keys = self.keys();
        let (server, request) =
            keys.open(server_key.ok_or(CalloutError::Unsealed)?.as_str(), &message.payload)?;
        // The server checks the grant against its own clock.
        let now = self.server_time(&request);
        match judge(&keys, &request, &self.regions(), &self.projector) {
            Ok(visitor) => {
                self.counters.admitted.inc();
                self.login_counts.lock().note(&visitor.name);
                if let (Some(device), Some(address)) = (visitor.device, request.address()) {
                    let login = Login {
                        device,
                        network: self.network_key.digest(address),
                        facts: self.network_databases.facts(address),
                    };
                    // The terminal's request can overtake the announcement, which travels through NATS.
                    self.networks.note(&[login]);
                    self.recent_logins.note(login);
                }
                let mut seconds = GRANT_SECONDS;
                if let (Some(key), [active, _, ..]) = (visitor.password_key, &keys.keyring.ticket_keys[..]) {
                    self.password_logins.lock().note(
                        &visitor.name,
                        key,
                        request.connection(),
                        self.clock.now(),
                    );
                    if key != active.id {
                        seconds = OLD_PASSWORD_GRANT_SECONDS;
                    }
                }
                let until = now + seconds * 3 / 4 + self.entropy.number() % (seconds / 2);
                let grant = Grant { name: &visitor.name, may: &visitor.may, now, until };
                let mut random = [0; NONCE_BYTES];
                self.entropy.fill(&mut random);
                Ok(Some(server.grant(&request, &grant, random).into()))
            }
            Err(outside) => {
                self.counters.refuse(outside);
                if crate::telemetry::is_exporting()
                    && let Ok(device) = request.login().user.parse::<DeviceId>()
                    && self.spans.allows(device, self.clock.now())
                {
                    tracing::info_span!("login", %device, outcome = "refused", reason = outside.as_str(), otel.status_code = "error").in_scope(|| ());
                }
                Ok(None)
            }
        }
    }

    /// In Unix seconds. Also reports a clock that differs.
    fn server_time(&self, request: &Request) -> u64 {
        let own = self.clock.now().as_millis() / 1_000;
        let (time, server) = (request.iat.unwrap_or(own), request.server_name());
        let (issues, mut skewed) = (&self.projector.measures().health_issues, self.skewed_server.lock());
        if time.abs_diff(own) > CLOCK_SLACK_SECONDS {
            let (by, way) =
                (events::span::in_words(time.abs_diff(own)), if time < own { "behind" } else { "ahead of" });
            let what = format!(
                "at its last login, the clock of the NATS server {server} was {by} {way} this node's"
            );
            issues.raise_for(NATS_CLOCK_OFF.because(what), SKEW_SHOWN_FOR);
            *skewed = Some(server.to_owned());
        } else if skewed.take_if(|skewed| skewed == server).is_some() {
            issues.set(&NATS_CLOCK_OFF, None);
        }
        time
    }

    fn keys(&self) -> Arc<AcceptedKeys> {
        let (mut keys, keyring) = (self.keys.lock(), self.keyring.current());
        if !Arc::ptr_eq(&keys.keyring, &keyring) {
            *keys = Arc::new(AcceptedKeys::of(keyring));
        }
        keys.clone()
    }

    /// All regions of the cluster.
    fn regions(&self) -> Vec<RegionName> {
        let mut regions = self.regions.clone();
        self.projector.read(|fold| {
            regions.extend(fold.members().filter_map(|(_, place)| Some(place?.region.clone())));
        });
        regions.into_iter().collect()
    }
}

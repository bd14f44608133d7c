//! Connects to one server, for the agent and `doctor`. Each attempt reads the password, the CA and the proxy again.

use super::connection::Connection;
use super::error::ConnectError;
use super::stream::Transport;
use crate::platform::authorities::{Dates, Roots};
use crate::platform::boot_clock::Instant;
use crate::platform::entropy::Entropy;
use crate::platform::timekeeper::Timekeeper;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::bus::BusError;
use crate::shell::callout_login::CalloutLogin;
use crate::shell::config::{Config, NatsConfig};
use async_nats::{Auth, ServerAddr};
use events::text::is_blank;
use events::time::Timestamp;
use fileio::text_file::{read_bytes, read_text};
use protocol::envelope::time_request;
use rand_core::Rng as _;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use zeroize::Zeroizing;

/// Requests reveal a dead connection, so the client's own pings are rarely needed.
const KEEPALIVE: Duration = Duration::from_hours(1);
/// Shorter than the idle timeout of any common NAT or load balancer.
pub(super) const KEEPALIVE_SHORT: Duration = Duration::from_secs(20);

/// Limits the extra logins of a fleet whose server has an expired certificate.
const FETCH_TIME_EVERY: Duration = Duration::from_mins(2);

/// Nodes do not connect to an expired server. But a broken auth callout must not lock out static users for good.
const PASSWORD_WAITS_FOR_NODE: Duration = Duration::from_hours(1);

pub struct Connector {
    nats: NatsConfig,
    login: CalloutLogin,
    transport: Transport,
    /// For a login with the device key.
    subject_prefix: String,
    configured_prefix: String,
    created: Instant,
    /// A login with the device key has worked, so the cluster has an auth callout.
    has_callout: AtomicBool,
}

/// What earlier attempts have shown about the path to a server.
#[derive(Clone, Copy, Default)]
pub struct PathHints {
    /// Which of the name's addresses to try first.
    pub first_address: usize,
    /// Something on the path closes idle connections between two heartbeats.
    pub needs_keepalive: bool,
}

impl Connector {
    /// Fails if the password cannot be read now, or if the CA file is too large.
    pub fn new(config: &Config, clock: &TrustedClock, login: &CalloutLogin) -> Result<Self, BusError> {
        let nats = config.nats.clone();
        password(&nats)?;
        if let Some(file) = &nats.ca_file
            && let Err(source) = read_bytes(file)
            && source.kind() == io::ErrorKind::FileTooLarge
        {
            return Err(BusError::Authorities { file: file.clone(), source });
        }
        let transport = Transport {
            proxy: config.proxy_setting(),
            roots: nats.roots(),
            clock: clock.clone(),
            dates: Dates::Checked,
        };
        let source = config.source.clone().filter(|_| nats.user.is_none());
        let subject_prefix = Config { source, ..config.clone() }.subject_prefix();
        Ok(Connector {
            nats,
            login: login.clone(),
            transport,
            subject_prefix,
            configured_prefix: config.subject_prefix(),
            created: Instant::now(),
            has_callout: AtomicBool::new(false),
        })
    }

    /// A clock that is behind accepts an expired certificate, so the first connection of a boot starts with a time request.
    /// It goes on without a response, because older nodes and servers without the auth callout send none.
    pub async fn connect(&self, server: &ServerAddr, hints: PathHints) -> Result<Connection, ConnectError> {
        let uses_tls = self.transport.roots != Roots::System || matches!(server.scheme(), "tls" | "wss");
        if !uses_tls || !self.transport.clock.timekeeper().needs_node_time() {
            return self.log_in(server, hints).await;
        }
        if !self.uses_own_key() && self.login.pre_shared_key.is_some() {
            match self.log_in_with_key(&self.transport, server, hints).await {
                Ok(connection) => drop(self.unless_expired(connection, &self.subject_prefix).await),
                Err(ConnectError::Refused | ConnectError::Server(_)) => {}
                Err(ConnectError::NoNode) if self.created.elapsed() > PASSWORD_WAITS_FOR_NODE => {}
                Err(error) => return Err(error),
            }
        }
        match self.unless_expired(self.log_in(server, hints).await?, &self.configured_prefix).await {
            Some(connection) => Ok(connection),
            None => self.log_in(server, hints).await,
        }
    }

    /// Closes the connection if the cluster's time is past a certificate's end, or was only presumed.
    /// The next one is validated by that time.
    async fn unless_expired(&self, connection: Connection, prefix: &str) -> Option<Connection> {
        let clock = &self.transport.clock;
        let was_presumed = clock.timekeeper().is_node_time_presumed();
        let time = self.request_time(&connection, prefix).await;
        if !time.is_some_and(|time| was_presumed || clock.timekeeper().has_accepted_expired(time)) {
            return Some(connection);
        }
        tracing::info!("validating the server's certificate again, by the clock of a node");
        clock.update(|timekeeper, _| timekeeper.enforce_node_time(true));
        None
    }

    async fn log_in(&self, server: &ServerAddr, hints: PathHints) -> Result<Connection, ConnectError> {
        let password = password(&self.nats).map_err(io::Error::other)?;
        let (user, login) = (self.nats.user.clone(), self.login.clone());
        let auth = move |nonce: &[u8]| match user {
            None => login.auth(nonce),
            user => {
                let mut auth = Auth::new();
                (auth.username, auth.password) = (user, password.as_deref().cloned());
                auth
            }
        };
        let keepalive = if hints.needs_keepalive { KEEPALIVE_SHORT } else { KEEPALIVE };
        Connection::open(&self.transport, server, hints.first_address, auth, keepalive).await
    }

    /// Like [`Connector::connect`]. If only the certificate's dates fail, it fetches the time, and validates again.
    pub async fn connect_with_any_clock(
        &self,
        server: &ServerAddr,
        hints: PathHints,
    ) -> Result<Connection, ConnectError> {
        let clock = &self.transport.clock;
        let may_fetch = || {
            let age = clock.timekeeper().enforced_age_millis(clock.now());
            age.is_none_or(|millis| Duration::from_millis(millis) >= FETCH_TIME_EVERY)
        };
        let dates = match Box::pin(self.connect(server, hints)).await {
            Err(ConnectError::CertificateDates(dates)) if may_fetch() => dates,
            result => return result,
        };
        match Box::pin(self.fetch_time(server, hints)).await {
            Ok(()) => Box::pin(self.connect(server, hints)).await,
            Err(error @ (ConnectError::NoNode | ConnectError::Limit(_))) => Err(error),
            Err(error) => {
                // Without the auth callout, nothing else would replace the time from a node whose clock was wrong.
                if matches!(error, ConnectError::Refused)
                    && !self.uses_own_key()
                    && !self.has_callout.load(Ordering::Relaxed)
                {
                    clock.update(|timekeeper, _| timekeeper.discard_enforced());
                }
                Err(ConnectError::CertificateDates(format!("{dates}; cannot fetch the time: {error}")))
            }
        }
    }

    /// The provisional connection carries no password, and ends with this call.
    async fn fetch_time(&self, server: &ServerAddr, hints: PathHints) -> Result<(), ConnectError> {
        self.login.pre_shared_key.as_ref().ok_or(ConnectError::NoTime)?;
        let transport = Transport { dates: Dates::Ignored, ..self.transport.clone() };
        let connection = self.log_in_with_key(&transport, server, hints).await?;
        self.request_time(&connection, &self.subject_prefix).await.ok_or(ConnectError::NoTime)?;
        transport.clock.update(|timekeeper, _| timekeeper.enforce_node_time(true));
        tracing::info!("fetched the cluster's time to validate the server's certificate");
        Ok(())
    }

    async fn log_in_with_key(
        &self,
        transport: &Transport,
        server: &ServerAddr,
        hints: PathHints,
    ) -> Result<Connection, ConnectError> {
        let login = self.login.clone();
        let auth = move |nonce: &[u8]| login.auth(nonce);
        let connection = Connection::open(transport, server, hints.first_address, auth, KEEPALIVE).await?;
        self.has_callout.store(true, Ordering::Relaxed);
        Ok(connection)
    }

    async fn request_time(&self, connection: &Connection, prefix: &str) -> Option<Timestamp> {
        let (device, key) = self.login.pre_shared_key.as_ref()?;
        let (request, sent) = (time_request::encode(*device, Entropy.next_u64()), Instant::now());
        let Some(response) = connection.hello(prefix, *device, request.clone()).await else {
            // The first node to return may bring a log time that has jumped. Terminals that log in with their key can fetch
            // the time then, whatever the certificate's dates.
            if !self.uses_own_key() {
                self.transport.clock.update(Timekeeper::presume_node_time);
            }
            return None;
        };
        // A delayed response must not make an expired certificate valid.
        let time =
            time_request::verify(key, &request, &response)?.plus_millis(sent.elapsed().as_millis() as u64);
        self.transport.clock.update(|timekeeper, now| timekeeper.set_node_time(time, now));
        Some(time)
    }

    /// Whether the terminal logs in with its factory-provisioned key.
    pub(super) fn uses_own_key(&self) -> bool {
        self.nats.user.is_none()
    }
}

fn password(nats: &NatsConfig) -> Result<Option<Zeroizing<String>>, BusError> {
    let Some(file) = &nats.password_file else { return Ok(nats.password.clone()) };
    let unread = |source| BusError::Password { file: file.clone(), source };
    let text = read_text(file).map_err(unread)?;
    match text.trim_end_matches(is_blank) {
        "" => Err(unread(io::Error::other("it is empty"))),
        password => Ok(Some(Zeroizing::new(password.to_owned()))),
    }
}

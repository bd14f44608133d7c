//! The NATS implementation of the bus. It uses the official client, which reconnects and resubscribes automatically. It
//! connects through a relay that sanitizes terminals' messages ([`super::relay`]).
//!
//! Invariant: the node neither publishes nor joins a queue group on a server whose version has known authorization
//! bypasses. It checks the version on every connection.

use super::login::Login;
use super::relay::Relay;
use super::sanitize::Writers;
use super::trust::Trust;
use super::unsubscribe::{LEFT, NOW};
use super::{
    Bus, BusError, BusHealth, BusProbe, HISTORY_SUBJECT, Message, Outgoing, ServerLink, Subscription,
    UsedServer,
};
use crate::config::NatsConfig;
use crate::rare_log::RareLog;
use crate::supervisor::Supervisor;
use async_nats::connection::State;
use async_nats::{
    Client, ClientError, ConnectErrorKind, ConnectOptions, Event, ServerAddr, ServerError, ServerInfo,
    Subscriber,
};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

/// The oldest server version that is used. Older ones have authorization bypasses.
const SERVER_VERSION_MIN: (u64, u64, u64) = (2, 12, 7);
const SERVER_VERSION_MIN_TEXT: &str = "2.12.7";

/// The maximum number of buffered messages per subscription, each at most slightly over 2 KiB. The client drops further
/// ones.
const SUBSCRIPTION_MESSAGES_MAX: usize = 16_384;
/// The maximum number of commands queued for the connection. Beyond that, a publisher waits.
const COMMANDS_MAX: usize = 16_384;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// After two pings without an answer the connection counts as broken. Otherwise a link that was cut silently would
/// lose this node's share of the messages for minutes, while the node reports that it is ready.
const PING_INTERVAL: Duration = Duration::from_secs(3);
/// Messages that were delivered before this node left the queue group arrive within this time, unless the connection
/// broke.
const LEAVES_WITHIN: Duration = Duration::from_secs(5);
/// During a login storm, a server accepts connections only at the start of each second, even from nodes. With this
/// delay, the attempts soon cover every part of a second.
const RECONNECT_DELAY_MILLIS_MAX: u64 = 382;
/// After a server refused a subscription, it is tried again after this time.
const FORBIDDEN_AGAIN: Duration = Duration::from_secs(5);

/// How this node finds its NATS servers and authenticates to them.
#[derive(Clone, Debug)]
pub struct NatsOptions {
    pub config: NatsConfig,
    /// The connection's name in the server's listings.
    pub name: String,
}

/// A connection to NATS. Dropping it stops the task that monitors the connection.
pub struct NatsBus {
    client: Client,
    health: watch::Receiver<BusHealth>,
    watcher: AbortHandle,
    relay: Relay,
    server_links: Arc<[ServerLink]>,
    /// Whether the server has dropped a reply since the last probe.
    dropped_answer: Arc<AtomicBool>,
}

impl NatsBus {
    /// Connects to NATS. If a server is unreachable, rejects the login or is too old, the bus retries in the background
    /// indefinitely, and reports `Disconnected` or `Refused` meanwhile. A node can vote and serve operators without
    /// NATS. An error means that the options are invalid.
    pub fn connect<'a>(
        supervisor: &'a Supervisor,
        options: &'a NatsOptions,
    ) -> BoxFuture<'a, Result<NatsBus, BusError>> {
        NatsBus::connect_to(supervisor, options, Writers::Terminals).boxed()
    }

    /// Opens a connection for messages that the servers themselves send, as opposed to terminals.
    pub(crate) async fn connect_to_servers(
        supervisor: &Supervisor,
        options: &NatsOptions,
    ) -> Result<NatsBus, BusError> {
        NatsBus::connect_to(supervisor, options, Writers::Servers).await
    }

    /// The client, for requests to the servers.
    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    async fn connect_to(
        supervisor: &Supervisor,
        options: &NatsOptions,
        writers: Writers,
    ) -> Result<NatsBus, BusError> {
        let (events, received) = mpsc::channel(64);
        let parsed = |urls: &[String]| {
            let servers = urls.iter().map(|url| url.parse::<ServerAddr>()).collect::<Result<Vec<_>, _>>();
            servers.map_err(|error| unusable(options, &error))
        };
        let (servers, far) = (parsed(&options.config.urls)?, parsed(&options.config.far_urls)?);
        let login = servers.iter().find(|server| server.has_user_pass()).cloned();
        let trust = Trust::of(&options.config).map_err(|error| unusable(options, &error))?;
        let mut server_links = Vec::new();
        if writers == Writers::Terminals && servers.len() + far.len() > 1 {
            for server in servers.iter().chain(&far) {
                let link = ServerLink::open(supervisor, options, server.clone(), login.clone()).await;
                server_links.push(link.map_err(|error| unusable(options, &error))?);
            }
        }
        let relay = Relay::listen_between(supervisor, servers, far, trust, writers)
            .await
            .map_err(|error| unusable(options, &error))?;
        let login = Arc::new(Login::new(options.config.login.clone(), login, relay.used()));
        let client_options = |retry| client_options(options, login.clone(), events.clone(), retry);
        let connect = |retry: bool| client_options(retry).connect(relay.url());
        let (client, first) = match connect(false).await {
            Ok(client) => {
                let health = judge(&client.server_info());
                (client, health)
            }
            Err(error) => {
                let health = without_connection(&error.kind().to_string());
                (connect(true).await.map_err(|error| unusable(options, &error))?, health)
            }
        };
        let (report, health) = watch::channel(first);
        let dropped_answer = Arc::<AtomicBool>::default();
        let watching = watch_connection(client.clone(), received, report, dropped_answer.clone());
        let watcher = supervisor.spawn_finite("NATS connection monitor", watching).abort_handle();
        Ok(NatsBus { client, health, watcher, relay, server_links: server_links.into(), dropped_answer })
    }

    fn check_usable(&self) -> Result<(), BusError> {
        match self.client.try_server_info() {
            Some(info) => check_version(&info),
            None => Ok(()),
        }
    }
}

impl Drop for NatsBus {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

impl Bus for NatsBus {
    fn allow_delay(&self, delay: Duration) {
        self.relay.gather_for(delay);
    }

    fn subscribe<'a>(
        &'a self,
        pattern: &'a str,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn Subscription>, BusError>> {
        async move {
            self.check_usable()?;
            let subscribed = self.client.queue_subscribe(pattern.to_owned(), group.to_owned()).await;
            let subscriber = subscribed.map_err(|_| BusError::Closed)?;
            Ok(Box::new(NatsSubscription { subscriber, leaves: None }) as Box<dyn Subscription>)
        }
        .boxed()
    }

    fn publish<'a>(&'a self, burst: &'a mut Vec<Outgoing>) -> BoxFuture<'a, Result<(), BusError>> {
        async move {
            if self.client.connection_state() != State::Connected {
                burst.clear();
                return Err(BusError::Disconnected);
            }
            for outgoing in burst.drain(..) {
                let published = self.client.publish(outgoing.subject, outgoing.payload).await;
                published.map_err(|_| BusError::Closed)?;
            }
            Ok(())
        }
        .boxed()
    }

    fn health(&self) -> watch::Receiver<BusHealth> {
        self.health.clone()
    }

    fn server(&self) -> Option<watch::Receiver<Option<UsedServer>>> {
        Some(self.relay.used())
    }

    fn probe(&self) -> BoxFuture<'_, BusProbe> {
        async move {
            let servers = self.relay.probe().await;
            BusProbe { servers, dropped_answer: self.dropped_answer.swap(false, Ordering::Relaxed) }
        }
        .boxed()
    }

    fn server_links(&self) -> Arc<[ServerLink]> {
        self.server_links.clone()
    }
}

struct NatsSubscription {
    subscriber: Subscriber,
    /// Set after leaving the group: the deadline for receiving messages that were already delivered.
    leaves: Option<Pin<Box<Sleep>>>,
}

impl Subscription for NatsSubscription {
    fn poll_burst(&mut self, cx: &mut Context<'_>, into: &mut Vec<Message>, max: usize) -> Poll<bool> {
        let mut taken = 0;
        while taken < max {
            match Pin::new(&mut self.subscriber).poll_next(cx) {
                Poll::Ready(Some(message)) if self.leaves.is_some() && message.subject.as_str() == LEFT => {
                    return Poll::Ready(false);
                }
                Poll::Ready(Some(message)) => into.push(from_nats(message)),
                Poll::Ready(None) => return Poll::Ready(false),
                Poll::Pending
                    if self.leaves.as_mut().is_some_and(|leaves| leaves.as_mut().poll(cx).is_ready()) =>
                {
                    return Poll::Ready(false);
                }
                Poll::Pending if taken == 0 => return Poll::Pending,
                Poll::Pending => break,
            }
            taken += 1;
        }
        Poll::Ready(true)
    }

    fn leave(&mut self) -> BoxFuture<'_, Result<(), BusError>> {
        async move {
            self.leaves = Some(Box::pin(sleep(LEAVES_WITHIN)));
            self.subscriber.unsubscribe_after(NOW).await.map_err(|_| BusError::Closed)
        }
        .boxed()
    }
}

fn from_nats(message: async_nats::Message) -> Message {
    let trace = message.headers.as_ref().and_then(|headers| headers.get("traceparent"));
    Message {
        trace: trace.map(|value| value.as_str().into()),
        subject: message.subject,
        reply: message.reply,
        payload: message.payload,
    }
}

pub(super) fn client_options(
    options: &NatsOptions,
    login: Arc<Login>,
    events: mpsc::Sender<Event>,
    retry: bool,
) -> ConnectOptions {
    let slow = Arc::new(RareLog::default());
    let attempting = login.clone();
    let report = move |event| {
        if event == Event::Connected {
            login.accepted();
        }
        let (events, slow) = (events.clone(), slow.clone());
        async move {
            match event {
                // There is one such event for each dropped message. They must not displace the connection state events.
                Event::SlowConsumer(_) => {
                    if let Some(more) = slow.may_speak() {
                        tracing::warn!(
                            more,
                            "NATS is delivering messages faster than this node can process them; dropping messages"
                        );
                    }
                }
                event => {
                    let _ = events.send(event).await;
                }
            }
        }
    };
    let client =
        ConnectOptions::with_auth_callback(move |nonce| std::future::ready(attempting.attempt(&nonce)))
            .name(&options.name)
            .connection_timeout(CONNECT_TIMEOUT)
            .ping_interval(PING_INTERVAL)
            .subscription_capacity(SUBSCRIPTION_MESSAGES_MAX)
            .client_capacity(COMMANDS_MAX)
            .max_reconnects(None)
            .reconnect_delay_callback(reconnect_delay)
            .event_callback(report);
    if retry { client.retry_on_initial_connect() } else { client }
}

/// Reconnects at once, then more slowly. Nodes are few, so they need no jitter.
fn reconnect_delay(attempts: usize) -> Duration {
    let attempts = u64::try_from(attempts).unwrap_or(u64::MAX);
    Duration::from_millis(attempts.saturating_sub(1).saturating_mul(100).min(RECONNECT_DELAY_MILLIS_MAX))
}

/// The health after a failed attempt, from the client's error text: the login was refused, or no server answers.
fn without_connection(why: &str) -> BusHealth {
    let refused = [ConnectErrorKind::AuthorizationViolation, ConnectErrorKind::Authentication];
    if refused.iter().any(|kind| kind.to_string() == why) {
        return BusHealth::Refused(format!("NATS rejected this node's login: {why}"));
    }
    BusHealth::Disconnected
}

fn unusable(options: &NatsOptions, error: &impl std::fmt::Display) -> BusError {
    BusError::Connect { servers: options.config.servers(), why: error.to_string() }
}

/// Reports every change of the connection; checks the server's version each time a connection is made.
async fn watch_connection(
    client: Client,
    mut events: mpsc::Receiver<Event>,
    report: watch::Sender<BusHealth>,
    dropped_answer: Arc<AtomicBool>,
) {
    let mut connects_again: Option<Instant> = None;
    loop {
        let event = tokio::select! {
            event = events.recv() => event,
            () = sleep_until(connects_again.unwrap_or_else(Instant::now)), if connects_again.is_some() => {
                connects_again = None;
                let _ = client.force_reconnect().await;
                continue;
            }
        };
        let Some(event) = event else { return };
        let health = match event {
            Event::Connected => after_connect(&client).await,
            Event::Disconnected | Event::Closed | Event::Draining => BusHealth::Disconnected,
            // The node works without this subject, and reports its absence separately.
            Event::ServerError(ServerError::Other(text))
                if text.to_ascii_lowercase().contains(&HISTORY_SUBJECT.to_ascii_lowercase()) =>
            {
                continue;
            }
            Event::ServerError(error) if is_forbidden_answer(&error) => {
                dropped_answer.store(true, Ordering::Relaxed);
                continue;
            }
            Event::ServerError(error) => {
                tracing::warn!(%error, "the NATS server reported an error");
                match forbidden_subscription(&error) {
                    Some(why) => {
                        connects_again = Some(Instant::now() + FORBIDDEN_AGAIN);
                        BusHealth::Refused(why)
                    }
                    None => continue,
                }
            }
            Event::ClientError(error) => {
                tracing::debug!(%error, "the NATS client reported an error");
                match error {
                    ClientError::Other(why) if client.connection_state() != State::Connected => {
                        without_connection(&why)
                    }
                    ClientError::Other(_) | ClientError::MaxReconnects | ClientError::ServerNotInPool => {
                        continue;
                    }
                }
            }
            Event::LameDuckMode | Event::SlowConsumer(_) => continue,
        };
        report.send_if_modified(|known| std::mem::replace(known, health.clone()) != health);
    }
}

/// The server drops the message and keeps the connection.
fn is_forbidden_answer(error: &ServerError) -> bool {
    let ServerError::Other(text) = error else { return false };
    text.to_ascii_lowercase().contains("permissions violation for publish to \"_inbox_")
}

/// The server refused a subscription. It keeps the connection, and does not say when the node's rights were
/// corrected, so the node tries again by itself.
fn forbidden_subscription(error: &ServerError) -> Option<String> {
    let ServerError::Other(text) = error else { return None };
    let forbidden = text.to_ascii_lowercase().contains("permissions violation for subscription");
    forbidden.then(|| format!("the NATS server does not allow this node to subscribe: {text}"))
}

async fn after_connect(client: &Client) -> BusHealth {
    // The event arrives before the server's `INFO`; a flush completes only after both.
    if client.flush().await.is_err() {
        return BusHealth::Disconnected;
    }
    judge(&client.server_info())
}

fn judge(server: &ServerInfo) -> BusHealth {
    match check_version(server) {
        Ok(()) => BusHealth::Connected,
        Err(error) => BusHealth::Refused(error.to_string()),
    }
}

pub(super) fn check_version(info: &ServerInfo) -> Result<(), BusError> {
    if parse_version(&info.version).is_some_and(|version| version >= SERVER_VERSION_MIN) {
        return Ok(());
    }
    Err(BusError::ServerTooOld {
        server: info.server_name.clone(),
        address: format!("{}:{}", info.host, info.port),
        version: info.version.clone(),
        needed: SERVER_VERSION_MIN_TEXT,
    })
}

/// Parses `2.12.7`, `v2.12.7` or `2.12.7-RC.1`. A prerelease counts as its final version.
fn parse_version(text: &str) -> Option<(u64, u64, u64)> {
    let numbers = text.trim_start_matches('v').split(['-', '+']).next()?;
    let mut parts = numbers.split('.').map(|part| part.parse::<u64>().ok());
    let version = (parts.next()??, parts.next()??, parts.next()??);
    parts.next().is_none().then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn a_server(version: &str) -> ServerInfo {
        ServerInfo { server_name: "nats-1".into(), version: version.into(), ..ServerInfo::default() }
    }

    #[test]
    fn a_server_with_known_auth_bypasses_is_refused_with_a_specific_error() {
        for old in ["2.12.6", "2.11.20", "1.99.99", "", "two"] {
            let error = check_version(&a_server(old)).unwrap_err().to_string();
            assert!(error.contains("nats-1") && error.contains("2.12.7"), "{error}");
        }
        for new in ["2.12.7", "v2.12.7", "2.15.1", "3.0.0", "2.13.0-RC.1"] {
            assert!(check_version(&a_server(new)).is_ok(), "{new} must be accepted");
        }
    }

    #[test]
    fn a_denied_subscription_is_distinguished_from_other_errors() {
        let forbidden = r#"Permissions Violation for Subscription to "muster.v1.*.up.*.*.hello" using queue "muster-nodes""#;
        assert!(forbidden_subscription(&ServerError::Other(forbidden.into())).is_some());
        let publish = r#"Permissions Violation for Publish to "a""#;
        assert!(forbidden_subscription(&ServerError::Other(publish.into())).is_none());
        assert!(forbidden_subscription(&ServerError::AuthorizationViolation).is_none());
    }

    #[test]
    fn reconnecting_starts_immediately_and_backs_off() {
        assert_eq!(reconnect_delay(1), Duration::ZERO);
        assert_eq!(reconnect_delay(1_000_000), Duration::from_millis(RECONNECT_DELAY_MILLIS_MAX));
    }
}

//! Uses NATS to publish requests and to receive every answer below the device's own inbox.
//!
//! ```text
//! up       muster.v1.<region>.up.<source>.<device>.<kind>       (for a tamper report: the lot instead of the device)
//! answer   _INBOX_<device>.<token of this process>.<request>
//! ```
//!
//! The agent needs every answer, not only the first: two nodes may answer one request, and the newer verdict counts.

use super::callout_login::CalloutLogin;
use super::config::Config;
use super::connector::Connector;
use super::home_server::{HomeSearch, HomeServer};
use super::server_order::ServerOrder;
use super::spans::Spans;
use super::traceparent::{self, TraceContext};
use crate::machine::{RequestId, Transmit, TransmitKind};
use crate::platform::authorities;
use crate::platform::certificate_clock::CertificateClock;
use crate::platform::entropy::Entropy;
use async_nats::connection::State;
use async_nats::{Client, Event, HeaderMap, ServerError, StatusCode, Subscriber};
use bytes::Bytes;
use events::ids::{DeviceId, LotId};
use futures::StreamExt;
use rand_core::Rng;
use std::future::{Ready, ready};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;

/// A connection that accepts nothing for this long counts as lost. The agent repeats every request.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum BusError {
    #[error("cannot read the NATS password `{}`: {source}", file.display())]
    Password { file: PathBuf, source: std::io::Error },
    #[error("cannot read `ca_file` `{}`: {source}", file.display())]
    Authorities { file: PathBuf, source: std::io::Error },
    #[error("cannot use the NATS servers {servers}: {why}")]
    Connect { servers: String, why: String },
    #[error("the NATS connection was closed permanently")]
    Closed,
    #[error("cannot write spans to `{}`: {source}; see `traces_file`", file.display())]
    Spans { file: PathBuf, source: std::io::Error },
}

/// This terminal's address on NATS. A terminal without a device ID uses its lot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    pub device: Option<DeviceId>,
    pub lot: LotId,
}

impl Address {
    /// The sender's name in subjects and inboxes.
    fn who(&self) -> String {
        self.device.map_or_else(|| self.lot.to_string(), |device| device.to_string())
    }
}

pub struct Bus {
    client: Client,
    answers: Subscriber,
    subject_prefix: String,
    address: Address,
    /// The terminal logs in through the NATS auth callout, so it may use only its own subjects.
    at_gate: bool,
    token: String,
    traces: bool,
    spans: Option<Spans<RequestId>>,
    connected: Arc<Notify>,
    /// The newest request that could not be sent. It is sent as soon as there is a connection.
    held: Option<Transmit>,
    /// The server last replied that there are no responders, or that it rejects this terminal's requests.
    unheard: Arc<AtomicBool>,
    order: Arc<ServerOrder>,
    _home: Option<HomeServer>,
}

impl Bus {
    /// Connects in the background, at a random point in the login spread, and retries indefinitely. Returns before the
    /// connection is established.
    pub async fn open(
        config: &Config,
        address: Address,
        clock: &CertificateClock,
        login: &CalloutLogin,
        spread_millis: u32,
    ) -> Result<Self, BusError> {
        let servers = &config.nats.url;
        let refused = |why: String| BusError::Connect { servers: servers.to_string(), why };
        let connected = Arc::new(Notify::new());
        let connector = Connector::new(&config.nats, clock, login)?;
        // This is not fatal: the file is read again for each connection, and the agent must serve its license offline.
        if let Some(file) = &config.nats.ca_file
            && let Err(error) = authorities::read_required(file)
        {
            tracing::warn!(file = %file.display(), %error, "cannot connect until `ca_file` is fixed");
        }
        let order = Arc::new(ServerOrder::new(config.nats.user.is_none(), spread_millis));
        let (asked, unheard) = (order.clone(), Arc::<AtomicBool>::default());
        let shuffled = config.nats.shuffled_servers();
        let options = connector
            .options(&order.sent)
            .retry_on_initial_connect()
            .max_reconnects(None)
            .reconnect_to_server_callback(move |servers, _| {
                let asked = asked.clone();
                async move { asked.next(&servers).await }
            })
            .event_callback(handle_events(connected.clone(), order.clone(), unheard.clone()));
        let client = options.connect(shuffled.as_slice()).await;
        let client = client.map_err(|error| refused(error.to_string()))?;
        let token = format!("{:016x}", Entropy.next_u64());
        // A terminal without a device ID subscribes to its lot's inbox.
        let inbox = format!("_INBOX_{}.{token}.*", address.who());
        let answers = client.subscribe(inbox).await.map_err(|error| refused(error.to_string()))?;
        let subject_prefix = format!("muster.v1.{}.up.{}.", config.region, config.source_name());
        let spans = config.traces_file.as_deref().map(open_spans).transpose()?;
        let traces = config.traces || spans.is_some();
        let _home = HomeServer::look_for(HomeSearch {
            client: client.clone(),
            connector,
            order: order.clone(),
            servers: shuffled,
            region: config.region.clone(),
            subject_prefix: subject_prefix.clone(),
            device: address.device,
            unheard: unheard.clone(),
            backoff_max_millis: config.settings().backoff_max,
        });
        let at_gate = config.source.is_none();
        Ok(Bus {
            client,
            answers,
            subject_prefix,
            address,
            at_gate,
            token,
            traces,
            spans,
            connected,
            held: None,
            unheard,
            order,
            _home,
        })
    }

    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    /// Sets the window over which future logins are spread. 0 also cancels a wait in progress.
    pub fn set_spread(&self, spread_millis: u32) {
        self.order.set_spread(spread_millis);
    }

    /// The time until this terminal's turn to log in, while it waits for it.
    #[must_use]
    pub fn waits(&self) -> Option<Duration> {
        self.order.waits()
    }

    /// Publishes a request. While disconnected, only the newest one is kept, because a queue of old attempts would be
    /// sent as a burst.
    pub async fn publish(&mut self, transmit: Transmit) {
        if !self.is_connected() {
            self.held = Some(transmit);
            return;
        }
        let who = match (transmit.kind, self.address.device) {
            (TransmitKind::Tamper, _) if !self.at_gate => self.address.lot.to_string(),
            (_, _) => self.address.who(),
        };
        let subject = format!("{}{who}.{}", self.subject_prefix, transmit.kind.as_str());
        let reply = format!("_INBOX_{who}.{}.{}", self.token, transmit.request);
        let headers = self.traces.then(|| {
            let context = TraceContext::generate(&mut Entropy);
            tracing::debug!(subject, traceparent = %context, "request");
            if let Some(spans) = &mut self.spans {
                spans.begin(transmit.request, context, transmit.kind.as_str(), &who);
            }
            let mut headers = HeaderMap::new();
            headers.insert(traceparent::HEADER, context.to_string());
            headers
        });
        // The machine repeats unanswered requests, so the result does not matter.
        let _left = self.hand_over(subject, reply, headers, transmit.payload).await;
    }

    /// Asks for the lot's update offer. False if there is no connection: the request is then lost, and the caller
    /// repeats it.
    pub async fn ask_update(&self, request: RequestId, payload: Vec<u8>) -> bool {
        let who = self.address.who();
        let subject = format!("{}{who}.update", self.subject_prefix);
        let reply = format!("_INBOX_{who}.{}.{request}", self.token);
        self.hand_over(subject, reply, None, payload.into()).await
    }

    /// Passes a request to the client if it can be sent now, and returns whether the client accepted it. While
    /// disconnected, the client would queue requests and block once its queue is full. That would stall the agent's
    /// loop until it reconnects, and then send old requests in a burst.
    async fn hand_over(
        &self,
        subject: String,
        reply: String,
        headers: Option<HeaderMap>,
        payload: Bytes,
    ) -> bool {
        if !self.is_connected() {
            tracing::debug!(subject, "cannot send a request: not connected");
            return false;
        }
        let published = timeout(QUEUE_TIMEOUT, async {
            match headers {
                Some(headers) => {
                    self.client.publish_with_reply_and_headers(subject, reply, headers, payload).await
                }
                None => self.client.publish_with_reply(subject, reply, payload).await,
            }
        });
        match published.await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => tracing::debug!(%error, "a request was not published; it will be retried"),
            Err(_elapsed) => {
                tracing::warn!("the NATS connection is not accepting messages; the request will be retried")
            }
        }
        false
    }

    /// Returns the next reply, which has no bytes if the server reports no responders. Also sends the request that was
    /// waiting for a connection. Cancel safe.
    pub async fn next_answer(&mut self) -> Result<(RequestId, Option<Bytes>), BusError> {
        loop {
            let message = tokio::select! {
                message = self.answers.next() => message.ok_or(BusError::Closed)?,
                () = self.connected.notified() => {
                    if let Some(held) = self.held.take() {
                        self.publish(held).await;
                    }
                    continue;
                }
            };
            let request = message.subject.as_str().rsplit('.').next().and_then(|last| last.parse().ok());
            if let Some(request) = request {
                let unheard = message.status == Some(StatusCode::NO_RESPONDERS);
                let was_unheard = self.unheard.swap(unheard, Ordering::Relaxed);
                if unheard {
                    if !was_unheard {
                        tracing::warn!("no node is subscribed on this NATS server");
                    }
                    return Ok((request, None));
                }
                if let Some(spans) = &mut self.spans {
                    spans.answered(request);
                }
                return Ok((request, Some(message.payload)));
            }
        }
    }

    /// Sends what is still in the client's buffer.
    pub async fn flush(&self) {
        if self.is_connected() {
            let _ = timeout(QUEUE_TIMEOUT, self.client.flush()).await;
        }
    }
}

fn open_spans(file: &Path) -> Result<Spans<RequestId>, BusError> {
    Spans::open(file, "muster-agent").map_err(|source| BusError::Spans { file: file.to_owned(), source })
}

fn handle_events(
    connected: Arc<Notify>,
    order: Arc<ServerOrder>,
    unheard: Arc<AtomicBool>,
) -> impl Fn(Event) -> Ready<()> + Send + Sync + 'static {
    move |event| {
        match event {
            // This event does not include the cause, which `ServerOrder` logs.
            Event::ClientError(_) => tracing::debug!(%event, "NATS"),
            _ => tracing::info!(%event, "NATS"),
        }
        let says = |error: &ServerError, words| error.to_string().to_ascii_lowercase().contains(words);
        match &event {
            Event::Connected => connected.notify_one(),
            // The auth callout gives each login its own expiry time, so there is no need to stagger the reconnect.
            Event::ServerError(error) if says(error, "authentication expired") => order.skip_wait(),
            Event::ServerError(error) if says(error, "permissions violation") => {
                unheard.store(true, Ordering::Relaxed)
            }
            _ => {}
        }
        ready(())
    }
}

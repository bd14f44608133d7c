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
use super::nats::{Connector, HomeSearch, Link, LinkStatus, Request, Route, Signal};
use super::spans::Spans;
use super::traceparent::{self, TraceContext};
use crate::machine::{RequestId, Transmit, TransmitKind};
use crate::platform::authorities;
use crate::platform::boot_clock::Instant;
use crate::platform::entropy::Entropy;
use crate::platform::trusted_clock::TrustedClock;
use async_nats::{HeaderMap, StatusCode};
use bytes::Bytes;
use events::ids::{DeviceId, LotId};
use rand_core::Rng;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// On a metered link, a new login costs fewer bytes than the server's pings during a pause of this length.
const IDLE_PAUSE_MIN: Duration = Duration::from_mins(25);

#[derive(Debug, thiserror::Error)]
pub enum BusError {
    #[error("cannot read the NATS password `{}`: {source}", file.display())]
    Password { file: PathBuf, source: std::io::Error },
    #[error("cannot read `ca_file` `{}`: {source}", file.display())]
    Authorities { file: PathBuf, source: std::io::Error },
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
    link: Link,
    subject_prefix: String,
    address: Address,
    /// The terminal logs in through the NATS auth callout, so it may use only its own subjects.
    at_gate: bool,
    token: String,
    traces: bool,
    spans: Option<Spans<RequestId>>,
    is_metered: bool,
}

impl Bus {
    /// Connects in the background, at a random point in the login spread, and retries indefinitely. Returns before the
    /// connection is established.
    pub fn open(
        config: &Config,
        address: Address,
        clock: &TrustedClock,
        login: &CalloutLogin,
        spread_millis: u32,
    ) -> Result<Self, BusError> {
        let connector = Connector::new(config, clock, login)?;
        // This is not fatal: the file is read again for each connection, and the agent must serve its license offline.
        if let Some(file) = &config.nats.ca_file
            && let Err(error) = authorities::read_required(file)
        {
            tracing::warn!(file = %file.display(), %error, "cannot connect until `ca_file` is fixed");
        }
        let token = format!("{:08x}", Entropy.next_u32());
        // A terminal without a device ID subscribes to its lot's inbox.
        let inbox = format!("_INBOX_{}.{token}", address.who());
        let spans = config.traces_file.as_deref().map(open_spans).transpose()?;
        let home = HomeSearch::new(config, connector, address.device, spread_millis);
        Ok(Bus {
            link: Link::start(Route { home, connected: None }, inbox),
            subject_prefix: config.subject_prefix(),
            address,
            at_gate: config.source.is_none(),
            token,
            traces: config.traces || spans.is_some(),
            spans,
            is_metered: config.nats.metered,
        })
    }

    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.link.status() == LinkStatus::Connected
    }

    /// Whether there is a connection, and no sign that it leads nowhere.
    pub(super) fn is_usable(&self) -> bool {
        self.is_connected() && !self.link.lacks_node()
    }

    /// Replaces the connection. Pending requests and replies are dropped, so every later reply has come through `route`.
    pub(super) fn switch_to(&mut self, route: Route) {
        self.link = Link::start(route, format!("_INBOX_{}.{}", self.address.who(), self.token));
    }

    /// Sets the window over which future logins are spread. 0 also cancels a wait in progress.
    pub fn set_spread(&self, spread_millis: u32) {
        self.link.signal(Signal::Spread(spread_millis));
    }

    /// Announces when the next request is due, so that a metered link can disconnect until then.
    pub fn set_next_request(&self, due: Option<Instant>) {
        if self.is_metered {
            self.link.signal(Signal::MayIdle(due.is_none_or(|due| due - Instant::now() >= IDLE_PAUSE_MIN)));
        }
    }

    /// Ends any login backoff.
    pub fn handle_code_entered(&self) {
        self.link.signal(Signal::CodeEntered);
    }

    /// Reconnects, and discards waiting replies, whose timestamps are stale after a standby.
    pub fn reconnect(&mut self) {
        self.link.signal(Signal::Woke);
        while self.link.replies.try_recv().is_ok() {}
    }

    /// The time until this terminal's turn to log in, while it waits for it.
    #[must_use]
    pub fn waits(&self) -> Option<Duration> {
        let LinkStatus::WaitsUntil(turn) = self.link.status() else { return None };
        Some(turn - Instant::now())
    }

    /// Publishes a request. While disconnected, only the newest one is kept, because a queue of old attempts would be
    /// sent as a burst.
    pub fn publish(&mut self, transmit: Transmit) {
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
        self.link.signal(Signal::SendUntilAnswered(Request {
            subject,
            reply,
            headers,
            payload: transmit.payload,
        }));
    }

    /// Asks for the lot's update offer. False if there is no connection: the request is then lost, and the caller
    /// repeats it.
    pub fn ask_update(&self, request: RequestId, payload: Vec<u8>) -> bool {
        let request = self.request("update", request, payload);
        self.is_connected().then(|| self.link.signal(Signal::SendOnce(request))).is_some()
    }

    /// Sends a hello once, as soon as there is a connection.
    pub(super) fn send_hello(&self, request: RequestId, payload: Vec<u8>) {
        self.link.signal(Signal::SendWhenConnected(self.request(
            TransmitKind::Hello.as_str(),
            request,
            payload,
        )));
    }

    fn request(&self, kind: &str, request: RequestId, payload: Vec<u8>) -> Request {
        let who = self.address.who();
        let subject = format!("{}{who}.{kind}", self.subject_prefix);
        let reply = format!("_INBOX_{who}.{}.{request}", self.token);
        Request { subject, reply, headers: None, payload: payload.into() }
    }

    /// Returns the next reply, which has no bytes if the server reports no responders. Cancel safe.
    pub async fn next_answer(&mut self) -> Result<(RequestId, Option<Bytes>), BusError> {
        loop {
            let message = self.link.replies.recv().await.ok_or(BusError::Closed)?;
            let request = message.subject.as_str().rsplit('.').next().and_then(|last| last.parse().ok());
            if let Some(request) = request {
                if message.status == Some(StatusCode::NO_RESPONDERS) {
                    return Ok((request, None));
                }
                if let Some(spans) = &mut self.spans {
                    spans.answered(request);
                }
                return Ok((request, Some(message.payload)));
            }
        }
    }

    /// Sends what is still buffered, and disconnects.
    pub async fn close(self) {
        self.link.close().await;
    }
}

fn open_spans(file: &Path) -> Result<Spans<RequestId>, BusError> {
    Spans::open(file, "muster-agent").map_err(|source| BusError::Spans { file: file.to_owned(), source })
}

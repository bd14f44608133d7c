//! A fleet's NATS connections: either one shared by all terminals, or one per terminal via auth callout.
//!
//! ```text
//! up       muster.v1.<region>.up.<source>.<device>.<kind>
//! answer   _INBOX_<device>.<token>.<terminal>.<request>      received with one subscription: *.<token>.>
//! ```

use super::callout_connections::CalloutConnections;
use async_nats::{Client, ConnectOptions, HeaderMap, Message, Subscriber};
use bytes::Bytes;
use edge_agent::machine::{BootCheck, RequestId, Transmit, TransmitKind};
use edge_agent::platform::entropy::Entropy;
use edge_agent::platform::state_file::StateFileError;
use edge_agent::shell::bus::Address;
use edge_agent::shell::spans::Spans;
use edge_agent::shell::traceparent::{self, TraceContext};
use events::ids::{GATE, RegionName, SourceName};
use futures::StreamExt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Debug, thiserror::Error)]
pub enum FleetError {
    #[error("cannot use the NATS server `{url}`: {why}")]
    Connect { url: String, why: String },
    #[error("the fleet's NATS connection was closed permanently")]
    Closed,
    #[error("cannot use the state directory `{}`: {source}", folder.display())]
    StateDir { folder: PathBuf, source: std::io::Error },
    #[error("cannot write spans to `{}`: {source}", file.display())]
    Spans { file: PathBuf, source: std::io::Error },
    #[error(transparent)]
    StateFile(#[from] StateFileError),
}

/// The fleet's server, user and source.
#[derive(Clone)]
pub struct FleetConnection {
    pub url: String,
    pub user: String,
    pub password: Zeroizing<String>,
    /// The CA certificate of the server (PEM). If set, the connection always uses TLS.
    pub authority: Option<PathBuf>,
    pub region: RegionName,
    pub source: SourceName,
    /// The user may subscribe to `*.<token>.>`.
    pub token: String,
    /// Write a span for each request to this file, and send a `traceparent` header with it.
    pub traces_file: Option<PathBuf>,
}

pub(super) struct Wire {
    transport: Transport,
    subject_prefix: String,
    token: String,
    spans: Option<Spans<(usize, RequestId)>>,
}

enum Transport {
    Shared { client: Client, answers: Subscriber },
    AtGate(CalloutConnections),
}

/// Bytes that arrived for a terminal.
pub(super) struct InboundReply {
    pub terminal: usize,
    pub request: RequestId,
    pub bytes: Bytes,
}

impl Wire {
    pub async fn open(connection: &FleetConnection) -> Result<Self, FleetError> {
        let refused = |why: String| FleetError::Connect { url: connection.url.clone(), why };
        let (user, password) = (connection.user.clone(), connection.password.to_string());
        let mut options =
            ConnectOptions::with_user_and_password(user, password).name("muster fleet").max_reconnects(None);
        if let Some(authority) = &connection.authority {
            options = options.add_root_certificates(authority.clone()).require_tls(true);
        }
        let client = options.connect(&connection.url).await.map_err(|error| refused(error.to_string()))?;
        let inbox = format!("*.{}.>", connection.token);
        let answers = client.subscribe(inbox).await.map_err(|error| refused(error.to_string()))?;
        client.flush().await.map_err(|error| refused(error.to_string()))?;
        Wire::by(Transport::Shared { client, answers }, connection, connection.source.as_str())
    }

    /// Each terminal logs in with its provisioned key, from this local address. The user, password and source in
    /// `connection` are ignored.
    pub fn at_gate(connection: &FleetConnection, from: Option<IpAddr>) -> Result<Self, FleetError> {
        let transport = CalloutConnections::new(connection.url.clone(), connection.token.clone(), from);
        Wire::by(Transport::AtGate(transport), connection, GATE)
    }

    fn by(transport: Transport, connection: &FleetConnection, source: &str) -> Result<Self, FleetError> {
        let subject_prefix = format!("muster.v1.{}.up.{source}.", connection.region);
        let spans = connection.traces_file.as_deref().map(open_spans).transpose()?;
        Ok(Wire { transport, subject_prefix, token: connection.token.clone(), spans })
    }

    /// Passes the request to the client, which sends it when possible. Waits while its queue is full.
    pub async fn publish(
        &mut self,
        terminal: usize,
        address: Address,
        check: &BootCheck,
        transmit: &Transmit,
    ) -> Result<(), FleetError> {
        // With auth callout, a terminal that has a key may use only its own subjects, even for tamper reports.
        let as_lot =
            transmit.kind == TransmitKind::Tamper && matches!(self.transport, Transport::Shared { .. });
        let who = match address.device {
            Some(device) if !as_lot => device.to_string(),
            Some(_) | None => address.lot.to_string(),
        };
        let subject = format!("{}{who}.{}", self.subject_prefix, transmit.kind.as_str());
        let reply = format!("_INBOX_{who}.{}.{terminal}.{}", self.token, transmit.request);
        let payload = transmit.payload.clone();
        let client = match &mut self.transport {
            Transport::Shared { client, .. } => client,
            Transport::AtGate(lines) => match lines.of(terminal, &who, check).await {
                Some(client) => client,
                // The login was refused. The terminal will retry.
                None => return Ok(()),
            },
        };
        let published = if let Some(spans) = &mut self.spans {
            let context = TraceContext::generate(&mut Entropy);
            spans.begin((terminal, transmit.request), context, transmit.kind.as_str(), &who);
            let mut headers = HeaderMap::new();
            headers.insert(traceparent::HEADER, context.to_string());
            client.publish_with_reply_and_headers(subject, reply, headers, payload).await
        } else {
            client.publish_with_reply(subject, reply, payload).await
        };
        published.map_err(|_| FleetError::Closed)
    }

    /// Receives the next reply to any terminal. This method is cancel safe.
    pub async fn next_answer(&mut self) -> Result<InboundReply, FleetError> {
        loop {
            let message: Option<Message> = match &mut self.transport {
                Transport::Shared { answers, .. } => answers.next().await,
                Transport::AtGate(lines) => lines.next_answer().await,
            };
            let message = message.ok_or(FleetError::Closed)?;
            if let Some((terminal, request)) = addressee(message.subject.as_str()) {
                if let Some(spans) = &mut self.spans {
                    spans.answered((terminal, request));
                }
                return Ok(InboundReply { terminal, request, bytes: message.payload });
            }
        }
    }
}

fn open_spans(file: &Path) -> Result<Spans<(usize, RequestId)>, FleetError> {
    Spans::open(file, "muster-fleet").map_err(|source| FleetError::Spans { file: file.to_owned(), source })
}

/// Parses the terminal and request from `_INBOX_<device>.<token>.<terminal>.<request>`.
fn addressee(subject: &str) -> Option<(usize, RequestId)> {
    let mut last = subject.rsplit('.');
    let request = last.next()?.parse().ok()?;
    let terminal = last.next()?.parse().ok()?;
    Some((terminal, request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_names_its_terminal_and_request() {
        assert_eq!(addressee("_INBOX_dev_0.fleet.17.4"), Some((17, 4)));
        assert_eq!(addressee("_INBOX_dev_0.fleet.x.4"), None);
        assert_eq!(addressee(""), None);
    }
}

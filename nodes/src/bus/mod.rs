//! The message bus between terminals and nodes: NATS in a cluster, and in-memory in tests.
//!
//! ```text
//!   terminal ──publish──▶ muster.v1.<region>.up.<source>.<device>.<kind> ──queue group──▶ any one node
//!   terminal ◀─────────── _INBOX_<device>.<anything> ◀──────────────────publish────────── that node
//! ```
//!
//! The queue group prefers local members and fails over automatically. A node that cannot commit leaves it.

mod connect;
mod login;
mod login_probe;
pub mod memory;
pub mod nats;
mod relay;
mod sanitize;
mod server_choice;
mod server_link;
pub mod subject;
mod trust;
mod unsubscribe;

pub use async_nats::Subject;
pub(crate) use login::nodes_key;
pub(crate) use login_probe::accepts_nkey;
pub use memory::MemBus;
pub use nats::{NatsBus, NatsOptions};
pub use server_choice::UsedServer;
pub use server_link::{NOWHERE, ServerLink};
pub use trust::Trust;

use bytes::Bytes;
use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::watch;

/// The queue group of all nodes.
pub const QUEUE_GROUP: &str = "muster-nodes";

/// The subject on which nodes announce their history. Its prefix is one that the NATS configurations of earlier versions
/// already allow for nodes, if they use auth callout.
pub const HISTORY_SUBJECT: &str = "_INBOX_gate.history";

/// An incoming message. Only its subject can be trusted so far, since the server checked the sender's permission to
/// publish on it.
#[derive(Clone, Debug)]
pub struct Message {
    pub subject: Subject,
    pub reply: Option<Subject>,
    pub payload: Bytes,
    /// The sender's W3C `traceparent` header, unparsed.
    pub trace: Option<Box<str>>,
}

/// An outgoing reply.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub subject: Subject,
    pub payload: Bytes,
}

/// Whether the bus carries messages now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BusHealth {
    Connected,
    Disconnected,
    /// The server must not be used, or rejects this node, for the given reason.
    Refused(String),
}

/// Probe results that reveal problems that the node's own connection does not.
#[derive(Debug, Default)]
pub struct BusProbe {
    /// Each server of `nats.urls`.
    pub servers: Vec<ServerProbe>,
    /// The server dropped a reply since the last probe, for lack of permission.
    pub dropped_answer: bool,
}

/// A new connection to one server, without a login.
#[derive(Debug)]
pub struct ServerProbe {
    /// `host:port`.
    pub address: String,
    /// The certificates that the server presented; empty without TLS.
    pub outcome: std::io::Result<Vec<CertificateDer<'static>>>,
    /// The server's ID, and the number of connections since its start. `None` without TLS, where it has no rate limit.
    pub accepted: Option<(String, u64)>,
}

impl ServerProbe {
    /// Whether the server refused the connection because of its login rate limit.
    #[must_use]
    pub fn is_throttled(&self) -> bool {
        self.outcome.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::ResourceBusy)
    }
}

/// Why a bus operation failed.
#[derive(Debug, thiserror::Error)]
pub enum BusError {
    #[error(
        "nats-server `{server}` at {address} is version {version}, but {needed} or newer is needed: older ones \
         have known authorization bypasses; upgrade it"
    )]
    ServerTooOld { server: String, address: String, version: String, needed: &'static str },
    #[error("cannot use the NATS servers {servers}: {why}")]
    Connect { servers: String, why: String },
    #[error("cannot read {path}: {why}")]
    Credentials { path: String, why: String },
    #[error("not connected to NATS")]
    Disconnected,
    #[error("the NATS connection is closed")]
    Closed,
}

/// Carries messages between terminals and nodes.
pub trait Bus: Send + Sync + 'static {
    /// Joins `group` on `pattern`: each message goes to one member of the group.
    fn subscribe<'a>(
        &'a self,
        pattern: &'a str,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn Subscription>, BusError>>;

    /// Sends all of `burst` in order and leaves it empty. Waits while the connection is saturated, and fails if there
    /// is no connection.
    fn publish<'a>(&'a self, burst: &'a mut Vec<Outgoing>) -> BoxFuture<'a, Result<(), BusError>>;

    fn health(&self) -> watch::Receiver<BusHealth>;

    /// Allows the bus to deliver messages up to `delay` late while they keep coming, so that one wake-up brings several.
    fn allow_delay(&self, _delay: std::time::Duration) {}

    /// The server in use; `None` for a bus that has no servers.
    fn server(&self) -> Option<watch::Receiver<Option<UsedServer>>> {
        None
    }

    fn probe(&self) -> BoxFuture<'_, BusProbe> {
        Box::pin(std::future::ready(BusProbe::default()))
    }

    /// A connection to each configured server, in any region. Empty if there is only one server.
    fn server_links(&self) -> Arc<[ServerLink]> {
        Arc::default()
    }
}

/// Membership in a queue group. Dropping it leaves the group and discards unread messages.
pub trait Subscription: Send {
    /// Ready once a message is available. Takes at most `max` messages and returns whether more can follow. It takes
    /// nothing while pending, so it is cancel-safe.
    fn poll_burst(&mut self, cx: &mut Context<'_>, into: &mut Vec<Message>, max: usize) -> Poll<bool>;

    /// Leaves the group. What was already delivered can still be taken; then the subscription ends.
    fn leave(&mut self) -> BoxFuture<'_, Result<(), BusError>>;
}

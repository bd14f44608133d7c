//! The RPC transport between members: one reply per call, over mutual TLS.
//!
//! ```text
//!                                                                                     ┌─▶ Raft handlers
//!   raft/network ─┐                                                                   │
//!   proposer ─────┼─ PeerTransport::call ══ gRPC, mutual TLS ══▶ PeerService::answer ─┼─▶ proposer (forwarded batches)
//!   watch ────────┘   (client.rs, line.rs)                 (server.rs, identity.rs)   └─▶ status
//! ```
//!
//! Calls and replies are multiplexed on a bidirectional stream (`line` in identifiers), which is opened on first use
//! and reopened after a failure. The server checks the peer's identity first. The certificate must be signed by the
//! cluster's own CA and name the cluster and node ([`certificate_name`]), and each stream's headers must name the
//! cluster, sender and receiver. Mismatches are rejected and counted before any call is read.
//!
//! The simulation replaces the sockets behind [`PeerTransport`] and [`PeerService`].

mod client;
mod codec;
pub mod counters;
mod handshakes;
pub mod identity;
mod line;
pub mod message;
mod propose_error;
pub mod roster;
mod server;
pub mod tls;
pub mod watch;

pub use client::TonicTransport;
pub use counters::PeerCounters;
pub use identity::certificate_name;
pub use message::{PeerReply, PeerRequest, PeerStatus};
pub use propose_error::ProposeError;
pub use roster::Roster;
pub use server::PeerServer;

use events::ids::NodeId;
use futures::future::BoxFuture;
use std::time::Duration;

/// A member and its address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAddress {
    pub node: NodeId,
    /// `host:port`.
    pub address: String,
}

/// The reason that a call got no reply. Unless the peer refused the call, it is unknown whether the peer acted on it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    #[error("node {node} cannot be reached: {why}")]
    Unreachable { node: NodeId, why: String },
    #[error("node {node} did not answer within {} ms", after.as_millis())]
    Timeout { node: NodeId, after: Duration },
    #[error("node {node} refused this node: {why}")]
    Refused { node: NodeId, why: String },
    #[error("node {node} sent a malformed reply: {why}")]
    Malformed { node: NodeId, why: String },
}

/// The reply to a call, or why there is none.
pub type Reply<'a> = BoxFuture<'a, Result<PeerReply, PeerError>>;

/// Carries a call to a peer and its reply back.
pub trait PeerTransport: Send + Sync + 'static {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a>;

    /// Like [`PeerTransport::call`], but the peer receives these calls in order.
    fn call_in_order<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        self.call(to, request, within)
    }
}

/// Handles calls from authenticated peers.
pub trait PeerService: Send + Sync + 'static {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply>;
}

/// An error with all its causes, since the useful one is often the deepest.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

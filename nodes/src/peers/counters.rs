//! Counts the connections and calls that the peer server rejected, by stage.

use crate::telemetry::counters::{NamedCounters, named_counters};
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts since this start of the process.
#[derive(Debug, Default)]
pub struct PeerCounters {
    pub handshakes_refused: AtomicU64,
    pub handshakes_pushed_out: AtomicU64,
    pub identities_refused: AtomicU64,
    pub heads_refused: AtomicU64,
    pub malformed: AtomicU64,
    pub answered: AtomicU64,
}

impl PeerCounters {
    pub(super) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }

    #[must_use]
    pub fn by_name(&self) -> NamedCounters {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        named_counters([
            (
                "peer_handshakes_refused",
                "Peer connections whose TLS handshake failed",
                read(&self.handshakes_refused),
            ),
            (
                "peer_handshakes_pushed_out",
                "Incomplete handshakes dropped to make room for new connections",
                read(&self.handshakes_pushed_out),
            ),
            (
                "peer_identities_refused",
                "Connections whose certificate does not identify a member",
                read(&self.identities_refused),
            ),
            (
                "peer_heads_refused",
                "Requests whose header names the wrong cluster or node",
                read(&self.heads_refused),
            ),
            ("peer_malformed", "Malformed peer requests", read(&self.malformed)),
            ("peer_answered", "Peer requests answered", read(&self.answered)),
        ])
    }
}

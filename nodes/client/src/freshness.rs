//! Tracks which node is known to have current state, and which nodes reported stale state.

use super::avoided_nodes::AvoidedNodes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Describes a possibly stale response, used because no node with a quorum was reachable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldState {
    pub url: String,
    pub age: Duration,
}

impl std::fmt::Display for OldState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "no node with a quorum responded, or the cluster is fenced; this is the state of node {}, which is {} old and may be \
             missing changes",
            self.url.trim_start_matches("https://"),
            events::span::in_words(self.age.as_secs())
        )
    }
}

#[derive(Clone, Default)]
pub(crate) struct Freshness {
    /// Nodes that responded with stale state.
    pub(crate) behind: AvoidedNodes,
    /// The node that proved that its state is current. The proof costs a round trip between nodes, so it is requested
    /// only once.
    proven: Arc<Mutex<Option<String>>>,
    /// Set if the last read had to use stale state.
    pub(crate) old: Arc<Mutex<Option<OldState>>>,
}

impl Freshness {
    pub(crate) fn is_proven(&self, url: &str) -> bool {
        self.proven.lock().as_deref() == Some(url)
    }

    pub(crate) fn note(&self, url: &str, is_current: bool) {
        self.behind.note(url, !is_current);
        *self.proven.lock() = is_current.then(|| url.to_owned());
    }

    pub(crate) fn distrust_last(&self) {
        self.proven.lock().take().iter().for_each(|url| self.behind.note(url, true));
    }

    /// The next read needs a new proof.
    pub(crate) fn forget_proof(&self) {
        *self.proven.lock() = None;
    }
}

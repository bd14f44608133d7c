//! How long the client waits for nodes.

use std::time::Duration;

/// For requests that a node answers at once. A write waits for a commit, perhaps during an election.
pub(crate) const DEFAULT_TIMEOUTS: Timeouts = Timeouts {
    next_node: Duration::from_secs(3),
    read: Duration::from_secs(30),
    write: Duration::from_secs(30),
};
/// For console pages, where a user is waiting.
pub(crate) const PAGE_TIMEOUTS: Timeouts =
    Timeouts { next_node: Duration::from_millis(1_500), read: Duration::from_secs(10), ..DEFAULT_TIMEOUTS };
/// By default a node may take 150 s for a manifest, a batch of codes, a proof or a full device history
/// (`api.request_ms_max`).
pub(crate) const LONG_TIMEOUTS: Timeouts = Timeouts {
    next_node: Duration::from_secs(20),
    read: Duration::from_secs(160),
    write: Duration::from_secs(160),
};
/// The timeout for nodes that recently failed to respond, once other nodes have responded.
pub(crate) const SILENT_WITHIN: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// The delay before the request is also sent to the next node.
    pub(crate) next_node: Duration,
    /// The timeout for one node's response.
    pub(crate) read: Duration,
    pub(crate) write: Duration,
}

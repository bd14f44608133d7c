//! Fetches committed entries from peers that have them.

use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport};
use crate::raft::log_store::decode_membership;
use events::batch::{access, split_stamp};
use events::ids::{LogIndex, NodeId};
use events::log::record::EntryBody;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::view::LogEntry;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The timeout for a peer to read a range from its disk.
const RANGE_WITHIN: Duration = Duration::from_secs(10);

/// Returns entries starting at `from`, and the peer that supplied them: the first of `peers` that has them.
pub(super) async fn fetch<'a>(
    transport: &dyn PeerTransport,
    peers: impl IntoIterator<Item = &'a PeerAddress>,
    from: LogIndex,
) -> Option<(NodeId, Vec<LogEntry>)> {
    for peer in peers {
        match transport.call(peer, PeerRequest::LogRange { from }, RANGE_WITHIN).await {
            Ok(PeerReply::LogRange(entries)) if !entries.is_empty() => {
                let entries: Vec<_> = entries.into_iter().map(LogEntry::from).collect();
                if entries.iter().all(is_readable) {
                    return Some((peer.node, entries));
                }
                tracing::warn!(peer = peer.node, from, "a peer sent entries that this version cannot read");
            }
            Ok(PeerReply::Refused(why)) => {
                tracing::warn!(peer = peer.node, from, why, "a peer returned no history")
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, from, "cannot fetch log entries from a peer"),
        }
    }
    None
}

/// The files to bring back from cold storage for `span`, if there are any.
pub(super) async fn archive_lacks(history: &NodeHistory, span: RangeInclusive<LogIndex>) -> Option<String> {
    let history = history.again();
    Some(tokio::task::spawn_blocking(move || history.missing(&span)).await.ok()??.to_string())
}

/// Whether Raft and the projector can read it.
fn is_readable(entry: &LogEntry) -> bool {
    match &entry.body {
        EntryBody::Blank => true,
        EntryBody::Membership(bytes) => decode_membership(bytes).is_ok(),
        EntryBody::Batch(payload) => split_stamp(payload).and_then(|(_, batch)| access(batch)).is_ok(),
    }
}

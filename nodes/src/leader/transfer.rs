//! Transfers leadership: before a planned shutdown, at an operator's request, or because of clock skew or a nearly full
//! disk.

use crate::clock_guard::ClockVerdict;
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use events::ids::{LogIndex, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use std::time::Duration;

/// Asks the voter with the longest log to take over, and returns that voter. Does nothing if this node is not the
/// leader, is alone, or knows no eligible voter. A node with a skewed clock is never eligible (protocol.md rule 10).
pub async fn hand_over(raft: &MusterRaft, reports: &PeerReports) -> Option<NodeId> {
    hand_over_to(raft, reports, None).await
}

/// Like [`hand_over`], to the voter that is named.
pub async fn hand_over_to(raft: &MusterRaft, reports: &PeerReports, named: Option<NodeId>) -> Option<NodeId> {
    hand_over_among(raft, reports, |node| named.is_none_or(|named| named == node)).await
}

/// Like [`hand_over`], to one of the voters that `may` lead.
pub async fn hand_over_among(
    raft: &MusterRaft,
    reports: &PeerReports,
    may: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let successor = successor(raft, reports, may)?;
    tracing::info!(successor, "transferring leadership");
    match raft.trigger().transfer_leader(successor).await {
        Ok(()) => Some(successor),
        Err(stopped) => {
            tracing::warn!(%stopped, "cannot transfer leadership");
            None
        }
    }
}

/// Transfers leadership and waits at most `within` for another node to take over. Returns false if this node is still
/// the leader.
pub async fn step_down(raft: &MusterRaft, reports: &PeerReports, within: Duration) -> bool {
    if hand_over(raft, reports).await.is_none() {
        return !raft.is_leader();
    }
    let own = *raft.node_id();
    let wait = raft.wait(Some(within));
    let elsewhere = wait.metrics(
        |metrics| metrics.current_leader.is_some_and(|leader| leader != own),
        "another node is the leader",
    );
    elsewhere.await.is_ok()
}

fn successor(raft: &MusterRaft, reports: &PeerReports, may: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    if !metrics.state.is_leader() {
        return None;
    }
    let voters: Vec<NodeId> = metrics.membership_config.voter_ids().collect();
    let replication = metrics.replication.as_ref()?;
    let others = replication.iter().filter(|(node, _)| {
        **node != metrics.id && voters.contains(node) && may(**node) && !clock_of(reports, **node).is_off()
    });
    let reachable = |node: &NodeId| reports.get(node).is_some_and(|report| report.reachable);
    let judged = |node: &NodeId| clock_of(reports, *node) == ClockVerdict::Agrees;
    let fitness = |node: &NodeId, index: Option<LogIndex>| (reachable(node), judged(node), index);
    others
        .max_by_key(|(node, matched)| fitness(node, matched.as_ref().map(|log_id| log_id.index)))
        .map(|(node, _)| *node)
}

/// What a peer reported last about its own clock.
fn clock_of(reports: &PeerReports, node: NodeId) -> ClockVerdict {
    let status = reports.get(&node).and_then(|report| report.status.as_ref());
    status.map_or(ClockVerdict::Unjudged, |status| status.clock_verdict)
}

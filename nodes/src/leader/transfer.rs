//! Transfers leadership: before a planned shutdown, at an operator's request, or because of clock skew or a nearly full
//! disk.
//!
//! A leader accepts no writes during a transfer. It therefore asks only a voter that can take over at once, and abandons
//! a transfer that does not complete.

use crate::clock_guard::{CLOCK_APART_MILLIS_MAX, ClockVerdict};
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use crate::raft::leadership::vote_for_nobody;
use crate::raft_types::TypeConfig;
use events::ids::{LogIndex, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::WaitError;
use openraft::{Instant, RaftMetrics};
use std::time::Duration;

/// A successor may be at most this many entries behind, so that it can lead at once.
pub(super) const BEHIND_MAX: LogIndex = 500;
/// How long to wait for an eligible voter. Just after an election or a restart, a healthy one may not have responded yet.
const SUCCESSOR_WITHIN: Duration = Duration::from_millis(500);

/// Asks the eligible voter with the longest log to take over, and returns that voter. Does nothing if this node is not
/// the leader, or if no voter is eligible. An eligible voter responds to heartbeats, has nearly the whole log, and has no
/// clock skew (protocol.md rule 10).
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
    // While other members are down, a voter cannot detect its own skew, so this node's measurement also counts.
    let is_skewed = |node: NodeId| {
        let ahead = reports.get(&node).and_then(|report| report.ahead_millis);
        ahead.is_some_and(|millis| millis.unsigned_abs() > CLOCK_APART_MILLIS_MAX)
    };
    transfer(raft, reports, |node| may(node) && !is_skewed(node)).await
}

/// Like [`hand_over`], for a leader whose own clock is skewed, so that its measurements of other clocks are invalid.
pub(super) async fn hand_over_for_skew(raft: &MusterRaft, reports: &PeerReports) -> Option<NodeId> {
    transfer(raft, reports, |_| true).await
}

async fn transfer(raft: &MusterRaft, reports: &PeerReports, may: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let membership = raft.metrics().borrow_watched().membership_config.clone();
    let candidates: Vec<NodeId> = membership
        .voter_ids()
        .filter(|node| node != raft.node_id() && may(*node) && !clock_of(reports, *node).is_off())
        .collect();
    if candidates.is_empty() {
        return None;
    }
    let silence_max = Duration::from_millis(raft.config().election_timeout_min);
    let choose = async {
        let mut watch = raft.metrics();
        loop {
            let metrics = watch.borrow_and_update().clone();
            if !metrics.state.is_leader() {
                return None;
            }
            if let Some(successor) = successor(&metrics, reports, &candidates, silence_max) {
                return Some((successor, metrics.current_term));
            }
            watch.changed().await.ok()?;
        }
    };
    let (successor, term) = tokio::time::timeout(SUCCESSOR_WITHIN, choose).await.ok()??;
    tracing::info!(successor, "transferring leadership");
    if let Err(stopped) = raft.trigger().transfer_leader(successor).await {
        tracing::warn!(%stopped, "cannot transfer leadership");
        return None;
    }
    tokio::spawn(abandon_if_stalled(raft.clone(), successor, term));
    Some(successor)
}

/// openraft ends a stalled transfer with an election, which a leader with clock skew may not start. This node then ends
/// the term without one.
async fn abandon_if_stalled(raft: MusterRaft, successor: NodeId, term: u64) {
    let wait = raft.wait(Some(Duration::from_millis(2 * raft.config().election_timeout_max)));
    let ended = wait.metrics(|metrics| metrics.current_term > term, "the term ends").await;
    if matches!(ended, Err(WaitError::Timeout(..))) && vote_for_nobody(&raft, term + 1).await {
        tracing::warn!(successor, "the leadership transfer timed out; stepping down for a new election");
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

fn successor(
    metrics: &RaftMetrics<TypeConfig>,
    reports: &PeerReports,
    candidates: &[NodeId],
    silence_max: Duration,
) -> Option<NodeId> {
    let (replication, heartbeats) = (metrics.replication.as_ref()?, metrics.heartbeat.as_ref()?);
    let matched = |node: &NodeId| replication.get(node).and_then(Option::as_ref).map_or(0, |at| at.index);
    let responds = |node: &NodeId| {
        heartbeats.get(node).and_then(Option::as_ref).is_some_and(|at| Instant::elapsed(&**at) <= silence_max)
    };
    let reachable = |node: &NodeId| reports.get(node).is_some_and(|report| report.reachable);
    let judged = |node: &NodeId| clock_of(reports, *node) == ClockVerdict::Agrees;
    let last = metrics.last_log_index.unwrap_or(0);
    let eligible =
        candidates.iter().copied().filter(|node| responds(node) && matched(node) + BEHIND_MAX >= last);
    eligible.max_by_key(|node| (reachable(node), judged(node), matched(node)))
}

/// What a peer reported last about its own clock.
fn clock_of(reports: &PeerReports, node: NodeId) -> ClockVerdict {
    let status = reports.get(&node).and_then(|report| report.status.as_ref());
    status.map_or(ClockVerdict::Unjudged, |status| status.clock_verdict)
}

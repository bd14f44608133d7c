//! Keeps the leader in the first healthy region of `raft.leader_regions`. The leader's location affects latency: a
//! verdict takes one round trip to the leader and one from there to the nearest majority.
//!
//! A leader transfers leadership once a member in a more preferred region has been healthy for a while. If an operator
//! moved the leadership, it stays there for the duration that the operator specified.

use super::room::has_room;
use super::transfer::{self, BEHIND_MAX};
use crate::clock_guard::ClockVerdict;
use crate::peers::watch::PeerReports;
use crate::peers::{PeerTransport, Roster};
use crate::raft::MusterRaft;
use crate::raft_types::TypeConfig;
use events::ids::{NodeId, RegionName};
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a region must be healthy before it gets the leadership, since each change of leader interrupts verdicts.
const WELL_FOR: Duration = Duration::from_secs(20);

/// The rank of a region in the order of preference. Unlisted regions come last.
pub(super) fn place_of(region: &str, order: &[RegionName]) -> usize {
    order.iter().position(|wanted| wanted.as_str() == region).unwrap_or(order.len())
}

/// The time until which an operator has pinned leadership to this member.
#[derive(Clone, Debug, Default)]
pub struct LeadershipHold(Arc<Mutex<Option<Instant>>>);

impl LeadershipHold {
    pub fn hold(&self, within: Duration) {
        *self.0.lock() = Instant::now().checked_add(within);
    }

    fn holds(&self) -> bool {
        self.0.lock().is_some_and(|until| Instant::now() < until)
    }
}

pub struct LeaderHome {
    pub raft: MusterRaft,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub roster: Arc<Roster>,
    /// This member's region.
    pub region: RegionName,
    /// Regions in order of preference. If empty, the leader may be anywhere.
    pub order: Vec<RegionName>,
    pub held: LeadershipHold,
    pub transport: Arc<dyn PeerTransport>,
}

impl LeaderHome {
    /// Runs a check after each round of peer reports, until the reports end.
    pub async fn run(mut self) {
        let mut waits: Option<(NodeId, Instant)> = None;
        while self.reports.changed().await.is_ok() {
            let reports = self.reports.borrow_and_update().clone();
            let metrics = self.raft.metrics().borrow_watched().clone();
            let better = (metrics.state.is_leader() && !self.held.holds())
                .then(|| self.nearer_home(&reports, &metrics))
                .flatten();
            waits = match (better, waits) {
                (Some(node), Some((same, since))) if node == same => Some((node, since)),
                (Some(node), _) => Some((node, Instant::now())),
                (None, _) => None,
            };
            let Some((node, _)) = waits.filter(|(_, since)| since.elapsed() >= WELL_FOR) else { continue };
            // If the member does not become leader, it must be healthy for the full period again.
            waits = None;
            if !self.lacks_room(node).await {
                tracing::info!(node, "transferring leadership to the preferred region");
                transfer::hand_over_to(&self.raft, &reports, Some(node)).await;
            }
        }
    }

    /// Whether a member reports a nearly full disk, in which case it would transfer leadership back.
    async fn lacks_room(&self, node: NodeId) -> bool {
        let peer = self.roster.peers().into_iter().find(|peer| peer.node == node);
        match peer {
            Some(peer) => has_room(&*self.transport, &peer).await == Some(false),
            None => true,
        }
    }

    /// The voter in the best region, if that region is better than this member's and the voter could lead now.
    fn nearer_home(&self, reports: &PeerReports, metrics: &RaftMetrics<TypeConfig>) -> Option<NodeId> {
        let rank = |region: &str| place_of(region, &self.order);
        let last = metrics.last_log_index.unwrap_or(0);
        let has_the_log = |node: &NodeId| {
            let matched = metrics.replication.as_ref().and_then(|all| all.get(node)?.as_ref());
            matched.is_some_and(|matched| matched.index + BEHIND_MAX >= last)
        };
        let is_well = |node: &NodeId| {
            let report = reports.get(node).filter(|report| report.reachable);
            let status = report.and_then(|report| report.status.as_ref());
            status.is_some_and(|status| status.clock_verdict == ClockVerdict::Agrees)
        };
        let members = self.roster.members();
        let able =
            members.iter().filter(|member| member.votes && has_the_log(&member.id) && is_well(&member.id));
        let best = able.min_by_key(|member| (rank(&member.region), member.id))?;
        (rank(&best.region) < rank(self.region.as_str())).then_some(best.id)
    }
}

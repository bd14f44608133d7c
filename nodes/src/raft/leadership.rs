//! Tracks this node's view of the current leader.

use super::MusterRaft;
use crate::peers::PeerAddress;
use crate::raft_types::{TypeConfig, Vote, log_id};
use crate::supervisor::Supervisor;
use events::ids::NodeId;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::type_config::alias::{CommittedLeaderIdOf, WatchReceiverOf};
use openraft::vote::RaftLeaderId;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// openraft publishes a change of leadership in two steps, both within this time.
const SETTLES_WITHIN: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This node is the leader and has applied the first entry of its term, so it may timestamp entries.
    Here {
        leader: CommittedLeaderIdOf<TypeConfig>,
    },
    /// This node leads, but has not applied the first entry of its term yet.
    HereSoon,
    Elsewhere(PeerAddress),
    Nobody,
}

impl Leadership {
    #[must_use]
    pub fn now(raft: &MusterRaft) -> Self {
        Leadership::of(&raft.metrics().borrow_watched())
    }

    #[must_use]
    pub fn of(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let Some(leader) = metrics.current_leader else { return Leadership::Nobody };
        if leader != metrics.id {
            let node = metrics.membership_config.membership().get_node(&leader);
            return node.map_or(Leadership::Nobody, |node| {
                Leadership::Elsewhere(PeerAddress { node: leader, address: node.peers_address.clone() })
            });
        }
        if !metrics.state.is_leader() || !metrics.vote.is_committed() {
            return Leadership::Nobody;
        }
        let own = metrics.vote.leader_id().to_committed();
        match &metrics.last_applied {
            Some(applied) if *applied.committed_leader_id() == own => Leadership::Here { leader: own },
            _ => Leadership::HereSoon,
        }
    }

    #[must_use]
    pub fn is_here(&self) -> bool {
        matches!(self, Leadership::Here { .. } | Leadership::HereSoon)
    }
}

/// Moves this node to `term` as a follower without a leader. Returns false if it has already voted for a member in that
/// term, or is in a later one.
pub(crate) async fn vote_for_nobody(raft: &MusterRaft, term: u64) -> bool {
    /// No member has this ID.
    const NOBODY: NodeId = 0;
    let vote = Vote::new(term, NOBODY);
    let request =
        VoteRequest { vote, last_log_id: Some(log_id(term, 0)), leadership_transfer_from: Some(vote) };
    request_vote(raft, request).await.is_ok_and(|answer| answer.vote_granted)
}

/// Asks this node for its vote. A leadership transfer overrides the lease of whichever leader the node follows, because the
/// peer protocol does not say who authorized it.
pub(crate) async fn request_vote(
    raft: &MusterRaft,
    mut request: VoteRequest<TypeConfig>,
) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
    if let Some(leader) = &mut request.leadership_transfer_from {
        *leader = raft.with_raft_state(|state| *state.vote_ref()).await?;
    }
    raft.vote(request).await
}

/// Notifies only of changes of leadership. openraft's own metrics change several times with each entry and would wake
/// a waiting task each time. Clones share it.
#[derive(Clone)]
pub struct LeadershipWatch(watch::Receiver<Leadership>);

impl LeadershipWatch {
    /// Follows this Raft until it ends.
    #[must_use]
    pub fn start(supervisor: &Supervisor, raft: &MusterRaft) -> Self {
        let (publish, leadership) = watch::channel(Leadership::now(raft));
        supervisor.spawn_finite("leadership monitor", follow(raft.metrics(), raft.server_metrics(), publish));
        LeadershipWatch(leadership)
    }

    /// Whether this node leads.
    #[must_use]
    pub fn is_here(&self) -> bool {
        self.0.borrow().is_here()
    }

    /// Resolves once this node is the leader and has applied all committed entries. Returns false if Raft has stopped.
    pub async fn leads(&mut self) -> bool {
        self.0.wait_for(|now| matches!(now, Leadership::Here { .. })).await.is_ok()
    }

    /// Resolves once this node does not lead any more; false if Raft ended.
    pub async fn follows(&mut self) -> bool {
        self.0.wait_for(|now| !now.is_here()).await.is_ok()
    }

    /// Resolves once the leadership differs from that at the last call; false if Raft ended.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }

    /// Resolves once Raft ended.
    pub async fn ended(&mut self) {
        while self.changed().await {}
    }
}

async fn follow(
    mut all: WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
    mut server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    publish: watch::Sender<Leadership>,
) {
    let mut settled_at = Instant::now() + SETTLES_WITHIN;
    loop {
        let now = Leadership::of(&all.borrow_and_update());
        let soon = now == Leadership::HereSoon;
        publish.send_if_modified(|known| {
            let changed = *known != now;
            *known = now;
            changed
        });
        let unsettled = soon || Instant::now() < settled_at;
        let goes_on = tokio::select! {
            changed = server.changed() => {
                settled_at = Instant::now() + SETTLES_WITHIN;
                changed.is_ok()
            }
            changed = all.changed(), if unsettled => changed.is_ok(),
            () = sleep_until(settled_at), if unsettled && !soon => true,
        };
        if !goes_on {
            // Raft's final metrics may still show this node as the leader.
            publish.send_replace(Leadership::Nobody);
            return;
        }
    }
}

//! The first start after `muster cluster restore`.
//!
//! - Backups are of different moments, and a node cannot follow a leader that lacks what it knows as committed. So a
//!   restored node stands for election only once all voters have answered and none has a longer log.
//! - It then starts a new generation. Until then it serves no terminal, since it would take the sessions that the restore
//!   lost for copies.

use crate::clock_guard::ClockGuard;
use crate::peers::{PeerReply, PeerRequest, PeerTransport, Roster};
use crate::proposer::Proposer;
use crate::raft::MusterRaft;
use crate::raft_types::Vote;
use crate::shared_projector::SharedProjector;
use crate::storage::backup::{RestoreNote, generation_at};
use crate::storage::disk::Disk;
use crate::storage::json_file;
use events::ids::{ClusterId, NodeId};
use events::time::Timestamp;
use events::vocabulary::{ClusterCreated, Event};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use projector::Projector;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A follower proposes after this many checks with a leader, so that a restored leader comes first and one generation starts.
const FOLLOWER_CHECKS: u64 = 20;

/// The event that starts a new generation.
#[must_use]
pub fn new_generation(fold: &Projector, cluster: ClusterId, now: Timestamp) -> Event {
    let generation = generation_at(now).max(fold.generation().saturating_add(1));
    ClusterCreated { cluster, generation, heartbeat_millis: fold.heartbeat_millis() }.into()
}

pub struct AfterRestore {
    /// The note that the restore left.
    pub file: PathBuf,
    /// True until the generation has started.
    pub is_pending: Arc<AtomicBool>,
    pub cluster: ClusterId,
    pub node: NodeId,
    pub raft: MusterRaft,
    pub roster: Arc<Roster>,
    pub transport: Arc<dyn PeerTransport>,
    pub proposer: Proposer,
    pub projector: SharedProjector,
    pub clock_guard: Arc<ClockGuard>,
    pub disk: Arc<dyn Disk>,
}

impl AfterRestore {
    pub async fn run(self) {
        // A damaged note, or a clock that was set back since, must not keep the node from serving.
        let now = generation_at(self.clock_guard.now());
        let note = json_file::read::<RestoreNote>(&*self.disk, &self.file).ok().flatten();
        let note = note.unwrap_or(RestoreNote { generation: now, without: Vec::new() });
        let (mut checks_with_leader, mut reported) = (0, Vec::new());
        while self.projector.read(Projector::generation) < note.generation.min(now) {
            let (silent, is_longest) = self.compare_logs(&note.without).await;
            self.allow_election(silent.is_empty() && is_longest);
            if !silent.is_empty() && silent != reported {
                tracing::warn!(
                    nodes = ?silent,
                    "this node was restored, and waits for these members, whose logs may be longer. If one does not come back, \
                     stop this node and run `muster cluster restore` again with `--without`"
                );
                reported = silent;
            }
            checks_with_leader += u64::from(self.raft.metrics().borrow_watched().current_leader.is_some());
            if self.raft.is_leader() || checks_with_leader >= FOLLOWER_CHECKS {
                checks_with_leader = 0;
                self.start_generation().await;
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
        tracing::info!("the restored cluster has a new generation");
        self.allow_election(true);
        self.is_pending.store(false, Ordering::Relaxed);
        if let Err(error) = self.disk.remove(&self.file) {
            tracing::warn!(%error, file = %self.file.display(), "the note of the restore cannot be removed");
        }
    }

    /// The voters that do not answer, and whether no other has a longer log. A pre-vote changes nothing, and its answer
    /// names the peer's last entry.
    async fn compare_logs(&self, without: &[NodeId]) -> (Vec<NodeId>, bool) {
        let own = self.raft.data_metrics().borrow_watched().last_log;
        let (voters, mut silent, mut is_longest) = (self.roster.voters(), Vec::new(), true);
        for peer in self.roster.peers().iter().filter(|peer| voters.contains(&peer.node)) {
            let request = PeerRequest::PreVote(VoteRequest::new(Vote::new(0, self.node), None));
            match self.transport.call(peer, request, ANSWER_WITHIN).await {
                Ok(PeerReply::Vote(answer)) => is_longest &= answer.last_log_id <= own,
                _ if without.contains(&peer.node) => {}
                _ => silent.push(peer.node),
            }
        }
        (silent, is_longest)
    }

    fn allow_election(&self, is_allowed: bool) {
        self.raft.runtime_config().elect(is_allowed && !self.clock_guard.verdict().is_off());
    }

    async fn start_generation(&self) {
        let event = self.projector.read(|fold| new_generation(fold, self.cluster, self.clock_guard.now()));
        if let Ok(outcomes) = self.proposer.propose_events(&[event]).await {
            let _ = self.projector.applied().wait_for(|applied| *applied >= outcomes.index).await;
        }
    }
}

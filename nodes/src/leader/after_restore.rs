//! Handles the first start after `muster cluster restore`.
//!
//! - The nodes' backups were taken at different times, and a node cannot follow a leader that lacks entries that it
//!   knows to be committed. A restored node therefore stands for election only once all voters have answered and none
//!   has a longer log.
//! - A rebuilt node also waits until all voters have been rebuilt with the same members, and then logs the removal of
//!   the other members.
//! - The node then starts a new generation. Until then it serves no terminals, since it would mistake the sessions lost
//!   in the restore for clones.

use crate::clock_guard::ClockGuard;
use crate::peers::{PeerReply, PeerRequest, PeerTransport, Roster};
use crate::proposer::Proposer;
use crate::raft::MusterRaft;
use crate::raft_types::Vote;
use crate::shared_projector::SharedProjector;
use crate::storage::backup::{REBUILD_TERMS, RestoreNote, generation_at};
use crate::storage::disk::Disk;
use crate::storage::json_file;
use crate::telemetry::measures::Measures;
use crate::troubles::RESTORE_WAITS;
use events::ids::{ClusterId, NodeId};
use events::time::Timestamp;
use events::vocabulary::{ClusterCreated, Event, MemberRemoved};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use projector::Projector;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A follower proposes only after this many checks with a leader present, so that a restored leader goes first and only
/// one generation starts.
const FOLLOWER_CHECKS: u64 = 20;

/// The event that starts a new generation.
#[must_use]
pub fn new_generation(fold: &Projector, cluster: ClusterId, now: Timestamp) -> Event {
    let generation = generation_at(now).max(fold.generation().saturating_add(1));
    ClusterCreated { cluster, generation, heartbeat_millis: fold.heartbeat_millis() }.into()
}

pub struct AfterRestore {
    /// The marker file that the restore wrote.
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
    pub measures: Arc<Measures>,
}

/// How the logs of the other voters compare with this node's.
#[derive(Default)]
struct PeerLogs {
    silent: Vec<NodeId>,
    /// Voters that were not rebuilt, or were rebuilt with different members or a different last entry.
    mismatched: Vec<NodeId>,
    is_any_longer: bool,
    /// Too many voters are unreachable to proceed.
    lacks_majority: bool,
}

impl AfterRestore {
    pub async fn run(self) {
        // A damaged marker file, or a clock set back since the restore, must not keep the node from serving.
        let now = generation_at(self.clock_guard.now());
        let note = json_file::read::<RestoreNote>(&*self.disk, &self.file).ok().flatten();
        let note = note.unwrap_or(RestoreNote { generation: now, ..RestoreNote::default() });
        let mut checks_with_leader = 0;
        self.measures.troubles.set(
            &RESTORE_WAITS,
            Some("it was restored from a backup, and is contacting the other members".to_owned()),
        );
        while self.projector.read(Projector::generation) < note.generation.min(now) {
            let peers = self.compare_logs(&note).await;
            let obstacle = peers.obstacle();
            self.allow_election(obstacle.is_none() && !peers.is_any_longer);
            self.measures.troubles.set(&RESTORE_WAITS, obstacle);
            checks_with_leader += u64::from(self.raft.metrics().borrow_watched().current_leader.is_some());
            if self.raft.is_leader() || checks_with_leader >= FOLLOWER_CHECKS {
                checks_with_leader = 0;
                self.start_generation(&note).await;
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
        tracing::info!("the restored cluster has a new generation");
        self.measures.troubles.set(&RESTORE_WAITS, None);
        self.allow_election(true);
        self.is_pending.store(false, Ordering::Relaxed);
        if let Err(error) = self.disk.remove(&self.file) {
            tracing::warn!(%error, file = %self.file.display(), "cannot remove the restore marker file");
        }
    }

    /// A pre-vote changes nothing, and its answer names the peer's last entry.
    async fn compare_logs(&self, note: &RestoreNote) -> PeerLogs {
        let own = self.raft.data_metrics().borrow_watched().last_log;
        let (voters, mut peers) = (self.roster.voters(), PeerLogs::default());
        for peer in self.roster.peers().iter().filter(|peer| voters.contains(&peer.node)) {
            let request = PeerRequest::PreVote(VoteRequest::new(Vote::new(0, self.node), None));
            match self.transport.call(peer, request, ANSWER_WITHIN).await {
                Ok(PeerReply::Vote(answer)) => {
                    let term = answer.last_log_id.map_or(0, |last| last.leader_id.term);
                    match note.rebuilt_in_term {
                        // A later term belongs to a leader that the new members have elected.
                        Some(own) if term != own && term < own + REBUILD_TERMS => {
                            peers
                                .mismatched
                                .extend(Some(peer.node).filter(|node| !note.without.contains(node)));
                        }
                        _ => peers.is_any_longer |= answer.last_log_id > own,
                    }
                }
                _ if note.without.contains(&peer.node) => {}
                _ => peers.silent.push(peer.node),
            }
        }
        let absent = voters.iter().filter(|node| peers.silent.contains(node) || note.without.contains(node));
        PeerLogs { lacks_majority: 2 * absent.count() >= voters.len(), ..peers }
    }

    fn allow_election(&self, is_allowed: bool) {
        self.raft.runtime_config().elect(is_allowed && !self.clock_guard.verdict().is_off());
    }

    async fn start_generation(&self, note: &RestoreNote) {
        let (mut events, voters) = (Vec::new(), self.roster.voters());
        self.projector.read(|fold| {
            if note.rebuilt_in_term.is_some() {
                let added = fold.members().filter(|(_, place)| place.is_some()).map(|(node, _)| node);
                let former: BTreeSet<_> = added.chain(note.former_members.iter().copied()).collect();
                events.extend(former.difference(&voters).map(|&node| {
                    let (by, reason) =
                        ("restore".to_owned(), "not a member of the restored cluster".to_owned());
                    Event::from(MemberRemoved { node, by, reason })
                }));
            }
            events.push(new_generation(fold, self.cluster, self.clock_guard.now()));
        });
        if let Ok(outcomes) = self.proposer.propose_events(&events).await {
            let _ = self.projector.applied().wait_for(|applied| *applied >= outcomes.index).await;
        }
    }
}

impl PeerLogs {
    /// Why no election may be held yet.
    fn obstacle(&self) -> Option<String> {
        let list = |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",");
        let what = match (&self.mismatched[..], &self.silent[..]) {
            ([], []) => return None,
            ([], silent) if self.lacks_majority => {
                format!("is waiting for node {}, because it needs a quorum", list(silent))
            }
            ([], silent) => {
                format!(
                    "is waiting for node {0}, which may have a longer log (`--without {0}`)",
                    list(silent)
                )
            }
            (mismatched, _) => format!(
                "node {} was not restored with the same `--until` and `[[members]]`; restore it that way, and pass its old data \
                 directory as `--also`",
                list(mismatched)
            ),
        };
        Some(format!("it was restored from a backup, and {what}"))
    }
}

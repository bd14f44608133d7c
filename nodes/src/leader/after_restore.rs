//! Handles the first start after `muster backup restore`.
//!
//! - The nodes' backups were taken at different times, and a node cannot follow a leader that lacks entries that it
//!   knows to be committed. A restored node therefore stands for election only once all voters have answered and none
//!   has a longer log.
//! - A rebuilt node also waits until all voters have been rebuilt with the same members, and then logs the removal of
//!   the other members.
//! - One member then starts a new generation, unless the predecessor is still running. Until then the node serves no
//!   terminals, since it would mistake the sessions lost in the restore for clones.
//! - The node then stays closed until the [selected changes](super::repeat) are logged again.

use super::generation::Generations;
use super::repeat::Repeater;
use crate::peers::{PeerReply, PeerRequest};
use crate::proposer::Proposer;
use crate::raft::MusterRaft;
use crate::raft::leadership::{Leadership, LeadershipWatch};
use crate::raft_types::Vote;
use events::ids::{Generation, NodeId};
use nodes_api::health_issues::RESTORE_WAITS;
use nodes_storage::backup::{REBUILD_TERMS, RESTORED_FILE, RestoreNote, generation_at};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_EVERY: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A follower waits this long before it starts the generation, so that it knows the state of the other members.
const FOLLOWER_WAITS: Duration = Duration::from_secs(2);

pub struct AfterRestore {
    pub generations: Generations,
    pub raft: MusterRaft,
    pub leadership: LeadershipWatch,
    pub proposer: Proposer,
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
        let Generations { config, fence, projector, clock_guard, disk, .. } = &self.generations;
        // A damaged marker file, or a clock set back since the restore, must not keep the node from serving.
        let now = generation_at(clock_guard.now());
        let note =
            self.generations.restore_note().unwrap_or(RestoreNote { generation: now, ..Default::default() });
        let note = RestoreNote { generation: note.generation.min(now), ..note };
        let (health_issues, parent) = (&projector.measures().health_issues, fence.generation());
        let usual = || "it was restored from a backup, and is contacting the other nodes".to_owned();
        health_issues.set(&RESTORE_WAITS, Some(usual()));
        let (mut responsible_since, mut chosen) = (None, None);
        let repeater = Repeater {
            generations: &self.generations,
            raft: &self.raft,
            proposer: &self.proposer,
            note: &note,
        };
        while !self.has_new_generation(&note) {
            let mut peers = self.compare_logs(&note).await;
            if peers.silent.is_empty() {
                peers.silent = repeater.collect().await.silent;
            }
            if peers.mismatched.is_empty() {
                peers.mismatched = fence.selections.contradicting();
            }
            let obstacle = peers.obstacle();
            fence.selections.set_complete(obstacle.is_none());
            self.allow_election(obstacle.is_none() && !peers.is_any_longer);
            health_issues.set(&RESTORE_WAITS, Some(obstacle.unwrap_or_else(usual)));
            responsible_since = self.is_responsible().then(|| responsible_since.unwrap_or_else(Instant::now));
            let is_due =
                responsible_since.is_some_and(|it| self.raft.is_leader() || it.elapsed() >= FOLLOWER_WAITS);
            if is_due && fence.may_start_generation() && !self.has_new_generation(&note) {
                // A retry proposes the same generation, which the projector then ignores.
                let generation = chosen.filter(|it| Some(it) >= fence.known_generations().last());
                self.start(*chosen.insert(generation.unwrap_or_else(|| self.generations.next(&note))), &note)
                    .await;
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
        tracing::info!("the restored cluster has a new generation");
        self.allow_election(true);
        repeater.run().await;
        fence.propose_takeover(self.generations.takeover(parent, &note).await);
        health_issues.set(&RESTORE_WAITS, None);
        if let Err(error) =
            fence.save().await.and_then(|()| disk.remove(&config.data_directory.join(RESTORED_FILE)))
        {
            tracing::warn!(%error, "cannot record the end of the restore");
        }
    }

    /// A surviving member may have a generation that the restore did not find. Unless the log was rebuilt, only the time
    /// of the restore shows that such a generation is not the new one.
    fn has_new_generation(&self, note: &RestoreNote) -> bool {
        let own = self.generations.fence.generation();
        let ignores_time = note.rebuilt_in_term.is_some() || self.generations.clock_guard.verdict().is_off();
        match note.seen.last() {
            Some(seen) => own > *seen && (ignores_time || own >= note.generation),
            None => own >= note.generation,
        }
    }

    /// A restored leader starts the generation. Under any other leader, the restored member with the lowest ID does.
    fn is_responsible(&self) -> bool {
        let Generations { config, fence, roster, reports, .. } = &self.generations;
        let leader = match Leadership::now(&self.raft) {
            Leadership::Here { .. } => return true,
            Leadership::HereSoon | Leadership::Nobody => return false,
            Leadership::Elsewhere(leader) => leader.node,
        };
        // The restored vote names the leader at the time of the backup.
        let report = reports.borrow().get(&leader).filter(|report| report.reachable).cloned();
        let is_elected = report.and_then(|report| report.status).is_some_and(|it| it.leader == Some(leader));
        let (own, peers) = (fence.generation(), roster.peers());
        let sightings = fence.sightings.lock();
        let mut members = peers.iter().filter_map(|peer| sightings.member(peer.node));
        is_elected
            && !members.any(|it| {
                it.generation > own || it.is_restoring && (it.node == leader || it.node < config.node)
            })
    }

    /// A pre-vote changes nothing, and its answer names the peer's last entry.
    async fn compare_logs(&self, note: &RestoreNote) -> PeerLogs {
        let Generations { config, roster, transport, .. } = &self.generations;
        let own = self.raft.data_metrics().borrow_watched().last_log;
        let (voters, mut peers) = (roster.voters(), PeerLogs::default());
        for peer in roster.peers().iter().filter(|peer| voters.contains(&peer.node)) {
            let request = PeerRequest::PreVote(VoteRequest::new(Vote::new(0, config.node), None));
            match transport.call(peer, request, ANSWER_WITHIN).await {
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
        self.raft.runtime_config().elect(is_allowed && !self.generations.clock_guard.verdict().is_off());
    }

    async fn start(&self, generation: Generation, note: &RestoreNote) {
        let (events, mut leadership) = (self.generations.events(generation, note), self.leadership.clone());
        let commit = async {
            if let Ok(outcomes) = self.proposer.propose_events(&events).await {
                let _ =
                    self.generations.projector.applied().wait_for(|applied| *applied >= outcomes.index).await;
            }
        };
        tokio::select! {
            biased;
            // The next leader starts a generation itself, so this one must not be forwarded to it.
            _ = leadership.follows(), if self.leadership.is_here() => {}
            () = commit => {}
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
                "node {} was not restored with the same `--until`, `--repeat`, `--rehearsal`, `[[members]]` and version; restore it that way, and pass its old data \
                 directory as `--also`",
                list(mismatched)
            ),
        };
        Some(format!("it was restored from a backup, and {what}"))
    }
}

//! Exchanges sightings with the other members, and rejoins the cluster after a disk rollback.

use super::guard::{DiskGuard, DiskState};
use super::sightings::{SIGHTINGS_FILE, Sightings};
use crate::peers::message::DiskReport;
use crate::peers::watch::{ASK_EVERY, PeerReports};
use crate::peers::{PeerAddress, PeerReply, PeerRequest};
use crate::raft::MusterRaft;
use crate::raft::leadership::vote_for_nobody;
use crate::raft_types::{LogId, Vote};
use events::ids::NodeId;
use futures::future::join_all;
use nodes_storage::backup::RESTORED_FILE;
use nodes_storage::json_file;
use openraft::raft::VoteRequest;
use platform::ticks;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Sightings are written this often.
const WRITE_EVERY: Duration = Duration::from_secs(5);
/// A node that catches up checks this often whether it is done.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// After all nodes were stopped, a majority with rolled-back disks waits this long for the rest. It then proceeds,
/// because this is how operators restore a cluster from their own disk copies.
const WAIT_FOR_ALL: Duration = Duration::from_secs(10);
/// The number of terms that such a majority skips. An absent voter cannot have reached the new term, so it cannot
/// replace the new leader.
const TERMS_SKIPPED: u64 = 1_000;

pub struct DiskTask {
    pub guard: Arc<DiskGuard>,
    pub raft: MusterRaft,
    pub reports: watch::Receiver<Arc<PeerReports>>,
}

impl DiskTask {
    /// Never returns.
    pub async fn run(self) {
        let guard = &self.guard;
        let mut written = (Instant::now(), Sightings::default());
        let mut majority_since = None;
        loop {
            let reports = self.exchange_with_all().await;
            guard.state.send_if_modified(|state| {
                let is_first = *state == DiskState::Unchecked;
                is_first.then(|| *state = DiskState::Current).is_some()
            });
            self.follow_absent();
            self.write(&mut written).await;
            let state = guard.state.borrow().clone();
            let pause = match state {
                DiskState::Waits { .. } => {
                    // The record of the rollback must survive a restart, since the log will soon look current.
                    if written.1.own.is_some() {
                        self.ask_voters(&reports, &mut majority_since).await;
                    }
                    CHECK_EVERY
                }
                DiskState::CatchesUp { term, .. } => {
                    self.finish_from(term);
                    CHECK_EVERY
                }
                DiskState::Unchecked | DiskState::Current | DiskState::LeftOut { .. } => ASK_EVERY,
            };
            ticks::next(pause).await;
        }
    }

    async fn exchange_with_all(&self) -> Vec<DiskReport> {
        let peers = self.guard.roster.peers();
        let own = self.guard.synced(&self.raft);
        join_all(peers.iter().map(|peer| self.guard.exchange(peer, own)))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Notices the end of a restore, and voters that are back or removed.
    fn follow_absent(&self) {
        let guard = &self.guard;
        if guard.is_restoring() && guard.disk.open_read(&guard.data.join(RESTORED_FILE)).is_err() {
            guard.settled_term.store(guard.held().term, Ordering::Relaxed);
        }
        if *guard.state.borrow() != DiskState::Current {
            return;
        }
        let (reports, voters, term) =
            (self.reports.borrow().clone(), guard.roster.voters(), guard.held().term);
        let is_back = |node: &NodeId| {
            let status = reports.get(node).and_then(|report| report.status.as_ref());
            status.is_some_and(|status| status.term >= term && status.leader.is_some())
        };
        guard.sightings.lock().without.retain(|node| voters.contains(node) && !is_back(node));
    }

    /// Writes the sightings if they changed. Changes about this node's own disk are written immediately.
    async fn write(&self, (at, written): &mut (Instant, Sightings)) {
        let now = self.guard.sightings.lock().clone();
        let outline = |it: &Sightings| (it.own.map(|own| own.is_recent), it.without.clone());
        if now == *written || outline(&now) == outline(written) && at.elapsed() < WRITE_EVERY {
            return;
        }
        let (disk, file, text) = (self.guard.disk.clone(), self.guard.data.join(SIGHTINGS_FILE), now.clone());
        *at = Instant::now();
        match tokio::task::spawn_blocking(move || json_file::persist(&*disk, &file, &text)).await {
            Ok(Ok(())) => *written = now,
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot store this node's record of the members' disk states")
            }
            Err(_) => {}
        }
    }

    /// Asks every voter for its term and its last entry. A candidate stores its term before it asks for votes, and an entry
    /// that was committed with this node's acknowledgement is in another voter's log too.
    async fn ask_voters(&self, reports: &[DiskReport], majority_since: &mut Option<Instant>) {
        let voters = self.other_voters(reports);
        let answers = join_all(voters.iter().map(|voter| self.standing_of(voter))).await;
        let unanswered = voters.iter().zip(&answers).filter(|(_, answer)| answer.is_none());
        let silent: BTreeSet<NodeId> = unanswered.map(|(voter, _)| voter.node).collect();
        let is_majority = 2 * silent.len() <= voters.len();
        let was_seen_by_running = self.guard.sightings.lock().own.is_none_or(|own| own.is_recent);
        *majority_since = is_majority.then(|| majority_since.unwrap_or_else(Instant::now));
        let has_waited = majority_since.is_some_and(|since| since.elapsed() >= WAIT_FOR_ALL);
        if !silent.is_empty() && (was_seen_by_running || !has_waited) {
            return self.enter(DiskState::Waits { silent });
        }
        let (terms, logs): (Vec<u64>, Vec<_>) = answers.into_iter().flatten().unzip();
        let highest = terms.into_iter().fold(self.guard.held().term, u64::max);
        let term = highest.saturating_add(if silent.is_empty() { 1 } else { TERMS_SKIPPED });
        if !vote_for_nobody(&self.raft, term).await {
            return;
        }
        self.guard.sightings.lock().without.extend(silent);
        *majority_since = None;
        self.guard.settled_term.store(term, Ordering::Relaxed);
        self.enter(DiskState::CatchesUp { term, longest: logs.into_iter().flatten().max() });
    }

    /// The voters according to the member with the most entries, since the membership may have changed after the disk
    /// copy was made.
    fn other_voters(&self, reports: &[DiskReport]) -> Vec<PeerAddress> {
        let own = self.guard.held().index;
        let later = reports.iter().filter_map(|report| Some((report.own?.index, &report.voters)));
        let voters = later.filter(|(index, _)| *index > own).max().map(|(_, voters)| voters.clone());
        let voters: BTreeMap<NodeId, String> = voters.unwrap_or_else(|| {
            let members = self.guard.roster.members().into_iter().filter(|member| member.votes);
            members.map(|member| (member.id, member.address)).collect()
        });
        let others = voters.into_iter().filter(|(node, _)| node != self.raft.node_id());
        others.map(|(node, address)| PeerAddress { node, address }).collect()
    }

    /// A pre-vote changes nothing, and members of every version answer it with their term and their last entry.
    async fn standing_of(&self, voter: &PeerAddress) -> Option<(u64, Option<LogId>)> {
        let request = PeerRequest::PreVote(VoteRequest::new(Vote::new(0, *self.raft.node_id()), None));
        match self.guard.transport.call(voter, request, 2 * ASK_EVERY).await {
            Ok(PeerReply::Vote(answer)) => Some((answer.vote.leader_id.term, answer.last_log_id)),
            Ok(_) | Err(_) => None,
        }
    }

    /// A leader of `term` or later has all committed entries, and they precede its own. The other members may elect a
    /// leader in `term` itself, in which case no further election follows.
    fn finish_from(&self, term: u64) {
        let flushed = self.raft.watch_log_progress().get().and_then(|flushed| flushed.last_log_id);
        if flushed.is_some_and(|last| last.leader_id.term >= term) {
            self.guard.sightings.lock().own = None;
            self.enter(DiskState::Current);
            tracing::warn!("this node has caught up from its older disk, and is participating again");
        }
    }

    /// A node never leaves the `LeftOut` state.
    fn enter(&self, next: DiskState) {
        self.guard.state.send_if_modified(|state| {
            !matches!(state, DiskState::LeftOut { .. }) && std::mem::replace(state, next.clone()) != next
        });
    }
}

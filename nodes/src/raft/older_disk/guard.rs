//! Tracks whether this node's disk was rolled back, and blocks Raft RPCs accordingly.

use super::sightings::{SIGHTINGS_FILE, Sightings};
use crate::peers::message::{DiskReport, OnDisk, Sighting};
use crate::peers::watch::ASK_EVERY;
use crate::peers::{PeerAddress, PeerError, PeerReply, PeerRequest, PeerTransport, Reply, Roster};
use crate::raft::MusterRaft;
use crate::raft::log_store::{id_from_log, vote_from_log};
use crate::raft_format::AppendReply;
use crate::raft_types::{LogId, TypeConfig, Vote};
use crate::rare_log::RareLog;
use crate::shared_projector::SharedProjector;
use events::ids::{LogIndex, NodeId};
use nodes_storage::backup::RESTORED_FILE;
use nodes_storage::disk::Disk;
use nodes_storage::log::DurableLog;
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// The other members have not been asked yet. Raft RPCs wait.
    Unchecked,
    Current,
    /// The disk was rolled back. The node does not participate until these voters answer.
    Waits {
        silent: BTreeSet<NodeId>,
    },
    /// The node follows leaders from `term` on, and votes only for a candidate whose log reaches `longest`.
    CatchesUp {
        term: u64,
        longest: Option<LogId>,
    },
    /// The other members continued without entries that this node knows to be committed. The node does not participate,
    /// so that its disk keeps those entries.
    LeftOut {
        committed: LogIndex,
    },
}

/// The disk was written by `muster backup restore`, and the new generation has not started. A restore has its own
/// rules.
const RESTORING: u64 = u64::MAX;

pub struct DiskGuard {
    pub(super) log: Arc<DurableLog>,
    projector: SharedProjector,
    pub(super) transport: Arc<dyn PeerTransport>,
    pub(super) roster: Arc<Roster>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) data: PathBuf,
    pub(super) state: watch::Sender<DiskState>,
    pub(super) sightings: Mutex<Sightings>,
    /// The members with which sightings were exchanged since the start.
    met: Mutex<BTreeSet<NodeId>>,
    /// Whether each member's committed entries differ from this node's.
    pub(super) differences: Mutex<BTreeMap<NodeId, bool>>,
    /// The term in which the node rejoined. Sightings from earlier terms are resolved. [`RESTORING`] resolves all of
    /// them.
    pub(super) settled_term: AtomicU64,
    /// Whether an append from a leader has matched the log since startup.
    has_followed: AtomicBool,
    reverted: RareLog,
}

impl DiskGuard {
    #[must_use]
    pub fn open(
        (log, projector): (Arc<DurableLog>, SharedProjector),
        (transport, roster): (Arc<dyn PeerTransport>, Arc<Roster>),
        (disk, data): (Arc<dyn Disk>, PathBuf),
    ) -> Self {
        let (sightings, settled_term) = match disk.open_read(&data.join(RESTORED_FILE)) {
            Ok(_) => (Sightings::default(), RESTORING),
            Err(_) => (Sightings::read(&*disk, &data.join(SIGHTINGS_FILE)), 0),
        };
        let state = match sightings.own {
            Some(_) => DiskState::Waits { silent: BTreeSet::new() },
            None => DiskState::Unchecked,
        };
        DiskGuard {
            log,
            projector,
            transport,
            roster,
            disk,
            data,
            state: watch::Sender::new(state),
            sightings: Mutex::new(sightings),
            met: Mutex::default(),
            differences: Mutex::default(),
            settled_term: settled_term.into(),
            has_followed: false.into(),
            reverted: RareLog::default(),
        }
    }

    #[must_use]
    pub fn state(&self) -> watch::Receiver<DiskState> {
        self.state.subscribe()
    }

    /// The voters that were absent when this node resumed from a rolled-back disk. Entries that only they have are
    /// lost.
    #[must_use]
    pub fn went_on_without(&self) -> BTreeSet<NodeId> {
        self.sightings.lock().without.clone()
    }

    pub(super) fn is_restoring(&self) -> bool {
        self.settled_term.load(Ordering::Relaxed) == RESTORING
    }

    /// Answers a member's report with this node's.
    #[must_use]
    pub fn answer(&self, from: NodeId, theirs: &DiskReport, raft: &MusterRaft) -> DiskReport {
        // Build the reply first, since the member's report may replace the sighting that the reply contains.
        let answer = self.report_for(from, self.synced(raft));
        self.hear(from, theirs);
        answer
    }

    /// The reply to a call that must not reach Raft.
    pub async fn refusal(&self, from: NodeId, request: &PeerRequest) -> Option<PeerReply> {
        let candidates_log = match request {
            PeerRequest::Vote(rpc) | PeerRequest::PreVote(rpc) => Some(rpc.last_log_id),
            PeerRequest::Append(_)
            | PeerRequest::Snapshot(_)
            | PeerRequest::TransferLeader(_)
            | PeerRequest::LogStatus => None,
            _ => return None,
        };
        if let PeerRequest::Append(rpc) = request
            && self.differs_from(from) != Some(true)
        {
            self.examine(from, rpc);
        }
        if !self.met.lock().contains(&from) {
            // A caller that cannot be reached sends its own report within a second, so this is tried only once.
            if let Some(caller) = self.roster.peers().iter().find(|peer| peer.node == from) {
                self.exchange(caller, None).await;
            }
            self.met.lock().insert(from);
        }
        let state = self.checked().await;
        if self.differs_from(from) == Some(true) {
            return Some(PeerReply::Refused("the two nodes have different committed entries".to_owned()));
        }
        let is_from_leader = matches!(request, PeerRequest::Append(_) | PeerRequest::Snapshot(_));
        match (state, candidates_log) {
            (DiskState::Current, _) => None,
            (DiskState::CatchesUp { .. }, None) if is_from_leader => None,
            (DiskState::CatchesUp { longest, .. }, Some(log)) if log >= longest => None,
            // Another member with a rolled-back disk needs this node's term and last entry.
            (_, Some(_)) => {
                let standing = self.log.standing();
                let vote = standing.vote.map_or(Vote::new(0, from), vote_from_log);
                Some(PeerReply::Vote(VoteResponse::new(vote, standing.last.map(id_from_log), false)))
            }
            (_, None) => {
                Some(PeerReply::Refused("this node's disk is inconsistent with the cluster's log".to_owned()))
            }
        }
    }

    /// Whether this node may send one of Raft's calls.
    async fn may_send(&self, to: &PeerAddress, request: &PeerRequest) -> bool {
        let is_met = self.met.lock().contains(&to.node);
        if !is_met {
            self.exchange(to, None).await;
        }
        match (self.checked().await, request) {
            _ if self.differs_from(to.node) == Some(true) => false,
            (DiskState::CatchesUp { longest, .. }, PeerRequest::Vote(rpc) | PeerRequest::PreVote(rpc)) => {
                rpc.last_log_id >= longest
            }
            (state, _) => matches!(state, DiskState::Current | DiskState::CatchesUp { .. }),
        }
    }

    async fn checked(&self) -> DiskState {
        let mut state = self.state();
        let checked = state.wait_for(|state| *state != DiskState::Unchecked).await;
        checked.map_or(DiskState::Unchecked, |state| state.clone())
    }

    /// Sends this node's report to a member, and returns that of the member.
    pub(super) async fn exchange(&self, peer: &PeerAddress, own: Option<OnDisk>) -> Option<DiskReport> {
        let request = PeerRequest::Disks(self.report_for(peer.node, own));
        let Ok(PeerReply::Disks(theirs)) = self.transport.call(peer, request, ASK_EVERY).await else {
            return None;
        };
        if self.differs_from(peer.node) != Some(false) {
            self.compare_history(peer).await;
        }
        self.hear(peer.node, &theirs);
        Some(theirs)
    }

    fn report_for(&self, member: NodeId, own: Option<OnDisk>) -> DiskReport {
        let voters = self.roster.members().into_iter().filter(|member| member.votes);
        DiskReport {
            own,
            yours: self.sightings.lock().of(member),
            voters: voters.map(|member| (member.id, member.address)).collect(),
        }
    }

    fn hear(&self, from: NodeId, theirs: &DiskReport) {
        if let Some(held) = theirs.own {
            self.sightings.lock().see(from, held);
        }
        if let Some(seen) = theirs.yours {
            self.compare(from, seen);
        }
        self.met.lock().insert(from);
    }

    /// The last entry that is both synced and committed. Entries of one term come from one leader, so the lower of the
    /// two positions satisfies both.
    pub(super) fn synced(&self, raft: &MusterRaft) -> Option<OnDisk> {
        let flushed = raft.watch_log_progress().get()?;
        let (last, committed) = (flushed.last_log_id?, self.log.standing().committed?);
        let held = OnDisk { term: flushed.vote.leader_id.term, index: last.index.min(committed.index) };
        (last.leader_id.term == committed.term).then_some(held)
    }

    /// The position that is on disk or about to be. A snapshot is applied before the log records it.
    pub(super) fn held(&self) -> OnDisk {
        let applied = self.projector.read(|fold| fold.applied());
        let standing = self.log.standing();
        let index = standing.last.map_or(0, |last| last.index).max(applied);
        OnDisk { term: standing.vote.map_or(0, |vote| vote.term), index }
    }

    fn compare(&self, witness: NodeId, seen: Sighting) {
        let held = self.held();
        if held.covers(seen.held) || seen.held.term < self.settled_term.load(Ordering::Relaxed) {
            return;
        }
        self.state.send_if_modified(|state| {
            let is_news = matches!(state, DiskState::Unchecked | DiskState::Current);
            if is_news || seen.is_recent && matches!(state, DiskState::Waits { .. }) {
                self.sightings.lock().own = Some(seen);
            }
            if is_news {
                tracing::error!(
                    witness,
                    ?held,
                    seen = ?seen.held,
                    "this node restarted with an older copy of its disk; it will not vote or acknowledge \
                     entries until every voter has responded, and will then catch up"
                );
                *state = DiskState::Waits { silent: BTreeSet::new() };
            }
            is_news
        });
    }

    /// Compares a leader's append with the log. This needs no report, so it works with leaders of every version.
    fn examine(&self, leader: NodeId, rpc: &AppendEntriesRequest<TypeConfig>) {
        let (standing, term) = (self.log.standing(), rpc.vote.leader_id.term);
        if standing.vote.is_some_and(|vote| vote.term > term) {
            return;
        }
        // An empty append starts after the entry that this node acknowledged. Later ones may overtake an append in
        // flight.
        if !self.has_followed.load(Ordering::Relaxed) {
            let (held, follows) = (self.held(), rpc.prev_log_id.map_or(0, |id| id.index));
            if follows <= held.index {
                self.has_followed.store(true, Ordering::Relaxed);
            } else if rpc.entries.is_empty() {
                self.compare(leader, Sighting { held: OnDisk { term, index: follows }, is_recent: true });
            }
        }
        let Some(committed) = standing.committed.map(id_from_log) else { return };
        let entries = rpc.entries.iter().map(|entry| entry.log_id);
        let mut leaders = entries.chain(rpc.prev_log_id).chain(rpc.leader_commit);
        if leaders.any(|id| !fit_one_log(id, committed)) {
            self.state.send_replace(DiskState::LeftOut { committed: committed.index });
        }
    }
}

/// Within one log, terms never decrease and each index has one entry.
fn fit_one_log(one: LogId, other: LogId) -> bool {
    one.cmp(&other) == one.index.cmp(&other.index)
}

/// The transport for outgoing Raft RPCs.
pub struct GuardedTransport(pub Arc<DiskGuard>);

impl GuardedTransport {
    async fn admit(&self, to: &PeerAddress, request: &PeerRequest) -> Result<(), PeerError> {
        match self.0.may_send(to, request).await {
            true => Ok(()),
            false => Err(PeerError::Unreachable {
                node: to.node,
                why: "this node is not participating in the cluster".to_owned(),
            }),
        }
    }
}

impl PeerTransport for GuardedTransport {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        Box::pin(async move {
            self.admit(to, &request).await?;
            let is_heartbeat = matches!(&request, PeerRequest::Append(rpc) if rpc.entries.is_empty());
            let reply = self.0.transport.call(to, request, within).await?;
            // The member may have restarted with another history.
            if matches!(reply, PeerReply::Refused(_)) {
                self.0.differences.lock().remove(&to.node);
            }
            // The member's process was rolled back together with its disk.
            if is_heartbeat
                && matches!(reply, PeerReply::Append(AppendReply::Conflict))
                && self.0.reverted.may_speak().is_some()
            {
                tracing::error!(
                    node = to.node,
                    "a member restarted with an older copy of its disk; resending the lost entries"
                );
                self.0.exchange(to, None).await;
            }
            Ok(reply)
        })
    }

    fn call_in_order<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        Box::pin(async move {
            self.admit(to, &request).await?;
            self.0.transport.call_in_order(to, request, within).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::log_id;

    #[test]
    fn entries_fit_one_log_unless_a_later_term_comes_first() {
        let fits = |term, index| fit_one_log(log_id(term, index), log_id(5, 100));
        assert!(fits(5, 100) && fits(5, 7) && fits(4, 99) && fits(5, 101) && fits(9, 101));
        assert!(!fits(6, 100) && !fits(4, 100) && !fits(6, 99) && !fits(4, 101));
    }
}

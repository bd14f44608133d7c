//! Handles RPCs from the other members.

use super::blocking::blocking;
use super::ranges::archive_lacks;
use crate::authorizers::AuthorizerRegistry;
use crate::clock_guard::{ClockGuard, ClockVerdict};
use crate::leader::home::LeadershipHold;
use crate::leader::succession::LeaderHeard;
use crate::leader::transfer;
use crate::peers::message::{
    CommittedEntry, ForwardedBatch, LogStatus, RANGE_BYTES_TARGET, SnapshotChunk, SnapshotReceipt,
};
use crate::peers::watch::PeerReports;
use crate::peers::{PeerReply, PeerRequest, PeerService, PeerStatus};
use crate::proposer::{ProposeError, Proposer};
use crate::raft::MusterRaft;
use crate::raft::inbound::{Inbound, Progress};
use crate::raft::leadership::request_vote;
use crate::raft::older_disk::DiskGuard;
use crate::raft::snapshot::other_level;
use crate::raft::snapshot_bytes::SnapshotBytes;
use crate::raft_types::{LogId, TypeConfig, Vote};
use crate::shared_projector::SharedProjector;
use crate::telemetry::trace::continue_from;
use crate::webhooks::Cursors;
use bytes::Bytes;
use events::ids::{LogIndex, NodeId};
use futures::future::BoxFuture;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::log::DurableLog;
use nodes_storage::node_history::NodeHistory;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest};
use openraft::type_config::alias::SnapshotOf;
use platform::clock::Clock;
use projector::{SNAPSHOT_LEVEL_BYTES, SNAPSHOT_VERSION};
use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::Instrument;

/// Answers peers for one node.
pub struct PeerHandler {
    pub held: LeadershipHold,
    pub heard: LeaderHeard,
    pub raft: MusterRaft,
    pub proposer: Proposer,
    pub projector: SharedProjector,
    pub clock: Arc<dyn Clock>,
    pub clock_guard: Arc<ClockGuard>,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub inbound: Inbound,
    pub disk_guard: Arc<DiskGuard>,
    pub log: Arc<DurableLog>,
    /// For peers that repair their log.
    pub archive: Arc<NodeHistory>,
    pub history_start: Arc<super::history_start::HistoryStartService>,
    pub webhook_cursors: Arc<Cursors>,
    pub authorizers: Arc<AuthorizerRegistry>,
    pub disk_space: watch::Receiver<DiskSpace>,
}

impl PeerHandler {
    /// This node's report about itself.
    #[must_use]
    pub fn status(&self) -> PeerStatus {
        // Cloned at once, since a longer borrow would block Raft.
        let metrics = self.raft.metrics().borrow_watched().clone();
        PeerStatus {
            node: metrics.id,
            clock: self.clock.now(),
            initialized: metrics.last_log_index.is_some() || metrics.snapshot.is_some(),
            term: metrics.current_term,
            leader: metrics.current_leader,
            applied: self.projector.read(|fold| fold.applied()),
            level: self.projector.read(|fold| fold.level()),
            digests: self.projector.digests(),
            clock_verdict: self.clock_guard.verdict(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    async fn receive(&self, from: NodeId, request: PeerRequest) -> PeerReply {
        if let Some(other) = speaks_for(&request).filter(|&named| named != from) {
            tracing::warn!(from, other, "rejected a request that a peer sent on behalf of another node");
            return PeerReply::Stopped(format!("node {from} cannot send requests on behalf of node {other}"));
        }
        if let Some(refusal) = self.disk_guard.refusal(from, &request).await {
            return refusal;
        }
        match request {
            PeerRequest::Append(rpc) => {
                self.heard.just_now();
                or_stopped(self.raft.append_entries(rpc).await, |result| PeerReply::Append(result.into()))
            }
            PeerRequest::Vote(rpc) => or_stopped(request_vote(&self.raft, rpc).await, PeerReply::Vote),
            PeerRequest::PreVote(rpc) => or_stopped(self.raft.pre_vote(rpc).await, PeerReply::Vote),
            PeerRequest::TransferLeader(rpc) => self.take_leadership(rpc).await,
            PeerRequest::Snapshot(chunk) => self.keep_piece(from, chunk).await,
            PeerRequest::Forward(forwarded) => PeerReply::Forward(self.take_forwarded(forwarded).await),
            PeerRequest::HandOver { to } => {
                let reports = self.reports.borrow().clone();
                PeerReply::HandOver { to: transfer::hand_over_to(&self.raft, &reports, to).await }
            }
            PeerRequest::HoldLeadership { millis } => {
                self.held.hold(Duration::from_millis(millis));
                PeerReply::Held
            }
            PeerRequest::Status => PeerReply::Status(self.status()),
            PeerRequest::LogStatus => self.log_standing(),
            PeerRequest::LogRange { from } => log_range(self.archive.clone(), from).await,
            PeerRequest::History(request) => self.history_start.clone().answer(request).await,
            PeerRequest::WebhookCursors(theirs) => {
                self.webhook_cursors.learn(&theirs);
                PeerReply::WebhookCursors(self.webhook_cursors.all())
            }
            PeerRequest::Disks(theirs) => PeerReply::Disks(self.disk_guard.answer(from, &theirs, &self.raft)),
            PeerRequest::Fingerprint { through } => {
                PeerReply::Fingerprint(self.disk_guard.fingerprint(through).await)
            }
            PeerRequest::Authorizers(table) => match self.authorizers.merge(&table) {
                Ok(()) => PeerReply::AuthorizersMerged,
                Err(error) => PeerReply::Refused(error.to_string()),
            },
            PeerRequest::Announce(theirs) => {
                // A node of another cluster can have a member's ID, so only replies from a member's address identify it.
                let fence = self.proposer.fence();
                fence.learn(&theirs, false);
                match fence.save().await {
                    Ok(()) => PeerReply::Announce(fence.announcement()),
                    Err(error) => PeerReply::Refused(error.to_string()),
                }
            }
            PeerRequest::Selection { offset } => {
                PeerReply::Selection(self.proposer.fence().selection_piece(offset))
            }
            PeerRequest::DiskSpace => {
                PeerReply::DiskSpace { is_enough: self.disk_space.borrow().is_enough() }
            }
        }
    }

    fn log_standing(&self) -> PeerReply {
        let standing = self.log.standing();
        let leads =
            matches!(standing.vote, Some(vote) if vote.committed && vote.node == *self.raft.node_id());
        PeerReply::LogStatus(LogStatus {
            term: standing.vote.map_or(0, |vote| vote.term),
            leads,
            committed: standing.committed.map(|at| (at.term, at.index)),
            last: standing.last.map(|at| at.index),
        })
    }

    async fn take_forwarded(&self, forwarded: ForwardedBatch) -> Result<Bytes, ProposeError> {
        let span = match forwarded.trace {
            Some(_) => tracing::info_span!("propose_forwarded", bytes = forwarded.batch.len()),
            None => tracing::Span::none(),
        };
        continue_from(&span, forwarded.trace.as_deref());
        self.proposer.propose_here(forwarded.batch).instrument(span).await
    }

    /// A node with a skewed clock must not timestamp entries, so it rejects a leadership transfer (protocol.md rule
    /// 10).
    async fn take_leadership(&self, rpc: TransferLeaderRequest<TypeConfig>) -> PeerReply {
        if let ClockVerdict::Off { by_millis } = self.clock_guard.verdict()
            && rpc.to_node_id() == self.raft.node_id()
        {
            let why = format!(
                "this node's clock differs from the other members' by {by_millis} ms, so it cannot become the leader"
            );
            tracing::warn!(by_millis, "declined a leadership transfer");
            return PeerReply::Refused(why);
        }
        match self.raft.handle_transfer_leader(rpc).await {
            Ok(response) => PeerReply::TransferLeader(response),
            Err(fatal) => PeerReply::Stopped(fatal.to_string()),
        }
    }

    async fn keep_piece(&self, from: NodeId, chunk: SnapshotChunk) -> PeerReply {
        if let Some(refused) = self.judge_vote(&chunk) {
            return refused;
        }
        if chunk.offset == 0
            && let Some(refused) = refuse_other_level(&chunk.data)
        {
            return refused;
        }
        let (vote, meta) = (chunk.vote, chunk.meta.clone());
        let data = match self.inbound.add(from, chunk).await {
            Ok(Progress::Whole(data)) => data,
            Ok(Progress::Kept { offset }) => return PeerReply::Snapshot(SnapshotReceipt::Kept { offset }),
            Err(refusal) => {
                tracing::warn!(from, %refusal, "rejected a snapshot chunk");
                return PeerReply::Refused(refusal.to_string());
            }
        };
        // The transfer may have started under a previous version of this program.
        if let Some(refused) = refuse_other_level(&first_bytes(&data).await) {
            return refused;
        }
        tracing::info!(from, bytes = data.total(), "received a snapshot");
        if let Some(last) = meta.last_log_id
            && let Err(stopped) = self.remove_entries_of_later_terms(vote, last).await
        {
            return PeerReply::Stopped(stopped.to_string());
        }
        let snapshot = SnapshotOf::<TypeConfig, SnapshotBytes> { meta, snapshot: data };
        match self.raft.install_full_snapshot(vote, snapshot).await {
            Ok(response) => PeerReply::Snapshot(SnapshotReceipt::Installed(response)),
            Err(fatal) => PeerReply::Stopped(fatal.to_string()),
        }
    }

    /// A log that is shorter than the leader's snapshot may end with entries of a later term, as after a restore with `--until`.
    /// These cannot be in the leader's log. Raft overlooks that when it installs the snapshot, so they are removed first, each by an
    /// append that conflicts with it.
    async fn remove_entries_of_later_terms(
        &self,
        leader: Vote,
        snapshot: LogId,
    ) -> Result<(), RaftError<TypeConfig>> {
        loop {
            let last = self.raft.with_raft_state(|state| state.log_ids.last().copied()).await?;
            let Some(last) = last.filter(|last| last.index < snapshot.index && *last > snapshot) else {
                return Ok(());
            };
            let prev_log_id = Some(LogId::new(snapshot.leader_id, last.index));
            let append =
                AppendEntriesRequest { vote: leader, prev_log_id, entries: Vec::new(), leader_commit: None };
            if !matches!(self.raft.append_entries(append).await?, Err(AppendError::Conflict { .. })) {
                return Ok(());
            }
        }
    }

    /// Accepts a snapshot only from a leader that this node would follow. The check runs before any data is stored.
    fn judge_vote(&self, chunk: &SnapshotChunk) -> Option<PeerReply> {
        let own = self.raft.metrics().borrow_watched().vote;
        match chunk.vote.partial_cmp(&own) {
            Some(Ordering::Greater | Ordering::Equal) if chunk.vote.committed => None,
            // The reply tells the sender that it is no longer the leader.
            Some(Ordering::Less) => {
                Some(PeerReply::Snapshot(SnapshotReceipt::Installed(SnapshotResponse::new(own))))
            }
            _ => Some(PeerReply::Refused("only the leader may send snapshots".to_owned())),
        }
    }
}

/// During a rolling upgrade, a leader may send a snapshot of a different feature level, which this program cannot use.
/// The node rejects it, and receives a snapshot once a member of its own level is the leader.
fn refuse_other_level(first_bytes: &[u8]) -> Option<PeerReply> {
    let level = other_level(first_bytes)?;
    let why = format!(
        "this node cannot use a snapshot of feature level {level}; its own level is {SNAPSHOT_VERSION}"
    );
    tracing::warn!(level, own = SNAPSHOT_VERSION, "rejected a snapshot of a different feature level");
    Some(PeerReply::Refused(why))
}

/// The bytes that contain the feature level. Empty on a read error, which installing the snapshot will also hit.
async fn first_bytes(data: &SnapshotBytes) -> Bytes {
    let data = data.clone();
    let read = tokio::task::spawn_blocking(move || data.piece(0, SNAPSHOT_LEVEL_BYTES)).await;
    read.ok().and_then(Result::ok).unwrap_or_default()
}

/// The node that a request names as its sender. A member's certificate proves its identity, so it must not vote,
/// append or attest as another.
fn speaks_for(request: &PeerRequest) -> Option<NodeId> {
    match request {
        PeerRequest::Append(rpc) => Some(rpc.vote.leader_id.voted_for),
        PeerRequest::Vote(rpc) | PeerRequest::PreVote(rpc) => Some(rpc.vote.leader_id.voted_for),
        PeerRequest::Snapshot(chunk) => Some(chunk.vote.leader_id.voted_for),
        // A malformed batch is refused by the proposer, with its reason.
        PeerRequest::Forward(forwarded) => {
            events::batch::access(&forwarded.batch).ok().map(|batch| batch.batch_id().node)
        }
        PeerRequest::TransferLeader(_)
        | PeerRequest::HandOver { .. }
        | PeerRequest::HoldLeadership { .. }
        | PeerRequest::Status
        | PeerRequest::LogStatus
        | PeerRequest::LogRange { .. }
        | PeerRequest::WebhookCursors(_)
        | PeerRequest::Disks(_)
        | PeerRequest::Authorizers(_)
        | PeerRequest::Announce(_)
        | PeerRequest::History(_)
        | PeerRequest::Fingerprint { .. }
        | PeerRequest::Selection { .. }
        | PeerRequest::DiskSpace => None,
    }
}

impl PeerService for PeerHandler {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        Box::pin(self.receive(from, request))
    }
}

/// A range of the history in `archive`.
pub(crate) async fn log_range(archive: Arc<NodeHistory>, from: LogIndex) -> PeerReply {
    let history = archive.clone();
    match blocking(move || history.range(from, RANGE_BYTES_TARGET)).await {
        Ok(entries) if !entries.is_empty() => {
            PeerReply::LogRange(entries.into_iter().map(CommittedEntry::from).collect())
        }
        read => {
            match archive_lacks(&archive, from..=LogIndex::MAX).await.or(read.err().map(|e| e.to_string())) {
                Some(why) => PeerReply::Refused(why),
                None => PeerReply::LogRange(Vec::new()),
            }
        }
    }
}

fn or_stopped<T>(result: Result<T, RaftError<TypeConfig>>, reply: impl FnOnce(T) -> PeerReply) -> PeerReply {
    match result {
        Ok(response) => reply(response),
        Err(error) => PeerReply::Stopped(error.to_string()),
    }
}

//! openraft's state machine: the projector, the Merkle tree of applied entries, their snapshots, and the applied index.
//!
//! - The projector lives in memory. Only the last snapshot and the log after it survive a restart. A snapshot of a
//!   different feature level was built by different rules, so the state is then replayed from the first entry.
//! - Applied index, membership and state form one unit: only openraft's worker changes them, together, and one snapshot
//!   contains them all.
//! - A snapshot is built from a copy-on-write view of the projector, so entries continue to be applied meanwhile.

use super::log_store::{encode_membership, entry_from_log};
use super::refused_snapshot::{RefusedSnapshots, is_full};
use super::snapshot::{self, DecodedSnapshot, Snapshot, SnapshotStore};
use super::snapshot_bytes::SnapshotBytes;
use super::snapshotting::{LogGrowth, Progress};
use crate::applied_tree::with_frontier;
use crate::raft_types::{EncodedOutcomes, EntryPayload, LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::rare_log::RareLog;
use crate::shared_projector::SharedProjector;
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::merkle::Frontier;
use events::log::record::EntryBody;
use futures::{Stream, StreamExt};
use nodes_storage::error::StorageError;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::view::LogEntry;
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use projector::{FrozenState, Projector};
use std::io;
use std::sync::Arc;
use std::time::Instant;

/// The projector as openraft drives it.
pub struct Machine {
    projector: SharedProjector,
    shelf: Arc<SnapshotStore>,
    /// Returns the index up to which Raft's log is purged. A snapshot below that index is useless.
    floor: Floor,
    refused: RefusedSnapshots,
    grown: LogGrowth,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// There was no usable snapshot when it was opened.
    folds_anew: bool,
    /// The last entry that Raft replays at startup.
    replay_through: LogIndex,
    replay_log: RareLog,
}

/// Returns the index up to which Raft's log is purged, or 0 if nothing is purged.
pub type Floor = Arc<dyn Fn() -> LogIndex + Send + Sync>;

/// Bytes of history that are read at once.
const READ_BYTES: usize = 4 * 1024 * 1024;

impl Machine {
    /// Opens a machine with the state of [`SnapshotStore::decode_last`]; openraft applies the log after it.
    pub fn open(
        projector: SharedProjector,
        shelf: Arc<SnapshotStore>,
        last: Option<DecodedSnapshot>,
        floor: Floor,
        refused: RefusedSnapshots,
    ) -> Self {
        let (applied, membership, grown) = (None, StoredMembership::default(), LogGrowth::default());
        let mut machine = Machine {
            projector,
            shelf,
            floor,
            refused,
            grown,
            applied,
            membership,
            folds_anew: last.is_none(),
            replay_through: 0,
            replay_log: RareLog::default(),
        };
        if let Some(last) = last {
            machine.stand_at(last);
        }
        machine
    }

    /// Logs the progress of Raft's replay up to this index, which can take minutes after a bulk change.
    pub fn log_replay_through(&mut self, committed: LogIndex) {
        self.replay_through = committed;
    }

    /// How much the log grew since the last snapshot.
    #[must_use]
    pub fn grown(&self) -> LogGrowth {
        self.grown.clone()
    }

    /// The last log index that the state contains; 0 for none.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied.map_or(0, |log_id| log_id.index)
    }

    /// Brings the state up to the purge floor if the newest snapshot was damaged or of another level. Raft does not
    /// replay the entries in between, but history has them. If history has a gap, the state stays below.
    pub fn reach_floor(&mut self, history: &NodeHistory) -> Result<(), io::Error> {
        while let Some(next) = self.below_floor() {
            let entries = history.range(next, READ_BYTES)?;
            if entries.is_empty() {
                break;
            }
            tracing::info!(from = next, floor = (self.floor)(), "rebuilding the state by replaying the log");
            self.take_history(entries)?;
        }
        self.projector.publish_applied();
        Ok(())
    }

    /// Continues from this snapshot, because the entries before it have expired.
    pub fn skip_to(&mut self, snapshot: &Snapshot) -> Result<(), io::Error> {
        self.stand_at(snapshot::read(snapshot)?);
        self.grown.lost_one();
        Ok(())
    }

    /// The next entry needed to reach the purge floor, or `None` if the machine is at or above it.
    #[must_use]
    pub fn below_floor(&self) -> Option<LogIndex> {
        let next = self.applied.map_or(0, |log_id| log_id.index + 1);
        (self.applied_index() < (self.floor)()).then_some(next)
    }

    /// Whether there was no usable snapshot, so that replay starts at the first entry.
    #[must_use]
    pub fn folds_anew(&self) -> bool {
        self.folds_anew
    }

    /// Applies entries of history up to the purge floor; Raft passes those above it.
    pub fn take_history(&mut self, entries: Vec<LogEntry>) -> Result<(), io::Error> {
        let floor = (self.floor)();
        for entry in entries.into_iter().take_while(|entry| entry.at.index <= floor) {
            let entry = entry_from_log(entry)?;
            self.apply_one(entry.log_id, entry.payload, false)?;
        }
        Ok(())
    }

    /// Computes the Merkle tree from the log files if the snapshot does not contain it. `history` is `None` while part
    /// of it is unverified.
    pub fn know_tree(&self, history: Option<&NodeHistory>) -> Result<(), StorageError> {
        let tree = self.projector.tree();
        if tree.head().is_some() {
            return Ok(());
        }
        let through = self.applied_index();
        match history.map(|history| history.frontier(through)).transpose()?.flatten() {
            Some(frontier) => tree.stand_at(Some(frontier)),
            None => tracing::warn!(
                through,
                "the log's Merkle tree is unknown because this node's history has a gap or is unverified; \
                 this node will not sign or verify checkpoints"
            ),
        }
        Ok(())
    }

    fn stand_at(&mut self, DecodedSnapshot { meta, bytes, state, frontier }: DecodedSnapshot) {
        self.grown.kept(self.grown.mark(), bytes);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership;
        self.projector.tree().stand_at(frontier);
        self.projector.replace(state);
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// Applies one entry. The outcomes are encoded only if a task waits for them.
    fn apply_one(
        &mut self,
        log_id: LogId,
        payload: EntryPayload,
        wanted: bool,
    ) -> Result<EncodedOutcomes, io::Error> {
        let mut encoded = EncodedOutcomes::default();
        let body = match &payload {
            EntryPayload::Blank => EntryBody::Blank,
            EntryPayload::Membership(membership) => EntryBody::Membership(encode_membership(membership)?),
            EntryPayload::Normal(payload) => EntryBody::Batch(payload.0.clone()),
        };
        match payload {
            EntryPayload::Blank => self.projector.skip(log_id.index).map_err(io::Error::other)?,
            EntryPayload::Membership(membership) => {
                self.projector.skip(log_id.index).map_err(io::Error::other)?;
                self.membership = StoredMembership::new(Some(log_id), membership);
            }
            EntryPayload::Normal(payload) => {
                // An entry that this version cannot read, or that does not follow the last one, must stop the node,
                // since skipping it would fork the state.
                let began = Instant::now();
                let outcomes = self.projector.apply(log_id.index, &payload.0).map_err(io::Error::other)?;
                self.grown.apply(payload.0.len(), began.elapsed());
                if wanted {
                    encoded.0 = Bytes::from(postcard::to_vec(&outcomes).map_err(io::Error::other)?);
                }
            }
        }
        let term = log_id.leader_id.term;
        self.projector.tree().push(term, log_id.index, &body).map_err(io::Error::other)?;
        self.applied = Some(log_id);
        Ok(encoded)
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Entries>(&mut self, mut entries: Entries) -> Result<(), io::Error>
    where
        Entries: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            if entry.log_id.index < self.replay_through && self.replay_log.may_speak().is_some() {
                tracing::info!(at = entry.log_id.index, through = self.replay_through, "replaying the log");
            }
            let outcomes = self.apply_one(entry.log_id, entry.payload, responder.is_some());
            let outcomes = outcomes.inspect_err(|error| self.projector.halt(error))?;
            // Published before the answer, so that the receiver of an outcome can read it from the projector.
            self.projector.publish_applied();
            if let Some(responder) = responder {
                responder.send(outcomes);
            }
        }
        Ok(())
    }

    /// Refuses if the snapshot would use the disk space that is reserved for the log. Raft asks again later, and
    /// purges nothing meanwhile.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force {
            if self.refused.is_resting() {
                return None;
            }
            let shelf = self.shelf.clone();
            if let Err(why) = off_the_runtime(move || Ok(shelf.0.check_room_for_another()?)).await {
                self.refused.skip(&why);
                return None;
            }
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let fold = self.projector.read(Projector::freeze);
        let frontier = self.projector.tree().frontier();
        let (shelf, refused) = (self.shelf.clone(), self.refused.clone());
        let (grown, mark) = (self.grown.clone(), self.grown.mark());
        Builder { meta: self.meta(), fold: Some(fold), frontier, shelf, refused, grown, mark }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotBytes) -> Result<(), io::Error> {
        let (shelf, snapshot) = (self.shelf.clone(), Snapshot { meta: meta.clone(), data });
        let decoded = off_the_runtime(move || {
            // Decode it before storing it, since an unreadable snapshot must not replace a readable one.
            let decoded = snapshot::read(&snapshot)?;
            shelf.keep(&snapshot)?;
            Ok(decoded)
        })
        .await
        .map_err(|error| self.refused.end_log(error))
        .inspect_err(|error| self.projector.halt(error))?;
        self.stand_at(decoded);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotBytes>>, io::Error> {
        let (shelf, floor) = (self.shelf.clone(), (self.floor)());
        let kept = off_the_runtime(move || shelf.newest()).await.map_err(|e| self.refused.end_log(e))?;
        let index = kept.as_ref().map_or(0, |kept| kept.meta.last_log_id.map_or(0, |log_id| log_id.index));
        if index < floor && self.applied_index() >= floor {
            // The newest snapshot was damaged. If the member received an older one, it would ask for purged entries.
            let made = self.get_snapshot_builder().await.make_or_show().await;
            return made.map(Some).map_err(|error| self.refused.end_log(error));
        }
        Ok(kept.map(|kept| SnapshotOf::<TypeConfig, _> { meta: kept.meta, snapshot: kept.data }))
    }
}

/// Encodes and stores a copy of the projector.
pub struct Builder {
    meta: SnapshotMeta,
    /// Taken by the first build.
    fold: Option<FrozenState>,
    frontier: Option<Frontier>,
    shelf: Arc<SnapshotStore>,
    refused: RefusedSnapshots,
    grown: LogGrowth,
    /// The amount of log growth that this snapshot covers.
    mark: Progress,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotBytes>, io::Error> {
        match self.make().await {
            Ok(made) => {
                self.refused.made();
                self.grown.kept(self.mark, made.snapshot.total());
                Ok(made)
            }
            Err(full) if is_full(&full) => {
                self.refused.skip(&full);
                // Returning an error would stop Raft. Return an empty snapshot instead: Raft ignores one that is not
                // newer than the last.
                let (meta, snapshot) = (SnapshotMeta::default(), SnapshotBytes::Here(Bytes::new()));
                Ok(SnapshotOf::<TypeConfig, _> { meta, snapshot })
            }
            Err(error) => Err(self.refused.end_log(error)),
        }
    }
}

impl Builder {
    async fn make(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotBytes>, io::Error> {
        let snapshot = self.encode().await?;
        self.keep(&snapshot).await?;
        Ok(SnapshotOf::<TypeConfig, _> { meta: snapshot.meta, snapshot: snapshot.data })
    }

    /// Like [`Builder::make`], for a member that is waiting for the snapshot. If there is no disk space, the snapshot
    /// is sent from memory.
    async fn make_or_show(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotBytes>, io::Error> {
        let snapshot = self.encode().await?;
        match self.keep(&snapshot).await {
            Err(full) if is_full(&full) => self.refused.skip(&full),
            kept => kept?,
        }
        Ok(SnapshotOf::<TypeConfig, _> { meta: snapshot.meta, snapshot: snapshot.data })
    }

    async fn encode(&mut self) -> Result<Snapshot, io::Error> {
        let fold =
            self.fold.take().ok_or_else(|| io::Error::other("a snapshot builder can be used only once"))?;
        let (meta, frontier) = (self.meta.clone(), self.frontier.take());
        off_the_runtime(move || {
            let bytes = with_frontier(fold.to_snapshot(), frontier.as_ref());
            Ok(Snapshot { meta, data: SnapshotBytes::Here(Bytes::from(bytes)) })
        })
        .await
    }

    async fn keep(&self, snapshot: &Snapshot) -> Result<(), io::Error> {
        let (shelf, kept) = (self.shelf.clone(), snapshot.clone());
        off_the_runtime(move || shelf.keep(&kept)).await?;
        tracing::info!(bytes = snapshot.data.total(), last = ?snapshot.meta.last_log_id, "saved a snapshot");
        Ok(())
    }
}

/// Runs long-running work or disk I/O on the blocking thread pool.
pub(super) async fn off_the_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, io::Error> + Send + 'static,
) -> Result<T, io::Error> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

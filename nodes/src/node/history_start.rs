//! Tells peers where this node's history begins, and transfers the states from which it can be replayed.

use super::expiry::Preparation;
use crate::peers::message::{HistoryRequest, HistoryStart, PastState, SNAPSHOT_CHUNK_BYTES};
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport};
use crate::raft::snapshot::SNAPSHOT_BYTES_MAX;
use events::ids::LogIndex;
use events::log::horizon::Horizon;
use events::log::merkle::Frontier;
use nodes_storage::gaps::GapTracker;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::replay_snapshots::{PointError, ReplaySnapshots};
use nodes_storage::tree_index::{LogTree, TreeIndex};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub struct HistoryStartService {
    pub(super) history: Arc<NodeHistory>,
    pub(super) points: ReplaySnapshots,
    pub(super) index: TreeIndex,
    pub(super) gaps: Arc<GapTracker>,
    pub(super) preparation: Arc<Preparation>,
}

impl HistoryStartService {
    pub(super) async fn answer(self: Arc<Self>, request: HistoryRequest) -> PeerReply {
        let reply = tokio::task::spawn_blocking(move || match request {
            HistoryRequest::PrepareHorizon { index, stamp } => self.preparation.answer(index, stamp),
            HistoryRequest::Start { from } => PeerReply::HistoryStart(self.start(from)),
            HistoryRequest::StatePiece { of, offset } => {
                self.piece(of, offset).unwrap_or_else(|error| PeerReply::Refused(error.to_string()))
            }
        });
        reply.await.unwrap_or_else(|error| PeerReply::Refused(error.to_string()))
    }

    /// The smallest indexed tree with at least `size` entries. Blocks.
    pub(super) fn frontier_from(&self, size: u64) -> Option<Frontier> {
        LogTree::open(&self.index, self.history.again(), u64::MAX).frontier_from(size)
    }

    fn start(&self, from: LogIndex) -> Option<HistoryStart> {
        let skipped =
            self.gaps.unavailable().filter(|(_, through)| from <= *through).map(|_| self.gaps.start());
        let next = skipped.as_ref().map_or(from, Frontier::size);
        let tree = match self.history.missing(&(next..=LogIndex::MAX)).filter(|cold| cold.from <= next) {
            Some(cold) => self.frontier_from(cold.through + 1)?,
            None => skipped?,
        };
        let mut later = self.points.list(LogIndex::MAX).into_iter().filter(|it| it.name.index >= tree.size());
        let replay_snapshot =
            later.find_map(|it| Some((it.name.file(), self.points.open(&it).ok()?.binding.encode())));
        Some(HistoryStart { frontier: tree.encode(), replay_snapshot })
    }

    fn piece(&self, of: PastState, offset: u64) -> Result<PeerReply, PointError> {
        let file = match of {
            PastState::Horizon(index) => self.points.horizons().open(&self.index.dirs[0], index)?,
            PastState::ReplaySnapshot(index) => {
                let point = self.points.list(index).pop().filter(|it| it.name.index == index);
                self.points.open(&point.ok_or(PointError::OtherHistory)?)?.file
            }
        };
        Ok(PeerReply::StatePiece {
            total: file.total(),
            data: file.piece(offset, SNAPSHOT_CHUNK_BYTES)?.into(),
        })
    }
}

pub(super) async fn ask(
    transport: &dyn PeerTransport,
    peer: &PeerAddress,
    request: HistoryRequest,
) -> Result<PeerReply, String> {
    match transport.call(peer, PeerRequest::History(request), ANSWER_WITHIN).await {
        Ok(PeerReply::Refused(why) | PeerReply::Stopped(why)) => Err(why),
        reply => reply.map_err(|error| error.to_string()),
    }
}

pub(super) async fn fetch_state(
    transport: &dyn PeerTransport,
    peer: &PeerAddress,
    of: PastState,
) -> Option<Vec<u8>> {
    let mut state = Vec::new();
    loop {
        let request = HistoryRequest::StatePiece { of, offset: state.len() as u64 };
        let PeerReply::StatePiece { total, data } = ask(transport, peer, request).await.ok()? else {
            return None;
        };
        if data.is_empty() || total > SNAPSHOT_BYTES_MAX {
            return None;
        }
        state.extend_from_slice(&data);
        if state.len() as u64 >= total {
            return Some(state);
        }
    }
}

/// The horizon's encoded state: from this node's files, or from the first peer whose copy has the logged digest.
pub(super) async fn horizon_state(
    points: &ReplaySnapshots,
    transport: &dyn PeerTransport,
    peers: &[PeerAddress],
    horizon: &Horizon,
) -> Option<Vec<u8>> {
    let (store, own, digest) = (points.horizons(), horizon.clone(), horizon.digest);
    if let Ok(Ok(state)) = tokio::task::spawn_blocking(move || store.read(&own)).await {
        return Some(state);
    }
    for peer in peers {
        let state = fetch_state(transport, peer, PastState::Horizon(horizon.index)).await;
        let checked =
            tokio::task::spawn_blocking(move || state.filter(|state| Sha256::digest(state)[..] == digest));
        if let Ok(Some(state)) = checked.await {
            return Some(state);
        }
    }
    None
}

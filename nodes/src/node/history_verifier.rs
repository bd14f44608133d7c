//! Verifies history fetched from peers against a signed checkpoint, since index and term do not prove an entry's
//! contents.
//!
//! The verifier computes the Merkle tree of all entries up to a checkpoint that covers the fetched ones, and compares
//! its root with the signed root. It starts from the previously verified tree or from the tree index. If this node's
//! own log also contradicts a checkpoint (automation is stopped), a mismatch proves nothing about the fetched entries,
//! so verification is skipped.

use super::blocking::blocking;
use super::ranges::archive_lacks;
use crate::leader::checkpoint_signer::oldest_signer;
use crate::shared_projector::SharedProjector;
use events::ids::LogIndex;
use events::log::merkle::Frontier;
use nodes_storage::gaps::{GapTracker, UnprovenHistory};
use nodes_storage::node_history::NodeHistory;
use nodes_storage::tree_index::{LogTree, TreeIndex};
use nodes_storage::view::LogEntry;
use projector::view::CheckpointView;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Seconds to pause for each second of reading, so that ingress is not slowed down.
const REST_RATIO: u32 = 9;
/// Bytes of history that are read at once.
const HELD_BYTES: usize = 1024 * 1024;
/// The retry interval for entries that are not on disk yet.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct HistoryVerifier {
    pub gaps: Arc<GapTracker>,
    pub history: Arc<NodeHistory>,
    pub projector: SharedProjector,
    pub index: TreeIndex,
}

/// The result of comparing fetched history with a checkpoint.
#[derive(Debug)]
pub(super) enum Verdict {
    True { size: u64 },
    False { signed: Box<CheckpointView> },
}

impl HistoryVerifier {
    /// Waits until there are fetched entries and a checkpoint that covers them. Cancel safe; call it again after gaps
    /// open or close.
    pub async fn verdict(&self) -> Verdict {
        let Some(unproven) = self.gaps.to_prove() else { return std::future::pending().await };
        let signed = self.checkpoint_over(unproven.through).await;
        let tree = self.tree_of(&signed, unproven).await;
        if tree.root() != signed.root {
            return Verdict::False { signed: Box::new(signed) };
        }
        let size = tree.size();
        loop {
            let (gaps, tree) = (self.gaps.clone(), tree.clone());
            match blocking(move || gaps.prove(tree)).await {
                Ok(true) => return Verdict::True { size },
                // There is a gap again; the caller waits for that and calls again.
                Ok(false) => return std::future::pending().await,
                Err(why) => {
                    tracing::warn!(%why, "cannot store the verification record of this node's history");
                    tokio::time::sleep(LOOK_AGAIN_AFTER).await;
                }
            }
        }
    }

    /// Returns the contiguous history that this node has, starting at `from`.
    pub async fn held(&self, from: LogIndex) -> Vec<LogEntry> {
        let history = self.history.again();
        blocking(move || history.range(from, HELD_BYTES)).await.unwrap_or_default()
    }

    /// Whether `history` matches a signed checkpoint that covers the unverified entries `first` to `last`. Returns
    /// `None` if there is no such checkpoint or the history has gaps.
    pub async fn judge(&self, history: NodeHistory, (first, last): (LogIndex, LogIndex)) -> Option<bool> {
        let is_disputed = self.projector.tree().compared().borrow().difference.is_some();
        let signed = self.signed_over(last).filter(|_| !is_disputed)?;
        let (history, proven) = (Arc::new(history), self.gaps.proven());
        let mut tree = self.tree_before(first, proven).await;
        while tree.size() < signed.size {
            let (began, history, mut grown) = (Instant::now(), history.clone(), tree);
            let grow = move || history.grow(&mut grown, signed.size - 1).map(|grew| grew.then_some(grown));
            tree = blocking(grow).await.ok().flatten()?;
            tokio::time::sleep(began.elapsed() * REST_RATIO).await;
        }
        Some(tree.root() == signed.root)
    }

    /// Returns the largest known tree that excludes entry `doubted`. This avoids reading older segments, which may be
    /// in cold storage.
    async fn tree_before(&self, doubted: LogIndex, proven: Frontier) -> Frontier {
        let (index, history) = (self.index.clone(), self.history.again());
        let indexed =
            tokio::task::spawn_blocking(move || LogTree::open(&index, history, doubted).stored_frontier());
        let known = [proven, indexed.await.unwrap_or_default()].into_iter();
        known.filter(|tree| tree.size() <= doubted).max_by_key(Frontier::size).unwrap_or_default()
    }

    /// The smallest valid checkpoint of this cluster that covers entry `through`.
    async fn checkpoint_over(&self, through: LogIndex) -> CheckpointView {
        let mut compared = self.projector.tree().compared();
        loop {
            let is_disputed = compared.borrow_and_update().difference.is_some();
            if let Some(signed) = self.signed_over(through).filter(|_| !is_disputed) {
                return signed;
            }
            // The sender lives in the projector.
            let _ = compared.changed().await;
        }
    }

    fn signed_over(&self, through: LogIndex) -> Option<CheckpointView> {
        let (keys, cluster) = (self.index.checkpoint_keys(), self.index.cluster);
        self.projector.read(|fold| {
            let is_valid = |it: &&CheckpointView| {
                keys.verify(&it.checkpoint(cluster), &it.signature, oldest_signer(fold, it)).is_ok()
            };
            fold.checkpoints().filter(|signed| signed.size > through).find(is_valid).cloned()
        })
    }

    async fn tree_of(&self, signed: &CheckpointView, unproven: UnprovenHistory) -> Frontier {
        // Use a separate reader, since a reader caches its position and its list of files.
        let (archive, mut tree) =
            (Arc::new(self.history.again()), self.tree_before(unproven.from, unproven.proven).await);
        let last = signed.size.saturating_sub(1);
        let (mut lacked, mut is_told) = (None, false);
        while tree.size() < signed.size {
            let (began, archive, mut grown) = (Instant::now(), archive.clone(), tree.clone());
            let grow = move || archive.grow(&mut grown, last).map(|grew| (grew, grown));
            match blocking(grow).await {
                Ok((true, grown)) => {
                    tree = grown;
                    tokio::time::sleep(began.elapsed() * REST_RATIO).await;
                    continue;
                }
                Ok((false, _)) if lacked.replace(tree.size()) != Some(tree.size()) => {
                    tracing::debug!(entry = tree.size(), "the entry is not in this node's files yet");
                }
                Ok((false, _)) if !std::mem::replace(&mut is_told, true) => {
                    let missing = archive_lacks(&self.history, tree.size()..=last).await;
                    tracing::warn!(
                        entry = tree.size(),
                        missing,
                        "this entry is missing from this node's files; fetched history cannot be verified \
                         until it is available"
                    );
                }
                Ok((false, _)) => {}
                Err(why) => tracing::warn!(%why, "cannot read this node's history to verify it"),
            }
            tokio::time::sleep(LOOK_AGAIN_AFTER).await;
        }
        tree
    }
}

//! The Merkle tree of the entries that this node has applied, which is compared with the checkpoints in the log.
//!
//! It is kept outside the projector, so that a plain replay does no hashing. A snapshot stores the tree's frontier
//! after the state:
//!
//! ```text
//! snapshot = state ‖ frontier ‖ length of the frontier u16 LE ‖ "MUSTTREE"
//! ```
//!
//! A snapshot that was taken while the tree was unknown has no frontier. Until the tree is known again, no entry is
//! added to it, and this node neither signs nor verifies checkpoints.

use events::batch::BatchError;
use events::ids::LogIndex;
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::{Frontier, TreeHash};
use events::log::recent::RecentTree;
use events::log::record::EntryBody;
use parking_lot::Mutex;
use projector::view::CheckpointView;
use std::sync::Arc;
use tokio::sync::watch;

const TRAILER: &[u8; 8] = b"MUSTTREE";

/// A handle; clones share the tree. Only the state machine adds entries.
#[derive(Clone)]
pub struct AppliedTree(Arc<Inner>);

struct Inner {
    /// `None` if the tree is unknown.
    tree: Mutex<Option<RecentTree>>,
    compared: watch::Sender<CheckpointComparison>,
}

/// A tree head that may be signed, because its entries are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub size: u64,
    pub root: TreeHash,
}

/// How the checkpoints in the log compare with this node's tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckpointComparison {
    pub last: Option<CheckpointView>,
    pub verdict: Verdict,
    /// The first checkpoint whose root differs from this node's.
    pub difference: Option<Difference>,
}

/// How the last checkpoint compares with this node's tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    /// There is no checkpoint yet, or this node no longer has the root for its size.
    #[default]
    Unknown,
    Equal,
    Differs,
}

/// Two different roots for the same number of entries: one of the two logs was altered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub checkpoint: CheckpointView,
    pub own: TreeHash,
}

impl Default for AppliedTree {
    fn default() -> Self {
        AppliedTree(Arc::new(Inner {
            tree: Mutex::new(Some(RecentTree::default())),
            compared: watch::Sender::default(),
        }))
    }
}

impl AppliedTree {
    /// Adds an applied entry to the tree.
    pub(crate) fn push<B: AsRef<[u8]>>(
        &self,
        term: u64,
        index: LogIndex,
        body: &EntryBody<B>,
    ) -> Result<(), BatchError> {
        // Hashed before the lock is taken.
        let leaf = entry_leaf_hash(term, body)?;
        let mut tree = self.0.tree.lock();
        match &mut *tree {
            Some(known) if known.size() == index => known.push(leaf),
            // Leaf `i` is entry `i`. After a missing entry the tree is unknown.
            Some(_) | None => *tree = None,
        }
        Ok(())
    }

    /// Replaces the tree, after the state was replaced.
    pub(crate) fn stand_at(&self, frontier: Option<Frontier>) {
        *self.0.tree.lock() = frontier.map(RecentTree::from);
    }

    pub(crate) fn frontier(&self) -> Option<Frontier> {
        self.0.tree.lock().as_ref().map(RecentTree::frontier)
    }

    /// The tree head for all applied entries, or `None` if the tree is unknown.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        let tree = self.0.tree.lock();
        let size = tree.as_ref()?.size();
        Some(Head { size, root: tree.as_ref()?.root_at(size)? })
    }

    /// Compares a committed checkpoint with this tree.
    pub(crate) fn compare(&self, checkpoint: CheckpointView) {
        let own = self.0.tree.lock().as_ref().and_then(|tree| tree.root_at(checkpoint.size));
        let verdict = match own {
            None => Verdict::Unknown,
            Some(own) if own == checkpoint.root => Verdict::Equal,
            Some(_) => Verdict::Differs,
        };
        self.0.compared.send_modify(|compared| {
            if let Some(own) = own.filter(|own| *own != checkpoint.root)
                && compared.difference.is_none()
            {
                tracing::error!(
                    ?checkpoint,
                    "the Merkle root of this node's log does not match a committed checkpoint"
                );
                compared.difference = Some(Difference { checkpoint: checkpoint.clone(), own });
            }
            compared.verdict = verdict;
            compared.last = Some(checkpoint);
        });
    }

    /// Watches how the checkpoints in the log compare with this node's tree.
    #[must_use]
    pub fn compared(&self) -> watch::Receiver<CheckpointComparison> {
        self.0.compared.subscribe()
    }
}

/// Appends the frontier to the encoded state.
#[must_use]
pub fn with_frontier(mut state: Vec<u8>, frontier: Option<&Frontier>) -> Vec<u8> {
    let Some(frontier) = frontier.map(Frontier::encode) else { return state };
    // A frontier has at most 64 hashes.
    let length = u16::try_from(frontier.len()).unwrap_or_default();
    state.extend_from_slice(&frontier);
    state.extend_from_slice(&length.to_le_bytes());
    state.extend_from_slice(TRAILER);
    state
}

/// Splits the frontier off a snapshot. Returns `None` if it has no frontier.
#[must_use]
pub fn split_frontier(snapshot: &[u8]) -> (&[u8], Option<Frontier>) {
    let split = || {
        let (rest, length) = snapshot.strip_suffix(TRAILER)?.split_last_chunk::<2>()?;
        let at = rest.len().checked_sub(usize::from(u16::from_le_bytes(*length)))?;
        let (state, frontier) = rest.split_at(at);
        Some((state, Frontier::decode(frontier).ok()?))
    };
    split().map_or((snapshot, None), |(state, frontier)| (state, Some(frontier)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::Generation;
    use events::time::Timestamp;

    fn tree(entries: u64) -> AppliedTree {
        let tree = AppliedTree::default();
        (0..entries).for_each(|index| tree.push(1, index, &EntryBody::<Vec<u8>>::Blank).unwrap());
        tree
    }

    fn signed(head: Head) -> CheckpointView {
        CheckpointView {
            index: head.size + 2,
            at: Timestamp::ZERO,
            generation: Generation(1),
            size: head.size,
            root: head.root,
            signature: vec![],
        }
    }

    #[test]
    fn a_snapshot_keeps_its_frontier_and_one_without_a_frontier_is_unchanged() {
        let frontier = tree(37).frontier().unwrap();
        let bytes = with_frontier(b"state".to_vec(), Some(&frontier));
        assert_eq!(split_frontier(&bytes), (&b"state"[..], Some(frontier)));
        assert_eq!(split_frontier(b"state"), (&b"state"[..], None));
        assert_eq!(split_frontier(&with_frontier(b"state".to_vec(), None)), (&b"state"[..], None));
        for length in 0..bytes.len() {
            let (state, frontier) = split_frontier(&bytes[..length]);
            assert_eq!((state.len(), frontier), (length, None));
        }
    }

    #[test]
    fn a_differing_root_is_noticed_and_the_first_difference_is_remembered() {
        let own = tree(9);
        let head = own.head().unwrap();
        assert_eq!(own.compared().borrow().verdict, Verdict::Unknown);
        own.compare(signed(head));
        assert_eq!(own.compared().borrow().verdict, Verdict::Equal);
        let other = signed(Head { root: [1; 32], ..head });
        own.compare(other.clone());
        own.compare(signed(head));
        let compared = own.compared().borrow().clone();
        assert_eq!(compared.verdict, Verdict::Equal);
        assert_eq!(compared.difference, Some(Difference { checkpoint: other, own: head.root }));
    }

    #[test]
    fn a_tree_with_a_missing_entry_is_unknown_and_neither_signs_nor_verifies() {
        let own = tree(9);
        let head = own.head().unwrap();
        own.push(1, 10, &EntryBody::<Vec<u8>>::Blank).unwrap();
        assert_eq!(own.head(), None);
        own.compare(signed(Head { root: [1; 32], ..head }));
        assert_eq!(own.compared().borrow().difference, None);
    }
}

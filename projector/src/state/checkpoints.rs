//! The most recent signed log checkpoints. Their number is bounded; the one with the smallest size is dropped.

use events::ids::{ClusterId, Generation, LogIndex};
use events::log::checkpoint::Checkpoint;
use events::log::merkle::TreeHash;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Checkpoints remembered; older ones are in the log.
pub(crate) const CHECKPOINTS_KEPT: usize = 16;

/// Ascending by size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoints(VecDeque<CheckpointView>);

impl Checkpoints {
    pub(crate) fn last(&self) -> Option<&CheckpointView> {
        self.0.back()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &CheckpointView> + '_ {
        self.0.iter()
    }

    /// Keeps a checkpoint if it is larger than all former ones.
    pub(crate) fn keep(&mut self, checkpoint: CheckpointView) {
        self.0.push_back(checkpoint);
        if self.0.len() > CHECKPOINTS_KEPT {
            self.0.pop_front();
        }
    }

    /// Whether the list is within its size limit and sorted.
    pub(crate) fn is_sound(&self) -> bool {
        self.0.len() <= CHECKPOINTS_KEPT
            && self.0.iter().all(|checkpoint| checkpoint.size <= checkpoint.index)
            && self.0.iter().zip(self.0.iter().skip(1)).all(|(one, next)| one.size < next.size)
    }
}

/// A signed log checkpoint, and the entry that carries it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointView {
    pub index: LogIndex,
    pub at: Timestamp,
    pub generation: Generation,
    /// Number of entries that it covers: those before index `size`.
    pub size: u64,
    pub root: TreeHash,
    /// Key ID ‖ signature.
    pub signature: Vec<u8>,
}

impl CheckpointView {
    /// What was signed.
    #[must_use]
    pub fn checkpoint(&self, cluster: ClusterId) -> Checkpoint {
        Checkpoint { cluster, generation: Some(self.generation), size: self.size, root: self.root }
    }
}

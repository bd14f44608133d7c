//! The horizon: the last expired entry, and what history continues from.

use super::checkpoint::Checkpoint;
use super::merkle::Frontier;
use super::record::LogPosition;
use crate::ids::{ClusterId, Generation, LogIndex};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq
)]
pub struct Horizon {
    pub index: LogIndex,
    pub term: u64,
    /// The log time after that entry.
    pub stamp: Timestamp,
    /// The SHA-256 of the projector's snapshot after that entry.
    pub digest: [u8; 32],
    /// The encoded Merkle frontier of the expired entries.
    pub frontier: Vec<u8>,
    /// The generation and signature of the checkpoint over that frontier.
    pub generation: Generation,
    pub signature: Vec<u8>,
    /// Raft's membership when the horizon was proposed, for a node that has lost its snapshots.
    pub membership: Vec<u8>,
}

impl Horizon {
    #[must_use]
    pub const fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }

    /// Empty if the frontier is malformed, in which case the projector declines the horizon.
    #[must_use]
    pub fn tree(&self) -> Frontier {
        Frontier::decode(&self.frontier).unwrap_or_default()
    }

    #[must_use]
    pub fn checkpoint(&self, cluster: ClusterId) -> Checkpoint {
        let tree = self.tree();
        Checkpoint { cluster, generation: Some(self.generation), size: tree.size(), root: tree.root() }
    }

    #[must_use]
    pub const fn expired(&self) -> Expired {
        Expired { index: self.index, stamp: self.stamp }
    }
}

/// The error for a request that needs history from before the horizon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the history up to log index {index} ({stamp}) has expired")]
pub struct Expired {
    pub index: LogIndex,
    pub stamp: Timestamp,
}

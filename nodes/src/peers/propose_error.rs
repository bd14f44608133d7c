//! The errors that the leader returns for a forwarded batch.

use serde::{Deserialize, Serialize};

/// Why a batch has no outcomes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ProposeError {
    /// The node that was asked does not lead, so the batch was certainly not proposed.
    #[error("this node is not the leader")]
    NotLeader,
    /// The batch was certainly not proposed.
    #[error("not proposed: {why}")]
    Unavailable { why: String },
    /// The batch may have been proposed and committed. Propose the same batch again to learn the outcome.
    #[error("unknown whether it was committed: {why}")]
    Unknown { why: String },
    /// The batch is malformed, so no leader will propose it.
    #[error("refused: {why}")]
    Malformed { why: String },
}

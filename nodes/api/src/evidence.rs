//! Types for signed checkpoints, Merkle proofs and key usage.

use events::ids::{Generation, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request to sign and commit a checkpoint now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignCheckpoint {}

/// A signed checkpoint, and the log entry that contains it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = CheckpointShown)]
pub struct CheckpointAnswer {
    pub index: LogIndex,
    pub at: Timestamp,
    pub generation: Generation,
    /// The number of entries covered: all entries with an index below this number.
    pub size: u64,
    /// The root of their RFC 6962 Merkle tree, in base64.
    pub root: String,
    /// The C2SP signed note. Verifying it requires only the public checkpoint key.
    pub note: String,
}

/// The latest checkpoints, and how they compare with this node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = CheckpointsShown)]
pub struct CheckpointList {
    /// This node's own Merkle tree; null while it is unknown.
    pub tree: Option<TreeHead>,
    pub verdict: CheckpointVerdict,
    /// Newest first.
    pub checkpoints: Vec<CheckpointAnswer>,
}

/// The Merkle tree of the entries that this node has applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TreeShown)]
pub struct TreeHead {
    pub size: u64,
    /// In base64.
    pub root: String,
}

/// How the last checkpoint compares with this node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckpointVerdict {
    /// This node applied the same entries.
    Equal,
    /// One of the two logs was altered; automation stopped.
    Differs,
    /// There is no checkpoint, or it predates this node's state.
    Unknown,
}

/// Selects what to prove: the inclusion of an entry (`index`), the inclusion of one item of an entry's batch (`index`
/// and `item`), or that the log was only appended to since it had a given number of entries (`since`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AskProof {
    #[param(value_type = Option<u64>)]
    pub index: Option<LogIndex>,
    pub item: Option<u32>,
    pub since: Option<u64>,
}

/// A proof against the last checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ProofShown)]
pub struct ProofAnswer {
    /// The number of entries covered.
    pub size: u64,
    /// The contents of the proof file, for `muster log check`.
    pub proof: String,
}

/// How many secrets in the current state are encrypted with a key-encryption key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyUse {
    /// `device` or `session`.
    pub purpose: String,
    /// The key's number in the keyring.
    pub key: u32,
    pub secrets: u64,
    /// For a session key: the number of terminals whose current session uses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminals: Option<u64>,
    /// For an old device key: a backup of the responding node that needs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
}

impl KeyUse {
    /// Whether any terminal would be lost without this key. A terminal's earlier sessions do not count, since they are
    /// kept only to recognize its clones.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.terminals.unwrap_or(self.secrets) > 0
    }
}

/// A key in a node's keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadedKey {
    /// `device`, `session`, `segment`, `cluster`, `import` or `ticket`. Later versions may add purposes.
    pub purpose: String,
    pub key: u32,
    /// Whether the node encrypts or signs with it.
    pub active: bool,
    /// Distinguishes different keys with the same number.
    pub fingerprint: String,
}

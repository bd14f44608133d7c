//! Signs the head of the log and proposes it as a checkpoint event. The leader does so periodically, and any node on
//! request.
//!
//! A node signs only entries that it has applied, which are committed. Every member has the checkpoint key, so it does
//! not matter which one signs, and a deposed leader does no harm. Every node compares the root with its own
//! (`applied_tree`).

use crate::applied_tree::Head;
use crate::proposer::{ProposeError, Proposer};
use crate::shared_projector::SharedProjector;
use events::ids::ClusterId;
use events::log::checkpoint::Checkpoint;
use events::vocabulary::CheckpointSigned;
use platform::shared_keyring::SharedKeyring;
use projector::view::CheckpointView;
use projector::{Decline, Outcome, Projector};
use std::time::Duration;
use tokio::sync::watch;

/// Why nothing was signed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignCheckpointError {
    #[error(
        "this node does not have the Merkle tree of its log yet: it started from a snapshot made by an older version"
    )]
    TreeUnknown,
    #[error(
        "this node's log differs from an earlier checkpoint; run `muster log verify` to find out which \
         node's log was altered"
    )]
    LogDiffers,
    #[error(
        "this node is lagging or has no quorum, so a checkpoint that it signed would be out of date by the \
         time it is committed"
    )]
    NotServing,
    #[error("the cluster signs with key set {0}, which is not in this node's keyring")]
    KeyMissing(u32),
    #[error("the checkpoint was rejected: {0}")]
    Declined(Decline),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// The oldest key set that may have signed `checkpoint`. The state does not say when a set was retired, so any set is
/// accepted before the last change of keys. `muster log verify` checks those too.
#[must_use]
pub fn oldest_signer(projector: &Projector, checkpoint: &CheckpointView) -> u32 {
    if checkpoint.index > projector.authorizer_keys().rotated {
        projector.key_rotation().key_sets.oldest
    } else {
        1
    }
}

pub struct CheckpointSigner {
    pub cluster: ClusterId,
    pub keyring: SharedKeyring,
    pub projector: SharedProjector,
    pub proposer: Proposer,
    /// Whether this node keeps up with the others, which can compare only recent checkpoints.
    pub serving: watch::Receiver<bool>,
}

impl CheckpointSigner {
    /// Signs a checkpoint over all entries applied on this node, and commits it.
    pub async fn checkpoint(&self) -> Result<CheckpointView, SignCheckpointError> {
        let tree = self.projector.tree();
        if tree.compared().borrow().difference.is_some() {
            return Err(SignCheckpointError::LogDiffers);
        }
        if !*self.serving.borrow() {
            return Err(SignCheckpointError::NotServing);
        }
        let mut signed = None;
        // Earlier proposals may take long, so the head is taken after them.
        let outcomes = self.proposer.propose_in_turn(|| {
            let event = self.sign_head()?;
            Ok::<_, SignCheckpointError>(vec![signed.insert(event).clone().into()])
        });
        let outcomes = outcomes.await?;
        match (outcomes.events.first(), signed) {
            (Some(Outcome::Declined(decline)), _) => Err(SignCheckpointError::Declined(*decline)),
            (_, None) => Err(SignCheckpointError::TreeUnknown),
            // Another node may have just signed a larger checkpoint, but this one is in the log anyway.
            (_, Some(CheckpointSigned { generation, size, root, signature })) => Ok(CheckpointView {
                index: outcomes.index,
                at: outcomes.stamp,
                generation,
                size,
                root,
                signature,
            }),
        }
    }

    fn sign_head(&self) -> Result<CheckpointSigned, SignCheckpointError> {
        self.sign(self.projector.tree().head().ok_or(SignCheckpointError::TreeUnknown)?)
    }

    /// Signs a head of this node's log.
    pub fn sign(&self, Head { size, root }: Head) -> Result<CheckpointSigned, SignCheckpointError> {
        let generation = self.projector.read(|fold| fold.generation());
        let checkpoint = Checkpoint { cluster: self.cluster, generation: Some(generation), size, root };
        // The log decides, so that the other members know about a key before they see its signature.
        let (keyring, active) =
            (self.keyring.current(), self.projector.read(|fold| fold.key_rotation().key_sets.active));
        let set = keyring.signing_set(active);
        if set.number() < active {
            return Err(SignCheckpointError::KeyMissing(active));
        }
        let signature = checkpoint.signature(&set.checkpoint);
        Ok(CheckpointSigned { generation, size, root, signature })
    }

    /// How long until the next checkpoint is due, in log time.
    #[must_use]
    pub fn due_within(&self, every: Duration) -> Duration {
        let since = self
            .projector
            .read(|fold| fold.checkpoints().next_back().map(|last| fold.stamp().millis_since(last.at)));
        every.saturating_sub(Duration::from_millis(since.unwrap_or(0)))
    }
}

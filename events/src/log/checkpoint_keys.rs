//! Verifies checkpoints across key rotations. A signature begins with the ID of its key.

use super::checkpoint::{Checkpoint, CheckpointError};
use crate::identity::key::PublicKey;
use crate::keyring::Keyring;
use std::collections::BTreeMap;

/// The public checkpoint key of every key set, including retired and stolen ones.
#[derive(Clone, Debug)]
pub struct CheckpointKeys(BTreeMap<u32, PublicKey>);

impl CheckpointKeys {
    #[must_use]
    pub fn of(keyring: &Keyring) -> Self {
        CheckpointKeys(keyring.checkpoint_keys())
    }

    /// Returns the key set that made the signature.
    pub fn signer(&self, checkpoint: &Checkpoint, signature: &[u8]) -> Result<u32, CheckpointError> {
        self.find(|key| checkpoint.verify(signature, key)).map(|(set, ())| set)
    }

    /// Verifies a checkpoint that was logged when the sets before `oldest` were retired.
    pub fn verify(
        &self,
        checkpoint: &Checkpoint,
        signature: &[u8],
        oldest: u32,
    ) -> Result<(), CheckpointError> {
        match self.signer(checkpoint, signature)? {
            set if set < oldest => Err(CheckpointError::Retired(set)),
            _ => Ok(()),
        }
    }

    /// Verifies a note, and also returns the key set that signed it.
    pub fn open(&self, note: &str) -> Result<(u32, Checkpoint), CheckpointError> {
        self.find(|key| Checkpoint::open(note, key))
    }

    /// The note with this signature, which is not verified.
    #[must_use]
    pub fn note(&self, checkpoint: &Checkpoint, signature: &[u8]) -> String {
        checkpoint.note_of_any(signature, self.0.values())
    }

    fn find<T>(
        &self,
        verify: impl Fn(&PublicKey) -> Result<T, CheckpointError>,
    ) -> Result<(u32, T), CheckpointError> {
        let mut results = self.0.iter().map(|(set, key)| Ok((*set, verify(key)?)));
        results
            .find(|result| !matches!(result, Err(CheckpointError::UnknownKey)))
            .unwrap_or(Err(CheckpointError::UnknownKey))
    }
}

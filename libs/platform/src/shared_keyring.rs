//! A node's keyring, which can be replaced while the node runs.

use events::keyring::Keyring;
use events::log::keys::{SegmentKeys, SegmentKeysError};
use parking_lot::RwLock;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct SharedKeyring {
    keyring: Arc<RwLock<Arc<Keyring>>>,
    segment_keys: Result<SegmentKeys, SegmentKeysError>,
}

impl SharedKeyring {
    pub fn new(keyring: impl Into<Arc<Keyring>>) -> Self {
        let keyring = keyring.into();
        SharedKeyring { segment_keys: keyring.segment_keys(), keyring: Arc::new(RwLock::new(keyring)) }
    }

    /// Do not keep the result, or a key from it, beyond one operation.
    #[must_use]
    pub fn current(&self) -> Arc<Keyring> {
        self.keyring.read().clone()
    }

    /// These keys follow each replacement, so the caller may keep them.
    pub fn segment_keys(&self) -> Result<SegmentKeys, SegmentKeysError> {
        self.segment_keys.clone()
    }

    pub fn replace(&self, keyring: Keyring) {
        let mut current = self.keyring.write();
        if let (Ok(shared), Ok(new)) = (&self.segment_keys, keyring.segment_keys()) {
            shared.replace(&new);
        }
        *current = Arc::new(keyring);
    }
}

//! Records the key set to which the rest of the state belongs. The agent compares it with its pinned keys at each start,
//! and so handles a change exactly once, whenever the power fails.

use super::boot_check::Identity;
use events::identity::key::PublicKey;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha384};

/// Counts as older than every key set.
pub(super) const UNKNOWN_SET: u32 = 0;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct SavedKeys {
    pub key_set: u32,
    pub license_key: PublicKey,
    pub revoked_through: u16,
    /// The key set of the last activation or re-key that was granted.
    pub session_set: u32,
    /// Verifies the stored token until the pinned key set has issued one.
    pub previous_license_key: Option<PublicKey>,
    /// Replaced keys may have advanced the known time. It still limits the lease, until the pinned key set states the time.
    pub is_time_suspect: bool,
    /// Binds the license keys to the device's secret, so that write access to flash is not enough to add one.
    tag: [u8; 16],
}

impl SavedKeys {
    pub fn new(key_set: u32, license_key: PublicKey) -> Self {
        SavedKeys {
            key_set,
            license_key,
            revoked_through: 0,
            session_set: key_set,
            previous_license_key: None,
            is_time_suspect: false,
            tag: [0; 16],
        }
    }

    pub fn is_revoked(&self, key_set: u32) -> bool {
        self.revoked_through > 0 && key_set <= self.revoked_through.into()
    }

    pub fn needs_rekey(&self) -> bool {
        self.session_set != self.key_set
    }

    pub fn tagged(self, identity: &Identity) -> Self {
        let mut hash = Sha384::new_with_prefix(b"agent state: license keys")
            .chain_update(identity.pre_shared_key.as_bytes());
        for key in [self.license_key].iter().chain(&self.previous_license_key) {
            hash.update(key.as_bytes());
        }
        let digest = hash.finalize();
        SavedKeys { tag: std::array::from_fn(|at| digest[at]), ..self }
    }

    pub fn is_authentic(&self, identity: &Identity) -> bool {
        self.tagged(identity).tag == self.tag
    }
}

//! Loads this node's keyring, and rejects one that belongs to another cluster or was stolen.

mod reload;
mod successor;
mod theft;

pub use successor::check_successor;

pub(super) use reload::Reloader;
pub(super) use theft::{record_theft, refuse_stolen, report_stolen};

use super::NodeError;
use crate::config::NodeConfig;
use events::keyring::Keyring;
use events::log::keys::SegmentKeys;
use platform::keyring_store::{self, ReadError};
use platform::shared_keyring::SharedKeyring;

/// The keyring of a starting node.
#[derive(Clone)]
pub struct LoadedKeyring {
    pub(super) keyring: SharedKeyring,
    /// The digest of its files from before they were read, so that no change is missed.
    pub(super) files: Option<[u8; 32]>,
}

impl LoadedKeyring {
    pub(super) fn load(config: &NodeConfig) -> Result<Self, NodeError> {
        let files = keyring_store::file_digest(&config.keyring);
        Ok(LoadedKeyring { keyring: SharedKeyring::new(load(config)?), files })
    }
}

pub(super) fn load(config: &NodeConfig) -> Result<Keyring, NodeError> {
    let file = config.keyring.clone();
    match keyring_store::read(&file) {
        Ok(keyring) if keyring.cluster == config.cluster => Ok(keyring),
        Ok(keyring) => {
            Err(NodeError::OtherKeyring { file, found: keyring.cluster, expected: config.cluster })
        }
        Err(ReadError::Unreadable(why)) => Err(NodeError::KeyringUnreadable { file, why: why.to_string() }),
        Err(ReadError::Invalid(source)) => Err(NodeError::Keyring { file, source }),
    }
}

/// The keyring and the keys of the node's log, for commands that work on its files.
pub fn load_keys(config: &NodeConfig) -> Result<(Keyring, SegmentKeys), NodeError> {
    let keyring = load(config)?;
    super::opening::segment_keys(config, &SharedKeyring::new(keyring.clone())).map(|keys| (keyring, keys))
}

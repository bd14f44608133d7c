//! Loads this node's keyring, and rejects one that belongs to another cluster.

use super::NodeError;
use crate::config::NodeConfig;
use events::keyring::Keyring;
use events::log::keys::SegmentKeys;
use fileio::text_file::read_text;

pub(super) fn load(config: &NodeConfig) -> Result<Keyring, NodeError> {
    let file = &config.keyring;
    let text = read_text(file)
        .map_err(|e| NodeError::KeyringUnreadable { file: file.clone(), why: e.to_string() })?;
    let keyring =
        Keyring::from_json(&text).map_err(|source| NodeError::Keyring { file: file.clone(), source })?;
    if keyring.cluster == config.cluster {
        return Ok(keyring);
    }
    Err(NodeError::OtherKeyring { file: file.clone(), found: keyring.cluster, expected: config.cluster })
}

/// The keyring and the keys of the node's log, for commands that work on its files.
pub fn load_keys(config: &NodeConfig) -> Result<(Keyring, SegmentKeys), NodeError> {
    let keyring = load(config)?;
    super::opening::segment_keys(config, &keyring).map(|keys| (keyring, keys))
}

//! Persists the Merkle tree of the history that has been verified against a signed checkpoint, next to the list of
//! gaps. Verified entries then need not be read again to verify later ones.
//!
//! If the file is damaged, the whole history is read again.

use super::disk::Disk;
use super::error::StorageError;
use super::json_file;
use data_encoding::HEXLOWER;
use events::log::merkle::Frontier;
use serde::{Deserialize, Serialize};
use std::path::Path;

const FILE: &str = "proven.json";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ProvenFile {
    frontier: String,
}

/// Writes the tree durably.
pub(crate) fn persist(disk: &dyn Disk, dir: &Path, tree: &Frontier) -> Result<(), StorageError> {
    json_file::persist(disk, &dir.join(FILE), &ProvenFile { frontier: HEXLOWER.encode(&tree.encode()) })
}

/// The tree of the proven entries; empty if the file is missing or damaged.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Frontier, StorageError> {
    let proven = match json_file::read::<ProvenFile>(disk, &dir.join(FILE)) {
        Err(error) if json_file::is_malformed(&error) => {
            tracing::warn!(%error, "the verification record of this node's history is damaged; verifying the history again");
            None
        }
        read => read?,
    };
    let decoded = |proven: ProvenFile| HEXLOWER.decode(proven.frontier.as_bytes()).ok();
    let tree = proven.and_then(decoded).and_then(|bytes| Frontier::decode(&bytes).ok());
    Ok(tree.unwrap_or_default())
}

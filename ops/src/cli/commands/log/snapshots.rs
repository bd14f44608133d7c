//! Verifies the snapshots next to a log: their authentication tags, their state, and that they belong to this log.

use anyhow::Result;
use events::keyring::Keyring;
use nodes::applied_tree::split_frontier;
use nodes_storage::SNAPSHOT_FOLDER;
use nodes_storage::disk::OsDisk;
use nodes_storage::snapshot_file::examine;
use ops_replay::audit::ExpectedHead;
use projector::{Projector, SnapshotError};
use std::path::Path;
use std::sync::Arc;

/// Counts the snapshots, records their errors, and returns the head of the log from which each was made.
pub(super) fn heads(
    faults: &mut Vec<String>,
    count: &mut u64,
    data: &Path,
    keyring: &Keyring,
) -> Result<Vec<ExpectedHead>> {
    let dir = data.join(SNAPSHOT_FOLDER);
    if !dir.is_dir() {
        return Ok(Vec::new());
    }
    let keys = keyring.segment_keys()?;
    let mut heads = Vec::new();
    for (path, snapshot) in examine(Arc::new(OsDisk), &dir, keyring.cluster, keys)? {
        *count += 1;
        let stored = match snapshot {
            Ok(stored) => stored,
            Err(error) => {
                faults.push(error.to_string());
                continue;
            }
        };
        let (state, frontier) = split_frontier(&stored.state);
        let from = path.display().to_string();
        match Projector::from_snapshot(state) {
            Ok(replay) if replay.applied() == stored.index => {}
            Ok(replay) => {
                let applied = replay.applied();
                faults.push(format!(
                    "{from} contains the state at index {applied}, but its file name says {}",
                    stored.index
                ));
            }
            // Another version wrote this snapshot. It is intact, but a node at a different feature level does not use
            // it.
            Err(SnapshotError::OtherLevel(_)) => {}
            Err(error) => faults.push(format!("{from}: {error}")),
        }
        heads.extend(frontier.map(|tree| ExpectedHead { from, size: tree.size(), root: tree.root() }));
    }
    Ok(heads)
}

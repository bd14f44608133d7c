//! Persists sightings: the disk positions that this node observed on other members, and that they observed on this
//! node.

use crate::peers::message::{OnDisk, Sighting};
use events::ids::NodeId;
use nodes_storage::disk::Disk;
use nodes_storage::json_file;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The file's name within the data directory.
pub const SIGHTINGS_FILE: &str = "sightings.json";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sightings {
    /// The latest position observed on each member's disk.
    of_others: BTreeMap<NodeId, OnDisk>,
    /// The members whose sighting was made since this process started.
    #[serde(skip)]
    recent: BTreeSet<NodeId>,
    /// The sighting that showed this node's disk to be older, until the node has caught up.
    pub own: Option<Sighting>,
    /// The voters that were absent when this node resumed, until they return or are removed.
    pub without: BTreeSet<NodeId>,
}

impl Sightings {
    /// Members report again, so a damaged file is dropped.
    pub fn read(disk: &dyn Disk, file: &Path) -> Self {
        let kept = json_file::read(disk, file).inspect_err(|error| {
            tracing::warn!(%error, "this node's record of the members' disk states is lost; the members will report them again");
        });
        kept.ok().flatten().unwrap_or_default()
    }

    pub fn of(&self, member: NodeId) -> Option<Sighting> {
        let held = *self.of_others.get(&member)?;
        Some(Sighting { held, is_recent: self.recent.contains(&member) })
    }

    /// Ignores an earlier term, or an earlier entry in the same term: that disk was rolled back, and its node will
    /// rejoin in a later term.
    pub fn see(&mut self, member: NodeId, held: OnDisk) {
        let seen = self.of_others.entry(member).or_insert(held);
        if held >= *seen {
            *seen = held;
            self.recent.insert(member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_storage::disk::OsDisk;

    #[test]
    fn a_stale_disk_does_not_change_a_sighting_and_a_reloaded_sighting_is_not_recent() {
        let (newer, older) = (OnDisk { term: 3, index: 90 }, OnDisk { term: 3, index: 20 });
        let mut sightings = Sightings::default();
        sightings.see(2, newer);
        sightings.see(2, older);
        assert_eq!(sightings.of(2), Some(Sighting { held: newer, is_recent: true }));

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(SIGHTINGS_FILE);
        json_file::persist(&OsDisk, &file, &sightings).unwrap();
        let mut sightings = Sightings::read(&OsDisk, &file);
        sightings.see(2, older);
        assert_eq!(sightings.of(2), Some(Sighting { held: newer, is_recent: false }));

        std::fs::write(&file, "{}").unwrap();
        assert_eq!(Sightings::read(&OsDisk, &file), Sightings::default());
    }
}

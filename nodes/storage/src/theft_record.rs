//! Records a declared theft of the keyring beside the log, because a restore rolls the log back.
//!
//! The record is not authenticated, because it must be readable with a keyring that predates the theft. It can only
//! cause a refusal.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::json_file;
use events::ids::ClusterId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The file's name within the data directory and the archive.
pub const THEFT_FILE: &str = "stolen-keys.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TheftRecord {
    pub cluster: ClusterId,
    /// The highest stolen key set, according to any source.
    pub stolen_through: u32,
    /// The highest stolen key set, according to the node's own keyring.
    pub in_keyring: u32,
}

impl TheftRecord {
    /// `elsewhere` is the highest stolen key set according to other sources. Returns `None` if there was no theft.
    #[must_use]
    pub fn new(keyring: &Keyring, elsewhere: u32) -> Option<Self> {
        let in_keyring = keyring.stolen_through(KeyList::Cluster);
        let stolen_through = in_keyring.max(elsewhere);
        (stolen_through > 0).then_some(TheftRecord { cluster: keyring.cluster, stolen_through, in_keyring })
    }

    /// A damaged record counts as missing. The node writes it again at its next start.
    #[must_use]
    pub fn read(disk: &dyn Disk, dir: &Path, cluster: ClusterId) -> Option<Self> {
        json_file::read::<Self>(disk, &dir.join(THEFT_FILE)).ok()?.filter(|record| record.cluster == cluster)
    }

    /// Never lowers `stolen_through`.
    pub fn write(mut self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let known = Self::read(disk, dir, self.cluster).map_or(0, |known| known.stolen_through);
        self.stolen_through = self.stolen_through.max(known);
        crate::files::create_dir_durably(disk, dir)?;
        json_file::persist(disk, &dir.join(THEFT_FILE), &self)
    }
}

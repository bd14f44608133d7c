//! The horizon, the replay snapshots and the Merkle index of a backup. Any node can use these files as they are.

use super::{ARCHIVE, Backup, DATA, files};
use crate::disk::OsDisk;
use crate::error::StorageError;
use crate::replay_snapshots::{PointName, ReplaySnapshots, STARTING_POINTS_FOLDER};
use crate::tree_index::TREE_FOLDER;
use events::ids::LogIndex;
use platform::entropy::OsEntropy;
use std::fs::File;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

impl Backup {
    pub(super) fn replay_snapshots(&self) -> ReplaySnapshots {
        let (data, archive, owner) =
            (self.dir.join(DATA), self.dir.join(ARCHIVE), (self.summary.cluster, self.keys.clone()));
        ReplaySnapshots::new((Arc::new(OsDisk), Arc::new(OsEntropy)), (&data, &[archive]), owner, 0)
    }

    /// Copies the index, and the replay snapshots within `span`. The node drops what does not match its log.
    pub(super) fn copy_derived(
        &self,
        span: &RangeInclusive<LogIndex>,
        data: &Path,
        archive: Option<&Path>,
    ) -> Result<(), StorageError> {
        for name in self.digests.keys() {
            let inner = files::below_top(name);
            let point = inner
                .strip_prefix(STARTING_POINTS_FOLDER)
                .ok()
                .and_then(|file| PointName::parse(file.to_str()?));
            let top = match point {
                Some(point) if span.contains(&point.index) => {
                    archive.filter(|_| name.starts_with(ARCHIVE)).unwrap_or(data)
                }
                None if inner.starts_with(TREE_FOLDER) => data,
                _ => continue,
            };
            let (from, to) = (self.dir.join(name), top.join(inner));
            let opened = File::open(&from).and_then(|source| Ok((source.metadata()?, source)));
            let (metadata, source) = opened.map_err(StorageError::io("opening", &from))?;
            files::copy(&source, &metadata, &to)?;
            files::sync_folders(top, &[to])?;
        }
        Ok(())
    }
}

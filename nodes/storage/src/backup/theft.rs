//! Finds evidence of a declared theft around the sources and the destination of a restore. It needs no key.

use super::files::entries_of;
use super::find::node_folders_in;
use super::{BackupSummary, SUMMARY_FILE};
use crate::config::StorageConfig;
use crate::disk::OsDisk;
use crate::theft_record::TheftRecord;
use events::ids::ClusterId;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub struct TheftEvidence {
    /// The highest stolen key set.
    pub stolen_through: u32,
    /// The backup, data directory or archive that says so.
    pub dir: PathBuf,
}

/// Searches `sources`, the backups next to them, the archives, and the data directory, even if it was renamed.
pub fn find_theft<'a>(
    config: &StorageConfig,
    sources: impl Iterator<Item = &'a PathBuf>,
) -> Option<TheftEvidence> {
    let mut parents = BTreeSet::from_iter(config.data_directory.parent().map(Path::to_owned));
    parents.insert(config.data_directory.clone());
    parents.extend(config.retention.as_ref().map(|retention| retention.archive_directory.clone()));
    for source in sources.filter_map(|source| source.canonicalize().ok()) {
        // A source is DIR, DIR/node-1 or DIR/node-1/BACKUP.
        parents.extend(source.ancestors().take(3).flat_map(node_folders_in));
        parents.extend(source.parent().filter(|_| source.join(SUMMARY_FILE).exists()).map(Path::to_owned));
        parents.insert(source);
    }
    newest_in(parents, config.cluster)
}

/// Searches `parents` and the directories directly below them.
pub(super) fn newest_in(
    parents: impl IntoIterator<Item = PathBuf>,
    cluster: ClusterId,
) -> Option<TheftEvidence> {
    let dirs =
        parents.into_iter().flat_map(|dir| entries_of(&dir).unwrap_or_default().into_iter().chain([dir]));
    let evidence = |dir: PathBuf| {
        let recorded = TheftRecord::read(&OsDisk, &dir, cluster).map(|record| record.stolen_through);
        Some(TheftEvidence { stolen_through: recorded.or_else(|| in_summary(&dir, cluster))?, dir })
    };
    dirs.filter_map(evidence).max_by_key(|evidence| evidence.stolen_through)
}

fn in_summary(dir: &Path, cluster: ClusterId) -> Option<u32> {
    let text = fileio::text_file::read_bytes(&dir.join(SUMMARY_FILE)).ok()?;
    let summary: BackupSummary = serde_json::Deserializer::from_slice(&text).into_iter().next()?.ok()?;
    summary.stolen_through.filter(|_| summary.cluster == cluster)
}

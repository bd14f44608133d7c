//! Finds a sound backup to use instead of a damaged one. The restore plan then checks that this loses nothing.

use super::lineage::LineageScan;
use super::sources::HistorySource;
use super::{Backup, BackupCatalog, BackupError, ReportProgress};
use crate::LOG_FOLDER;
use crate::config::StorageConfig;
use crate::horizon::HORIZON_FOLDER;
use events::ids::NodeId;
use std::cmp::Reverse;
use std::path::{Path, PathBuf};

/// A backup that lists only intact files.
pub struct SoundBackup<'a> {
    pub backup: Backup,
    /// The damaged or incomplete backups of its history that would have been preferred. Their intact entries are read.
    pub damaged: Vec<&'a Backup>,
}

impl BackupCatalog {
    /// Verifies `chosen`. If it is damaged, returns the longest sound backup of its history, and of `node` if one is given.
    /// Without one, a data directory among `also` or beside that of `config` can make up for the damage.
    pub fn sound<'a>(
        &'a self,
        chosen: &'a Backup,
        node: Option<NodeId>,
        (config, also): (&StorageConfig, &[PathBuf]),
        progress: ReportProgress<'_>,
    ) -> Result<SoundBackup<'a>, BackupError> {
        let is_alternative = |other: &&Backup| {
            other.dir != chosen.dir
                && other.history().generation == chosen.history().generation
                && node.is_none_or(|node| other.summary.node == node)
        };
        let mut alternatives = Vec::from_iter(self.opened.iter().filter(is_alternative));
        alternatives.sort_by_key(|other| Reverse(other.summary.last_index));
        // Only an incomplete backup can be longer than the chosen one.
        let longer = |other: &mut &Backup| other.summary.last_index > chosen.summary.last_index;
        let mut damaged = Vec::from_iter(alternatives.extract_if(.., longer));
        let Err(damage) = chosen.check(progress) else {
            return Ok(SoundBackup { backup: chosen.clone(), damaged });
        };
        damaged.push(chosen);
        for other in alternatives {
            match other.check(progress) {
                Ok(()) if chosen.contains_end_of(other) != Some(false) => {
                    return Ok(SoundBackup { backup: other.clone(), damaged });
                }
                Ok(()) => {}
                Err(_) => damaged.push(other),
            }
        }
        let mut survivors = HistorySource::survivors(config, &chosen.keys);
        survivors.extend(HistorySource::usable(also, config.cluster, &chosen.keys));
        // A restore of one node's own files copies them as they are.
        let mut spares = survivors.into_iter().filter(|it| node.is_none() && it.is_data_directory());
        let backup = spares.find_map(|spare| chosen.completed_by(spare)).ok_or(damage)?;
        Ok(SoundBackup { backup, damaged })
    }
}

impl Backup {
    /// This backup without its damaged files, if `spare` has its history and the two together have all of its entries.
    fn completed_by(&self, mut spare: HistorySource) -> Option<Backup> {
        spare.includes_tail = true;
        self.has_end_in(&spare).filter(|is_same| *is_same)?;
        let mut backup = Backup { spare: Some(spare), ..self.clone() };
        let damaged = Vec::from_iter(backup.digests.extract_if(.., |name, _| !self.is_intact(name)));
        let entries = self.history().first_index..=self.summary.last_index;
        let is_whole =
            LineageScan::default().read(&backup.source()?.history(), entries) > self.summary.last_index;
        (is_whole && damaged.iter().all(|(name, _)| follows_from_entries(name))).then_some(backup)
    }
}

/// Whether a rebuilt node needs nothing from this file that the log's entries do not provide.
fn follows_from_entries(name: &Path) -> bool {
    let is_in = |folder: &str| name.iter().any(|part| part == folder);
    let is_history =
        name.extension().is_some_and(|it| ["log", "snap", "tree"].iter().any(|kind| it == *kind));
    is_in(LOG_FOLDER) || is_history && !is_in(HORIZON_FOLDER)
}

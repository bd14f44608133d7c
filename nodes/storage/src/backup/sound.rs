//! Finds a sound backup to use instead of a damaged one. The restore plan then checks that this loses nothing.

use super::{Backup, BackupCatalog, BackupError, ReportProgress};
use events::ids::NodeId;
use std::cmp::Reverse;

/// A backup whose files are all intact.
pub struct SoundBackup<'a> {
    pub backup: &'a Backup,
    /// The damaged or incomplete backups of its history that would have been preferred. Their intact entries are read.
    pub damaged: Vec<&'a Backup>,
}

impl BackupCatalog {
    /// Verifies `chosen`. If it is damaged, returns the longest sound backup of its history, and of `node` if one is given.
    pub fn sound<'a>(
        &'a self,
        chosen: &'a Backup,
        node: Option<NodeId>,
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
        let Err(damage) = chosen.check(progress) else { return Ok(SoundBackup { backup: chosen, damaged }) };
        damaged.push(chosen);
        for other in alternatives {
            match other.check(progress) {
                Ok(()) if chosen.contains_end_of(other) != Some(false) => {
                    return Ok(SoundBackup { backup: other, damaged });
                }
                Ok(()) => {}
                Err(_) => damaged.push(other),
            }
        }
        Err(damage)
    }
}

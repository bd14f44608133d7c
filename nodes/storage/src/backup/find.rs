//! Selects the backup to restore from a directory that contains one backup, one node's backups, or several nodes'
//! backups. The history that replaced the others wins, and within it the longest log. Clocks never choose one.

use super::files::entries_of;
use super::identity::replaced_generations;
use super::{
    Backup, BackupError, DATA, DIGESTS_FILE, SUMMARY_FILE, UNFINISHED_FOLDER, folder_of_node, numbered_in,
};
use crate::disk::OsDisk;
use crate::error::StorageError;
use crate::history_record::HistoryRecord;
use events::ids::{ClusterId, Generation, NodeId};
use events::log::keys::SegmentKeys;
use events::log::segment::HeaderKeyError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The backups below one directory.
pub struct BackupCatalog {
    dir: PathBuf,
    /// The candidates, by descending generation and length.
    pub(super) backups: Vec<Backup>,
    /// All backups whose list of files is intact, including the older and the incomplete ones.
    pub(super) opened: Vec<Backup>,
    /// The backups that cannot be used, with the reason.
    skipped: Vec<(PathBuf, BackupError)>,
    /// The backups without a usable list of files. Their intact entries can still be read.
    fragments: Vec<PathBuf>,
    /// The backups that need a newer keyring.
    pub undecryptable: Vec<StorageError>,
    /// These two include what incomplete backups say, so that damage to a history does not revive its predecessor.
    pub replaced: BTreeSet<Generation>,
    pub generations: BTreeSet<Generation>,
}

impl BackupCatalog {
    /// The backups of a rehearsal are skipped, unless `for_rehearsal` is set and there are no others.
    pub fn read(
        dir: &Path,
        cluster: ClusterId,
        keys: &SegmentKeys,
        for_rehearsal: bool,
    ) -> Result<Self, BackupError> {
        let (mut opened, mut skipped, mut undecryptable) = (Vec::new(), Vec::new(), Vec::new());
        for parent in [dir.to_owned()].into_iter().chain(node_folders_in(dir)) {
            // Damage to a numbered backup does not matter if a later one is intact.
            let (is_numbered, mut has_later) = (!numbered_in(&parent)?.is_empty(), false);
            for dir in backups_in(&parent)? {
                let presence = Backup::open_at(&dir, cluster, None, keys).and_then(|backup| {
                    let presence = backup.check_presence();
                    opened.push((backup, presence.is_ok()));
                    presence
                });
                match presence {
                    Ok(()) => has_later = is_numbered,
                    Err(_) if has_later => {}
                    Err(BackupError::Storage(error)) if is_keyring_older(&error, keys) => {
                        undecryptable.push(error);
                    }
                    Err(error) => skipped.push((dir, error)),
                }
            }
        }
        opened.sort_by_key(|(backup, _)| (backup.summary.last_index, backup.summary.taken_at));
        for at in 0..opened.len() {
            if opened[at].0.history().generation == Generation(0) {
                let earlier = opened[..at].iter().rev().map(|(backup, _)| backup);
                opened[at].0.summary.history = opened[at].0.derive_identity(earlier);
            }
        }
        if !for_rehearsal || opened.iter().any(|(backup, _)| !backup.history().rehearsal) {
            let rehearsals = opened.extract_if(.., |(backup, _)| backup.history().rehearsal);
            skipped
                .extend(rehearsals.map(|(it, _)| (it.dir.clone(), BackupError::Rehearsal { dir: it.dir })));
        }
        let histories = || opened.iter().map(|(backup, _)| backup.history());
        let mut replaced = replaced_generations(opened.iter().map(|(backup, _)| backup));
        // This record is not authenticated, but it can only exclude a history, as deleting its backups would.
        for (dir, _) in skipped.iter().filter(|(_, why)| !matches!(why, BackupError::OtherCluster { .. })) {
            replaced.extend(HistoryRecord::read(&OsDisk, &dir.join(DATA)).unwrap_or_default().replaced());
        }
        let generations = histories().flat_map(|history| &history.known).copied().collect();
        let is_fragment = |(dir, why): &&(PathBuf, BackupError)| {
            matches!(why, BackupError::Incomplete { .. } | BackupError::DamagedList { .. })
                && opened.iter().all(|(backup, _)| backup.dir != *dir)
        };
        let fragments = skipped.iter().filter(is_fragment).map(|(dir, _)| dir.clone()).collect();
        let backups = best_of_each(opened.iter().rev().filter(|it| it.1).map(|it| it.0.clone()).collect());
        let opened = opened.into_iter().rev().map(|(backup, _)| backup).collect();
        Ok(BackupCatalog {
            dir: dir.to_owned(),
            backups,
            opened,
            skipped,
            fragments,
            undecryptable,
            replaced,
            generations,
        })
    }

    /// Fails if a backup needs a newer keyring, because using an earlier one would lose changes.
    pub fn require_current_keyring(&mut self) -> Result<(), BackupError> {
        self.undecryptable.pop().map_or(Ok(()), |error| Err(BackupError::OldKeyring(error)))
    }

    /// Fails with the most specific cause unless there is a usable backup: of `node` if one is given, or else of any node.
    pub fn require_backup(&mut self, node: Option<NodeId>) -> Result<(), BackupError> {
        if self.backups.is_empty() {
            self.require_current_keyring()?;
        }
        let Some(node) = node else {
            return match self.backups.is_empty() {
                true => {
                    Err(self.take_skipped().next().unwrap_or(BackupError::NoBackup { dir: self.dir.clone() }))
                }
                false => Ok(()),
            };
        };
        let own =
            Some(folder_of_node(&self.dir, node)).filter(|own| own.is_dir()).unwrap_or(self.dir.clone());
        let is_inside = |dir: &Path| dir == own || dir.parent() == Some(&own);
        self.skipped.retain(|(dir, _)| is_inside(dir));
        let has_backup = self.backups.iter().any(|backup| backup.summary.node == node);
        match (self.take_skipped().next(), self.backups.iter().find(|backup| is_inside(&backup.dir))) {
            // Do not silently fall back from the node's newest backup to an earlier one.
            (Some(error), _) if !has_backup || !numbered_in(&own)?.is_empty() => Err(error),
            _ if has_backup => Ok(()),
            (_, Some(other)) => Err(BackupError::OtherNode {
                dir: other.dir.clone(),
                found: other.summary.node,
                expected: node,
            }),
            (_, None) => Err(BackupError::NoBackupOfNode { dir: self.dir.clone(), node }),
        }
    }

    /// The reasons why backups were skipped.
    pub fn take_skipped(&mut self) -> impl Iterator<Item = BackupError> + use<> {
        std::mem::take(&mut self.skipped).into_iter().map(|(_, error)| error)
    }

    /// The longest backup of each history, the highest generation first.
    pub fn histories(&self) -> impl Iterator<Item = &Backup> {
        self.backups
            .chunk_by(|one, other| one.history().generation == other.history().generation)
            .map(|it| &it[0])
    }

    /// The other backups that may have later entries: fragments, and the histories after a chosen `generation`.
    #[must_use]
    pub fn passed_over(&self, generation: Option<Generation>) -> Vec<PathBuf> {
        let is_later = |it: &&Backup| generation.is_some_and(|chosen| it.history().generation > chosen);
        let later = self.histories().filter(is_later).map(|it| it.dir.clone());
        later.chain(self.fragments.iter().cloned()).collect()
    }

    /// The latest backup beside `chosen`, if the operator has named that one directly, and this one is later.
    #[must_use]
    pub fn later_neighbor(&self, chosen: &Backup) -> Option<PathBuf> {
        let parent = self.dir.canonicalize().ok().filter(|_| chosen.dir == self.dir)?.parent()?.to_owned();
        let open = |dir: PathBuf| Backup::open_at(&dir, chosen.summary.cluster, None, &chosen.keys).ok();
        let end = |it: &Backup| (it.history().generation.max(Generation::FIRST), it.summary.last_index);
        let neighbors = entries_of(&parent).ok()?.into_iter().filter_map(open);
        neighbors
            .filter(|it| !it.history().rehearsal && end(it) > end(chosen))
            .max_by_key(end)
            .map(|it| it.dir)
    }

    /// The longest backup of the newest history after `generation`, even if it is incomplete.
    #[must_use]
    pub fn successor_of(&self, generation: Generation) -> Option<&Backup> {
        let later = self.opened.iter().filter(|it| it.history().generation > generation);
        later.max_by_key(|it| (it.history().generation, it.summary.last_index))
    }

    /// The longest backup of `generation`, or else of the only history that was not replaced.
    pub fn choose(
        &self,
        node: Option<NodeId>,
        generation: Option<Generation>,
    ) -> Result<&Backup, BackupError> {
        let histories = || self.histories().map(Backup::describe).collect();
        let is_wanted = |backup: &&Backup| match generation {
            Some(generation) => backup.history().generation == generation,
            None => !self.replaced.contains(&backup.history().generation),
        };
        if self.histories().filter(is_wanted).count() > 1 {
            return Err(BackupError::SeveralHistories { histories: histories() });
        }
        let wanted = || self.backups.iter().filter(is_wanted);
        let Some(best) = wanted().find(|backup| node.is_none_or(|node| backup.summary.node == node)) else {
            return Err(match generation {
                Some(generation) => BackupError::NoSuchGeneration { generation, histories: histories() },
                None => BackupError::ReplacedHistory { histories: histories() },
            });
        };
        match wanted().find(|other| other.dir != best.dir && best.contains_end_of(other) == Some(false)) {
            Some(other) => {
                Err(BackupError::DivergedLogs { histories: vec![best.describe(), other.describe()] })
            }
            None => Ok(best),
        }
    }
}

/// Keeps the longest and the most recent backup of each node and generation. They differ only after a clock or a disk went
/// back. `backups` is sorted by descending length.
fn best_of_each(mut backups: Vec<Backup>) -> Vec<Backup> {
    let mut most_recent = std::collections::BTreeMap::new();
    backups.retain(|backup| {
        let known = most_recent.entry((backup.summary.node, backup.history().generation)).or_insert(None);
        let is_more_recent = Some(backup.summary.taken_at) > *known;
        *known = (*known).max(Some(backup.summary.taken_at));
        is_more_recent
    });
    backups.sort_by_key(|backup| std::cmp::Reverse(backup.history().generation));
    backups
}

impl Backup {
    /// Finds the newest sibling backup in which each of the `damaged` files is either intact or not needed.
    pub(super) fn sibling_without(&self, damaged: &[&Path]) -> Option<PathBuf> {
        let mut siblings = entries_of(self.dir.parent()?).ok()?;
        siblings.retain(|dir| *dir != self.dir && !dir.ends_with(UNFINISHED_FOLDER));
        siblings.sort_unstable();
        let (cluster, node) = (self.summary.cluster, Some(self.summary.node));
        let is_usable = |other: &Backup| {
            [Generation(0), self.history().generation].contains(&other.history().generation)
                && damaged.iter().all(|name| !other.digests.contains_key(*name) || other.is_intact(name))
        };
        let opened =
            siblings.iter().rev().filter_map(|dir| Backup::open_at(dir, cluster, node, &self.keys).ok());
        opened.into_iter().find(is_usable).map(|backup| backup.dir)
    }
}

/// The folders `node-<n>` in `dir`.
pub(super) fn node_folders_in(dir: &Path) -> Vec<PathBuf> {
    let is_of_node = |path: &PathBuf| {
        let number = path.file_name().and_then(|name| name.to_str()?.strip_prefix("node-"));
        number.is_some_and(|number| number.parse::<NodeId>().is_ok())
    };
    let mut folders = entries_of(dir).unwrap_or_default();
    folders.retain(is_of_node);
    folders.sort_unstable();
    folders
}

/// Whether the error concerns a key newer than those in `keys`. A missing key with a lower number was retired.
pub(super) fn is_keyring_older(error: &StorageError, keys: &SegmentKeys) -> bool {
    matches!(error, StorageError::Key { source: HeaderKeyError::UnknownKey { id }, .. } if *id > keys.newest().id())
}

fn is_backup(dir: &Path) -> bool {
    [SUMMARY_FILE, DIGESTS_FILE, DATA].iter().any(|name| dir.join(name).exists())
}

/// `parent` itself, or the backups directly below it: numbered ones with the newest first, or copies under any name.
fn backups_in(parent: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let numbered: Vec<_> = numbered_in(parent)?.into_iter().map(|(_, dir)| dir).collect();
    Ok(match (numbered.is_empty(), is_backup(parent)) {
        (false, _) => numbered,
        (true, true) => vec![parent.to_owned()],
        (true, false) => entries_of(parent)?.into_iter().filter(|dir| is_backup(dir)).collect(),
    })
}

//! Identifies the history in a backup. A backup records its identity; for a backup from before 0.3.0, it is derived from
//! the log.

use super::lineage::LineageScan;
use super::sources::HistorySource;
use super::{Backup, DATA, generation_at};
use crate::disk::OsDisk;
use crate::history_record::{HISTORY_FILE, HistoryRecord, REHEARSAL_FILE, RecordedMember};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use events::ids::{Generation, LogIndex};
use events::log::takeover::{Branch, Lineage};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The `history` field of `backup.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryIdentity {
    /// Zero if the identity is neither recorded nor derived yet.
    pub generation: Generation,
    pub branches: Lineage,
    /// The generations that are known to be replaced, by this history or another.
    pub replaced: BTreeSet<Generation>,
    /// All generations that the node knew of.
    pub known: BTreeSet<Generation>,
    pub rehearsal: bool,
    /// The backup has every entry from this one to its `last_index`.
    pub first_index: LogIndex,
    /// The log time of the last entry.
    pub last_entry_at: Timestamp,
    last_entry_sha256: Option<String>,
    /// Empty if derived; use `membership` then.
    pub members: Vec<RecordedMember>,
    /// The numbers of the keys that the backup may need, by purpose. Empty if derived.
    pub keys: BTreeMap<String, BTreeSet<u32>>,
    /// The body of the last membership entry, if the log was read.
    #[serde(skip)]
    pub membership: Option<Bytes>,
}

/// The generations that these backups show to be replaced. A history that has not signed its takeover may be an unused
/// test copy, so it does not replace one that kept running after that restore.
pub(super) fn replaced_generations<'a>(
    backups: impl Iterator<Item = &'a Backup> + Clone,
) -> BTreeSet<Generation> {
    let mut replaced = BTreeSet::new();
    for backup in backups.clone() {
        let (history, mut claimed) = (backup.history(), backup.history().replaced.clone());
        // This record is not authenticated, but it can only make the operator choose.
        let record = HistoryRecord::read(&OsDisk, &backup.data_directory()).unwrap_or_default();
        for other in backups.clone().filter(|_| record.pending.is_some()) {
            let HistoryIdentity { generation, branches, last_entry_at, .. } = other.history();
            let has_kept_running = generation_at(*last_entry_at) > history.generation
                && history.branches.last_shared_with(branches) < Some(other.summary.last_index);
            if has_kept_running && record.replacing(*generation).is_none() {
                claimed.remove(generation);
            }
        }
        replaced.append(&mut claimed);
    }
    replaced
}

impl Backup {
    #[must_use]
    pub fn history(&self) -> &HistoryIdentity {
        &self.summary.history
    }

    /// Reads the log to identify it. If it continues one of the `earlier` backups, only the entries after that are read.
    pub(super) fn derive_identity<'a>(
        &self,
        earlier: impl IntoIterator<Item = &'a Backup>,
    ) -> HistoryIdentity {
        let last = self.summary.last_index;
        let base = earlier.into_iter().find(|earlier| self.contains_end_of(earlier) == Some(true));
        let (mut next, mut identity) =
            base.map(|base| (base.summary.last_index, base.history().clone())).unwrap_or_default();
        let mut scan = LineageScan::from(identity.branches, next);
        if let Some(source) = self.source() {
            let history = source.history();
            // Old segments may have been moved to cold storage since the earlier backup.
            identity.first_index = source.first_from(identity.first_index).unwrap_or_default();
            loop {
                next = scan.read(&history, next..=last);
                let Some(after_gap) = (next < last).then(|| source.first_from(next + 1)).flatten() else {
                    break;
                };
                (next, identity.first_index) = (after_gap, after_gap);
            }
        }
        let record = HistoryRecord::read(&OsDisk, &self.data_directory()).ok();
        let record =
            record.filter(|_| self.is_intact(&Path::new(DATA).join(HISTORY_FILE))).unwrap_or_default();
        let mut branches = scan.lineage;
        if identity.first_index > 0 {
            branches.push(Branch::at_unknown_index(record.generation));
        }
        // A history that has not completed its takeover may be a test copy beside a running cluster.
        let ancestors = branches.generations().rev().skip(1).filter(|_| record.pending.is_none());
        HistoryIdentity {
            generation: branches.generation(),
            replaced: ancestors.chain(record.replaced()).collect(),
            known: branches.generations().chain(record.generations()).collect(),
            branches,
            rehearsal: self.digests.contains_key(&Path::new(DATA).join(REHEARSAL_FILE)),
            first_index: identity.first_index,
            last_entry_at: scan.last_batch.map_or(identity.last_entry_at, |(_, stamp)| stamp),
            last_entry_sha256: self.source().and_then(|source| digest_of_entry(&source, last)),
            members: Vec::new(),
            keys: BTreeMap::new(),
            membership: scan.membership.or(identity.membership),
        }
    }

    /// Whether this backup's log contains the last entry of `other`. Returns `None` if it has no entry at that index.
    pub(super) fn contains_end_of(&self, other: &Backup) -> Option<bool> {
        other.has_end_in(&self.source()?)
    }

    pub(super) fn has_end_in(&self, source: &HistorySource) -> Option<bool> {
        let expected = self.history().last_entry_sha256.as_ref()?;
        Some(digest_of_entry(source, self.summary.last_index)? == *expected)
    }

    pub(super) fn source(&self) -> Option<HistorySource> {
        let mut source = HistorySource::at(&self.dir, &self.keys)?;
        source.includes_tail = self.summary.includes_tail;
        self.spare.iter().for_each(|spare| source.fall_back_to(spare));
        Some(source)
    }

    /// One line for an operator who must choose between histories.
    #[must_use]
    pub fn describe(&self) -> String {
        let HistoryIdentity { generation, branches, last_entry_at, .. } = self.history();
        let parent = branches.generations().nth_back(1).unwrap_or(Generation::FIRST);
        let origin = match branches.last() {
            None => "the original history".to_owned(),
            Some(Branch { start: 0, .. }) => "restored".to_owned(),
            Some(branch) => format!("branched off generation {parent} after entry {}", branch.after),
        };
        let (last, dir) = (self.summary.last_index, self.dir.display());
        format!("generation {generation} ({origin}), up to entry {last} of {last_entry_at}: {dir}")
    }
}

fn digest_of_entry(source: &HistorySource, index: LogIndex) -> Option<String> {
    let entry = source.history().range(index, 0).ok()?.into_iter().next()?;
    let digest = Sha256::new().chain_update(entry.at.term.to_le_bytes()).chain_update(entry.body.bytes());
    Some(HEXLOWER.encode(&digest.finalize()))
}

//! Tracks the gaps in this node's history: entries that it received only as part of a snapshot.
//!
//! Invariant: a gap is recorded durably before the purge that causes it. A crash may therefore leave a record of a gap
//! that never occurred, which costs one unnecessary request to a peer, but no gap is forgotten. Filled gaps are
//! remembered, since their entries may prove damaged or invalid until a signed checkpoint covers them (proven_tree.rs).
//! These files affect only history: damaged ones are set aside and logged, and the node still starts. A scrub of the
//! whole log rediscovers the gaps (scrub.rs).

use super::disk::Disk;
use super::error::StorageError;
use super::files::create_dir_durably;
use super::json_file::{self, is_malformed, set_aside};
use super::proven_tree;
use events::ids::LogIndex;
use events::log::merkle::Frontier;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

/// The folder, within the data directory, of entries that were fetched to fill gaps.
pub const BACKFILL_FOLDER: &str = "backfill";

const FILE: &str = "gaps.json";
const FILLED_FILE: &str = "filled.json";

/// Entries that are missing; both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    pub from: LogIndex,
    pub through: LogIndex,
    /// The term of the last entry; the fetched entries must end with it.
    pub term: u64,
}

/// The open and the filled gaps of one log, lowest first.
pub struct GapTracker {
    disk: Arc<dyn Disk>,
    /// The backfill folder.
    dir: PathBuf,
    gaps: Mutex<Gaps>,
    missing: watch::Sender<u64>,
    unproven: watch::Sender<u64>,
}

#[derive(Clone, Default)]
struct Gaps {
    open: Vec<Gap>,
    filled: Vec<Gap>,
    /// The Merkle tree of the entries verified against a signed checkpoint.
    proven: Frontier,
}

/// Contiguous history whose last part is not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnprovenHistory {
    /// The first and last entries that were fetched but not verified.
    pub from: LogIndex,
    pub through: LogIndex,
    /// The Merkle tree of the verified entries.
    pub proven: Frontier,
}

impl GapTracker {
    /// Blocks on disk I/O.
    pub fn open(disk: Arc<dyn Disk>, dir: PathBuf) -> Result<Self, StorageError> {
        let open = read(&*disk, &dir.join(FILE))?;
        let filled = read(&*disk, &dir.join(FILLED_FILE))?;
        let proven = proven_tree::read(&*disk, &dir)?;
        let gaps = Gaps { open, filled, proven };
        let (missing, unproven) =
            (watch::Sender::new(count(&gaps.open)), watch::Sender::new(gaps.unproven()));
        Ok(GapTracker { disk, dir, gaps: Mutex::new(gaps), missing, unproven })
    }

    /// Records a gap; when this returns the record is durable. Blocks on disk I/O.
    pub fn note(&self, gap: Gap) -> Result<(), StorageError> {
        self.change(|gaps| {
            // An earlier record may describe a gap that never occurred, and that is part of this one.
            gaps.open.retain(|known| known.through < gap.from || gap.through < known.from);
            gaps.open.push(gap);
        })
    }

    /// Records that a gap was filled. Blocks on disk I/O.
    pub fn close(&self, filled: Gap) -> Result<(), StorageError> {
        self.change(|gaps| {
            gaps.open.retain(|gap| *gap != filled);
            gaps.filled.push(filled);
        })
    }

    /// Compares the recorded gaps with those that the log reports, and records and returns any that were missing. Their
    /// entries are not fetched again, but must be verified again. Blocks on disk I/O.
    pub fn recall(&self, absent: &[Gap]) -> Result<Vec<Gap>, StorageError> {
        let forgotten = {
            let gaps = self.gaps.lock();
            let known: Vec<Gap> = gaps.open.iter().chain(&gaps.filled).copied().collect();
            let known = coalesced(known);
            let is_known =
                |gap: &Gap| known.iter().any(|it| it.from <= gap.from && gap.through <= it.through);
            absent.iter().filter(|gap| !is_known(gap)).copied().collect::<Vec<_>>()
        };
        if !forgotten.is_empty() {
            self.change(|gaps| {
                gaps.open.extend(&forgotten);
                gaps.open = coalesced(std::mem::take(&mut gaps.open));
            })?;
        }
        Ok(forgotten)
    }

    /// Reopens all gaps and discards their verification, because their entries are damaged or invalid. Blocks on disk
    /// I/O.
    pub fn reopen(&self) -> Result<(), StorageError> {
        // Done first, since newly fetched entries must not count as verified.
        self.keep_proven(&mut self.gaps.lock(), Frontier::default())?;
        self.change(|gaps| gaps.open.append(&mut gaps.filled))
    }

    /// Records that this tree matches a signed checkpoint. Returns false if the history has a gap again. Blocks on disk
    /// I/O.
    pub fn prove(&self, tree: Frontier) -> Result<bool, StorageError> {
        let mut gaps = self.gaps.lock();
        if !gaps.open.is_empty() {
            return Ok(false);
        }
        self.keep_proven(&mut gaps, tree)?;
        Ok(true)
    }

    fn keep_proven(&self, gaps: &mut Gaps, tree: Frontier) -> Result<(), StorageError> {
        if gaps.proven != tree {
            proven_tree::persist(&*self.disk, &self.dir, &tree)?;
            gaps.proven = tree;
            self.unproven.send_replace(gaps.unproven());
        }
        Ok(())
    }

    /// The history that needs verification. `None` while there is a gap, and once everything is verified.
    #[must_use]
    pub fn to_prove(&self) -> Option<UnprovenHistory> {
        let gaps = self.gaps.lock();
        let through = gaps.filled.last().map(|last| last.through)?;
        let from =
            gaps.filled.iter().find(|gap| gap.through >= gaps.proven.size())?.from.max(gaps.proven.size());
        gaps.open.is_empty().then(|| UnprovenHistory { from, through, proven: gaps.proven.clone() })
    }

    /// The Merkle tree of the verified entries.
    #[must_use]
    pub fn proven(&self) -> Frontier {
        self.gaps.lock().proven.clone()
    }

    /// The first unverified entry.
    #[must_use]
    pub fn proven_before(&self) -> LogIndex {
        self.gaps.lock().proven.size()
    }

    fn change(&self, change: impl FnOnce(&mut Gaps)) -> Result<(), StorageError> {
        let mut gaps = self.gaps.lock();
        let mut changed = gaps.clone();
        change(&mut changed);
        for list in [&mut changed.open, &mut changed.filled] {
            list.sort_by_key(|gap| gap.from);
            list.dedup();
        }
        changed.filled = coalesced(std::mem::take(&mut changed.filled));
        create_dir_durably(&*self.disk, &self.dir)?;
        let persist = |file, list: &Vec<Gap>| json_file::persist(&*self.disk, &self.dir.join(file), list);
        // An entry is added to one list before it is removed from the other, so that after a crash it is in at least
        // one.
        let are_reopened = changed.filled.is_empty();
        if are_reopened {
            persist(FILE, &changed.open)?;
        }
        if changed.filled != gaps.filled {
            persist(FILLED_FILE, &changed.filled)?;
        }
        if !are_reopened {
            persist(FILE, &changed.open)?;
        }
        *gaps = changed;
        self.missing.send_replace(count(&gaps.open));
        self.unproven.send_replace(gaps.unproven());
        Ok(())
    }

    #[must_use]
    pub fn first(&self) -> Option<Gap> {
        self.gaps.lock().open.first().copied()
    }

    /// Watches the number of missing entries.
    #[must_use]
    pub fn missing(&self) -> watch::Receiver<u64> {
        self.missing.subscribe()
    }

    /// Watches the number of entries that are missing, or fetched but not verified.
    #[must_use]
    pub fn unproven(&self) -> watch::Receiver<u64> {
        self.unproven.subscribe()
    }
}

impl Gaps {
    fn unproven(&self) -> u64 {
        let filled = self.filled.iter().filter(|gap| gap.through >= self.proven.size());
        let fetched: u64 = filled.map(|gap| gap.through + 1 - gap.from.max(self.proven.size())).sum();
        count(&self.open) + fetched
    }
}

/// The recorded gaps; none if the file is damaged.
fn read(disk: &dyn Disk, path: &Path) -> Result<Vec<Gap>, StorageError> {
    match json_file::read(disk, path) {
        Err(error) if is_malformed(&error) => {
            tracing::error!(
                %error,
                "quarantined the unreadable list of gaps in this node's history. The next full log check \
                 will find the gaps again, and `muster log verify` lists those that are not filled"
            );
            set_aside(disk, path)?;
            Ok(Vec::new())
        }
        read => Ok(read?.unwrap_or_default()),
    }
}

/// Merges gaps that overlap or touch, and sorts them.
fn coalesced(mut gaps: Vec<Gap>) -> Vec<Gap> {
    gaps.sort_by_key(|gap| gap.from);
    gaps.dedup_by(|later, before| {
        let touches = later.from <= before.through.saturating_add(1);
        if touches && later.through >= before.through {
            (before.through, before.term) = (later.through, later.term);
        }
        touches
    });
    gaps
}

fn count(gaps: &[Gap]) -> u64 {
    gaps.iter().map(|gap| gap.through - gap.from + 1).sum()
}

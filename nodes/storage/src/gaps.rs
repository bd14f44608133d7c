//! Tracks the gaps in this node's history: entries that it received only as part of a snapshot.
//!
//! Invariant: a gap is recorded durably before the purge that causes it. A crash may therefore leave a record of a gap
//! that never occurred, which costs one unnecessary request to a peer, but no gap is forgotten. Filled gaps are
//! remembered, since their entries may prove damaged or invalid until a signed checkpoint covers them (proven_tree.rs).
//! These files affect only history: damaged ones are set aside and logged, and the node still starts. A scrub of the
//! whole log rediscovers the gaps (scrub.rs).
//!
//! Gaps count only from the *start* on: the horizon, or the first entry that any peer can supply.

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
const SKIPPED_FILE: &str = "skipped.json";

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
    /// The Merkle tree of the expired entries.
    expired: Frontier,
    /// The first entry that no peer can supply, and the Merkle tree up to the last one.
    skipped: Option<(LogIndex, Frontier)>,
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
        let horizon = dir.parent().and_then(|data| crate::horizon::read_record(&*disk, data).ok()?);
        let skipped = read_skipped(&*disk, &dir);
        let gaps =
            Gaps { open, filled, proven, expired: horizon.map(|it| it.tree()).unwrap_or_default(), skipped };
        let (missing, unproven) = (watch::Sender::new(gaps.missing()), watch::Sender::new(gaps.unproven()));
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
            // The part before the start stays on record, in case it is needed again.
            let start = gaps.start().size();
            let is_filled =
                |gap: &mut Gap| gap.through == filled.through && gap.from.max(start) >= filled.from;
            gaps.filled.extend(gaps.open.extract_if(.., is_filled).chain([filled]));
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
        self.change(|gaps| gaps.open.append(&mut gaps.filled))?;
        if self.gaps.lock().skipped.is_some() {
            crate::files::remove_if_there(&*self.disk, &self.dir.join(SKIPPED_FILE))?;
            self.change_start(|gaps| gaps.skipped = None);
        }
        Ok(())
    }

    /// Stops fetching the entries from `from` to the end of `tree`, because no peer can supply them. The tree is verified
    /// together with the entries after it. Blocks on disk I/O.
    pub fn skip(&self, from: LogIndex, tree: Frontier) -> Result<(), StorageError> {
        let from = self.unavailable().map_or(from, |(earlier, _)| earlier.min(from));
        json_file::persist(&*self.disk, &self.dir.join(SKIPPED_FILE), &(from, tree.encode()))?;
        self.change_start(|gaps| gaps.skipped = Some((from, tree)));
        Ok(())
    }

    /// Stops fetching the entries of `tree`, which have expired.
    pub fn expire(&self, tree: Frontier) {
        if tree.size() > self.gaps.lock().expired.size() {
            self.change_start(|gaps| gaps.expired = tree);
        }
    }

    fn change_start(&self, change: impl FnOnce(&mut Gaps)) {
        let mut gaps = self.gaps.lock();
        change(&mut gaps);
        self.missing.send_replace(gaps.missing());
        self.unproven.send_replace(gaps.unproven());
    }

    /// The Merkle tree of the entries before the start.
    #[must_use]
    pub fn start(&self) -> Frontier {
        self.gaps.lock().start().clone()
    }

    /// The first and the last entry that have not expired, and that no peer could supply.
    #[must_use]
    pub fn unavailable(&self) -> Option<(LogIndex, LogIndex)> {
        let gaps = self.gaps.lock();
        let (from, tree) = gaps.skipped.as_ref()?;
        let recorded = gaps.open.iter().chain(&gaps.filled).filter(|gap| gap.from < tree.size());
        let through = recorded.map(|gap| gap.through.min(tree.size() - 1)).max()?;
        Some((gaps.expired.size().max(*from), through)).filter(|(from, through)| from <= through)
    }

    /// The last entry that this node lacks, and that has not expired.
    #[must_use]
    pub fn last_missing(&self) -> Option<LogIndex> {
        let open = self.gaps.lock().wanted().map(|gap| gap.through).max();
        open.or(self.unavailable().map(|(_, through)| through))
    }

    /// Records that this tree matches a signed checkpoint. Returns false if the history has a gap again. Blocks on disk
    /// I/O.
    pub fn prove(&self, tree: Frontier) -> Result<bool, StorageError> {
        let mut gaps = self.gaps.lock();
        if gaps.missing() > 0 {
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
        let proven = gaps.base().clone();
        let from = gaps.filled.iter().find(|gap| gap.through >= proven.size())?.from.max(proven.size());
        (gaps.missing() == 0).then_some(UnprovenHistory { from, through, proven })
    }

    /// The Merkle tree of the verified entries.
    #[must_use]
    pub fn proven(&self) -> Frontier {
        self.gaps.lock().base().clone()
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
        self.missing.send_replace(gaps.missing());
        self.unproven.send_replace(gaps.unproven());
        Ok(())
    }

    #[must_use]
    pub fn first(&self) -> Option<Gap> {
        self.gaps.lock().wanted().next()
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
    fn start(&self) -> &Frontier {
        self.skipped
            .as_ref()
            .map(|(_, tree)| tree)
            .filter(|tree| tree.size() > self.expired.size())
            .unwrap_or(&self.expired)
    }

    /// The tree from which verification continues.
    fn base(&self) -> &Frontier {
        std::cmp::max_by_key(self.start(), &self.proven, |tree| tree.size())
    }

    fn wanted(&self) -> impl Iterator<Item = Gap> {
        let start = self.start().size();
        self.open
            .iter()
            .filter(move |gap| gap.through >= start)
            .map(move |gap| Gap { from: gap.from.max(start), ..*gap })
    }

    fn missing(&self) -> u64 {
        self.wanted().map(|gap| gap.through - gap.from + 1).sum()
    }

    fn unproven(&self) -> u64 {
        let filled = self.filled.iter().filter(|gap| gap.through >= self.base().size());
        let fetched: u64 = filled.map(|gap| gap.through + 1 - gap.from.max(self.base().size())).sum();
        self.missing() + fetched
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

/// The first entry that no peer could supply, and the Merkle tree up to the last one.
pub fn read_skipped(disk: &dyn Disk, dir: &Path) -> Option<(LogIndex, Frontier)> {
    let (from, tree): (LogIndex, Vec<u8>) = json_file::read(disk, &dir.join(SKIPPED_FILE)).ok()??;
    Some((from, Frontier::decode(&tree).ok()?))
}

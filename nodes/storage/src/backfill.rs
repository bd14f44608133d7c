//! The backfill log: entries that a node fetched from peers to fill the gaps in its history. It has the same format as
//! the node's own log and is stored in a sibling directory. History readers read both, but Raft does not use it.
//!
//! No acknowledgement depends on this log. Damaged entries and all later ones are therefore set aside and fetched
//! again, from peers or from the intact parts. Entries that contradict a signed checkpoint are also set aside, and
//! never used again.

use super::disk::Disk;
use super::error::{Corruption, CorruptionKind, StorageError};
use super::gaps::{Gap, GapTracker};
use super::log::{DurableLog, LogOptions};
use super::log_reader::{History, HistoryEntry, LogReader};
use super::repair::{self, salvage_set_aside};
use super::view::LogEntry;
use super::writer::Completion;
use crate::bootstrap::EmptyLogPolicy;
use events::ids::LogIndex;
use events::log::record::LogPosition;
use platform::entropy::Entropy;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

pub struct Backfill {
    log: DurableLog,
}

/// The folder and keys of the backfill log.
#[derive(Clone)]
pub struct BackfillLocation {
    disk: Arc<dyn Disk>,
    entropy: Arc<dyn Entropy>,
    options: LogOptions,
}

impl BackfillLocation {
    /// `own` is the node's own log, and `dir` is the directory of the backfill log.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, entropy: Arc<dyn Entropy>, own: &LogOptions, dir: PathBuf) -> Self {
        // No vote and no acknowledgement depends on it, so it may begin empty at any time.
        let options = LogOptions {
            dir,
            beginning: EmptyLogPolicy::DangerAlwaysBegin,
            cache_bytes_max: 0,
            needs_history: true,
            ..own.clone()
        };
        BackfillLocation { disk, entropy, options }
    }

    /// Opens the log. If it is damaged, its gaps are reopened and the damaged part is set aside. Like all functions
    /// here, it blocks on disk I/O.
    pub fn open(&self, gaps: &GapTracker) -> Result<Backfill, StorageError> {
        let open = || DurableLog::open(self.disk.clone(), self.entropy.clone(), self.options.clone());
        let log = match open() {
            Err(StorageError::Corrupt(damage)) if damage.is_repairable() => {
                tracing::warn!(%damage, "fetched history is damaged; quarantining it and fetching it again");
                // Done first, so that the entries count as missing whatever happens next.
                gaps.reopen()?;
                self.set_aside(&damage)?;
                open()?
            }
            Err(StorageError::NeedsRepair { .. }) => {
                gaps.reopen()?;
                self.cut()?;
                open()?
            }
            opened => opened?,
        };
        let backfill = Backfill { log };
        backfill.settle()?;
        match gaps.first() {
            Some(gap) if backfill.is_past(gap) && !self.holds(gap.from)? => {
                tracing::warn!(
                    gap.from,
                    gap.through,
                    "there is a gap before the fetched history; fetching all of it again in order"
                );
                drop(backfill);
                gaps.reopen()?;
                repair::set_all_aside(&*self.disk, &self.options)?;
                Ok(Backfill { log: open()? })
            }
            Some(_) | None => Ok(backfill),
        }
    }

    #[must_use]
    pub fn options(&self) -> &LogOptions {
        &self.options
    }

    /// Starts a new segment, so that the last one can expire too. Returns false if the log is in use.
    pub fn seal(&self, gaps: &GapTracker) -> Result<bool, StorageError> {
        if !self
            .names()
            .unwrap_or_default()
            .iter()
            .any(|name| crate::segment_number_of(name.as_ref()).is_some())
        {
            return Ok(true);
        }
        if gaps.first().is_some() {
            return Ok(false);
        }
        self.open(gaps).map(|_| true)
    }

    fn holds(&self, index: LogIndex) -> Result<bool, StorageError> {
        Ok(self.first_entry_from(index)?.is_some_and(|held| held.entry.at.index == index))
    }

    /// Intact entries from `from` on in files that were set aside.
    pub fn salvage(&self, from: LogIndex) -> Result<Vec<LogEntry>, StorageError> {
        salvage_set_aside(&*self.disk, &self.options, from)
    }

    /// Discards all unverified entries after a peer sent invalid ones. Reopens the gaps and sets the entries aside,
    /// replacing any that were set aside for this reason before.
    pub fn disbelieve(&self, gaps: &GapTracker) -> Result<(), StorageError> {
        let proven_before = gaps.proven_before();
        gaps.reopen()?;
        let Some(held) = self.first_entry_from(proven_before)? else { return Ok(()) };
        let before = self.names()?;
        let damage =
            Corruption { path: held.file.to_path_buf(), offset: 0, what: CorruptionKind::Disbelieved };
        self.set_aside(&damage)?;
        for name in self.names()?.difference(&before).filter(|name| name.contains(".damaged")) {
            // Kept for inspection, under a name that is never read again. Only one file per segment is kept, so that a
            // malicious peer cannot fill the disk.
            let Some((segment, _)) = name.split_once(".damaged") else { continue };
            let aside = self.options.dir.join(format!("{segment}.disbelieved"));
            self.disk
                .rename(&self.options.dir.join(name), &aside)
                .map_err(StorageError::io("renaming to", &aside))?;
        }
        self.disk.sync_dir(&self.options.dir).map_err(StorageError::io("syncing", &self.options.dir))
    }

    fn first_entry_from(&self, index: LogIndex) -> Result<Option<HistoryEntry>, StorageError> {
        let LogOptions { dir, keys, .. } = &self.options;
        for item in LogReader::open(self.disk.clone(), dir.clone(), keys.clone())?.starting_near(index) {
            match item? {
                History::Entry(held) if held.entry.at.index >= index => return Ok(Some(held)),
                History::Entry(_) | History::Gap { .. } => {}
            }
        }
        Ok(None)
    }

    fn names(&self) -> Result<BTreeSet<String>, StorageError> {
        let dir = &self.options.dir;
        let names = self.disk.list(dir).map_err(StorageError::io("listing", dir))?;
        Ok(names.into_iter().collect())
    }

    fn set_aside(&self, damage: &Corruption) -> Result<(), StorageError> {
        match repair::note_damage(&*self.disk, &self.options, damage) {
            Ok(_) => self.cut(),
            // No intact file identifies the log's owner.
            Err(StorageError::Corrupt(_)) => repair::set_all_aside(&*self.disk, &self.options),
            Err(other) => Err(other),
        }
    }

    /// Truncates the log before the recorded damage.
    fn cut(&self) -> Result<(), StorageError> {
        let Some(need) = repair::noted(&*self.disk, &self.options)? else { return Ok(()) };
        // No entry of this log was ever acknowledged.
        let need = repair::RepairPlan { acknowledged: None, ..need };
        let (disk, entropy) = (self.disk.clone(), self.entropy.clone());
        repair::Rebuild::begin_of_committed(disk, entropy, self.options.clone(), need)?.finish()
    }
}

impl Backfill {
    /// Whether the gap lies before the end of this log, which can only grow at its end.
    fn is_past(&self, gap: Gap) -> bool {
        self.log.standing().last.is_some_and(|last| last.index >= gap.from)
    }

    /// The first entry of `gap` that is still missing; `None` once all are here.
    #[must_use]
    pub fn missing_from(&self, gap: Gap) -> Option<LogIndex> {
        let next = self.log.standing().last.map_or(0, |last| last.index + 1).max(gap.from);
        (next <= gap.through).then_some(next)
    }

    /// Durably appends a peer's committed entries, which must start at the first missing one. Entries beyond the gap
    /// are ignored.
    pub fn take(&self, gap: Gap, entries: Vec<LogEntry>) -> Result<(), StorageError> {
        let Some(next) = self.missing_from(gap) else { return Ok(()) };
        let mut last: Option<LogPosition> = None;
        for entry in &entries {
            let expected = last.map_or(next, |last| last.index + 1);
            let refused = |why| StorageError::PeersEntry { index: entry.at.index, why };
            if entry.at.index != expected || last.is_some_and(|last| entry.at.term < last.term) {
                return Err(refused("it does not follow the entry before it"));
            }
            // Entries beyond the gap may be of any later term.
            let is_too_late = entry.at.index < gap.through && entry.at.term > gap.term;
            if is_too_late || (entry.at.index == gap.through && entry.at.term != gap.term) {
                return Err(refused("its term does not match this node's log"));
            }
            last = Some(entry.at);
        }
        let within: Vec<LogEntry> =
            entries.into_iter().take_while(|entry| entry.at.index <= gap.through).collect();
        let Some(first) = within.first().map(|entry| entry.at) else {
            return Ok(());
        };
        if self.log.standing().last.map_or(0, |last| last.index + 1) < next {
            // The entries between two gaps are in the node's own log.
            self.wait(|done| self.log.purge(LogPosition { term: first.term, index: next - 1 }, done))?;
        }
        self.wait(|done| self.log.append(within, done))?;
        self.settle()
    }

    /// Marks all entries here as committed. A crash may have prevented that, and unmarked entries would be lost for
    /// history once a later gap is filled.
    fn settle(&self) -> Result<(), StorageError> {
        let standing = self.log.standing();
        let Some(last) = standing.last.filter(|last| standing.committed < Some(*last)) else { return Ok(()) };
        self.log.save_committed(last)?;
        // No task reads this log, so its entries are not kept in memory.
        self.wait(|done| self.log.purge(last, done))
    }

    /// Waits until a change is durable.
    fn wait(&self, change: impl FnOnce(Completion) -> Result<(), StorageError>) -> Result<(), StorageError> {
        let (sender, durable) = mpsc::channel();
        change(Box::new(move |result| {
            // The receiver is waiting below, in this function.
            let _ = sender.send(result);
        }))?;
        durable.recv().map_err(|_| StorageError::Closed)?.map_err(StorageError::from)
    }
}

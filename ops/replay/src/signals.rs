//! Caches a log's signals next to it, so that testing a rule does not have to replay a year of heartbeats each time.
//!
//! ```text
//!   signals/00000000000000000000.signals ─▶ …000041.signals ─▶ …   consecutive ranges of the log, without gaps
//! ```
//!
//! The cache can be rebuilt from the log, and may be deleted at any time. Files that are missing, damaged, from another
//! version, or out of date are replaced. Routine heartbeats have no entries here.

mod file;

use anyhow::{Context as _, Result};
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::time::Timestamp;
use file::{EntryRange, NotedEntry, NotesFile, Origin, Owner};
use nodes_storage::SIGNALS_FOLDER;
use ops_present::dirs::create_dir;
use projector::rule::{Note, Rule, RuleSet};
use projector::signal::SignalKind;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;

/// Release 0.1.1 kept projector state here.
const STATE_FOLDER: &str = "state";
/// The maximum number of notes per file. They stay in memory until the file is written.
const NOTES_MAX: usize = 400_000;
/// A smaller log can be replayed quickly, so its signals are not stored.
const LOG_BYTES_MIN: u64 = 32 * 1024 * 1024;
/// The number of bytes at the start and end of a segment that are used to identify it.
const HEADER_BYTES: usize = 192;
const END_BYTES: u64 = 4096;
/// The maximum number of parts to read ahead.
const AHEAD: usize = 4;

/// The stored signals of one node's log.
pub struct SignalStore {
    data: PathBuf,
    dir: PathBuf,
    owner: Owner,
}

/// How much of a log the stored signals cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Coverage {
    pub index: LogIndex,
    pub stamp: Timestamp,
    /// No more entries need to be replayed, because the log ends there or the caller has enough.
    pub is_all: bool,
}

impl SignalStore {
    /// Uses `folder`, or the data directory if the log is large enough.
    pub fn of(
        data: &Path,
        folder: Option<&Path>,
        log_bytes: u64,
        keyring: &Keyring,
    ) -> Result<Option<SignalStore>> {
        let dir = match folder {
            Some(folder) => folder.to_owned(),
            None if log_bytes < LOG_BYTES_MIN => return Ok(None),
            None => data.join(SIGNALS_FOLDER),
        };
        let keys = keyring.segment_keys().context("the segment keys in the keyring")?;
        Ok(Some(SignalStore { data: data.to_owned(), dir, owner: Owner { cluster: keyring.cluster, keys } }))
    }

    /// Deletes everything.
    pub fn clear(&self) {
        self.remove_from(0);
        let _ = std::fs::remove_dir_all(self.dir.join(STATE_FOLDER));
    }

    /// Passes the stored notes to `take`, from the first entry on, as far as they are still valid. `take` returns
    /// whether it needs more.
    pub fn read(
        &self,
        counted: NeededSignals<'_>,
        mut take: impl FnMut(LogIndex, Timestamp, Vec<Note>) -> bool,
    ) -> Option<Coverage> {
        let (chain, ends) = self.chain();
        let mut reached = None;
        std::thread::scope(|scope| {
            // One core reads and decrypts, and the other evaluates.
            let (sender, stretches) = sync_channel::<(EntryRange, Vec<NotedEntry>)>(AHEAD);
            scope.spawn(move || {
                let mut kinds = counted.begin();
                for file in chain {
                    let Some(notes) = file.read(|others| counted.follow(&mut kinds, others)) else { return };
                    if sender.send((file.covered(), notes)).is_err() {
                        return;
                    }
                }
            });
            for (covered, notes) in stretches {
                let mut notes = notes.into_iter().peekable();
                while let Some((index, stamp, noted)) = notes.next() {
                    let mut all = vec![noted];
                    while let Some((_, _, noted)) = notes.next_if(|(next, _, _)| *next == index) {
                        all.push(noted);
                    }
                    if !take(index, stamp, all) {
                        reached = Some(Coverage { index, stamp, is_all: true });
                        return;
                    }
                }
                let is_all = ends && covered.ends;
                reached = Some(Coverage { index: covered.last, stamp: covered.until, is_all });
            }
        });
        reached
    }

    /// The contiguous run of files from the first entry whose log ranges are unchanged, and whether it reaches the end
    /// of the log.
    fn chain(&self) -> (Vec<NotesFile>, bool) {
        let (mut chain, mut next) = (Vec::<NotesFile>::new(), None::<LogIndex>);
        let mut known: Option<Origin> = None;
        for path in self.files() {
            let Some(file) = self.owner.open(&path) else { break };
            let covered = file.covered();
            // A log begins with entry 0 or 1.
            let follows = next.map_or(covered.first <= 1, |next| covered.first == next);
            if !follows || covered.last < covered.first {
                break;
            }
            if known.as_ref() != Some(file.origin()) {
                if self.origin(&self.data.join(&file.origin().name)).as_ref() != Some(file.origin()) {
                    break;
                }
                known = Some(file.origin().clone());
            }
            next = Some(covered.last + 1);
            chain.push(file);
        }
        let ends = chain.last().is_some_and(|last| last.covered().ends && !self.has_later(last.origin()));
        (chain, ends)
    }

    /// Whether the log continues in another file.
    fn has_later(&self, origin: &Origin) -> bool {
        let path = self.data.join(&origin.name);
        let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else { return true };
        let Ok(entries) = std::fs::read_dir(folder) else { return true };
        let mut names = entries.filter_map(|entry| Some(entry.ok()?.file_name()));
        names.any(|other| other.to_str().is_some_and(super::is_segment) && *other > *name)
    }

    fn origin(&self, path: &Path) -> Option<Origin> {
        let name = path.strip_prefix(&self.data).ok()?.to_str()?.to_owned();
        let mut file = std::fs::File::open(path).ok()?;
        let bytes = file.metadata().ok()?.len();
        let mut hash = Sha256::new();
        let mut header = [0; HEADER_BYTES];
        file.read_exact(&mut header).ok()?;
        hash.update(header);
        file.seek(SeekFrom::Start(bytes.saturating_sub(END_BYTES))).ok()?;
        let mut end = Vec::new();
        file.take(END_BYTES).read_to_end(&mut end).ok()?;
        hash.update(end);
        Some(Origin { name, bytes, mark: hash.finalize().into() })
    }

    fn files(&self) -> BTreeSet<PathBuf> {
        let is_notes = |path: &PathBuf| path.extension().is_some_and(|ending| ending == SIGNALS_FOLDER);
        let entries = std::fs::read_dir(&self.dir).into_iter().flatten();
        entries.filter_map(|entry| Some(entry.ok()?.path())).filter(is_notes).collect()
    }

    fn path(&self, first: LogIndex) -> PathBuf {
        self.dir.join(format!("{first:020}.{SIGNALS_FOLDER}"))
    }

    /// Deletes the files from this entry on, so that they are rebuilt.
    fn remove_from(&self, first: LogIndex) {
        let from = self.path(first);
        self.files()
            .into_iter()
            .filter(|path| *path >= from)
            .for_each(|path| drop(std::fs::remove_file(path)));
    }
}

/// Decides which kinds of signals are needed: those of the tested rules and, while they apply, those of the
/// rules that the log adopted.
#[derive(Clone, Copy)]
pub struct NeededSignals<'a> {
    pub tried: Option<&'a RuleSet>,
    /// Whether the rules that the log adopted are needed too, at least up to some moment.
    pub adopted: bool,
}

impl NeededSignals<'_> {
    fn begin(self) -> Vec<SignalKind> {
        self.tried.into_iter().flat_map(RuleSet::iter).flat_map(Rule::signals).collect()
    }

    /// Adds the signal kinds of the rules that were adopted in one part of the log.
    fn follow(self, kinds: &mut Vec<SignalKind>, others: &[NotedEntry]) -> Vec<SignalKind> {
        for (_, _, noted) in others.iter().filter(|_| self.adopted) {
            if let Note::ScenariosAdopted { text } = noted
                && let Ok(set) = RuleSet::read_adopted(text)
            {
                kinds.extend(set.iter().flat_map(Rule::signals));
                kinds.sort_unstable();
                kinds.dedup();
            }
        }
        kinds.clone()
    }
}

/// Stores the signals of a replay, from one entry on.
pub struct SignalWriter<'a> {
    store: &'a SignalStore,
    from: LogIndex,
    open: Option<PendingFile>,
    /// The error that stopped the caching.
    failed: Option<String>,
}

/// The notes of one entry, and the log file that contains it.
pub struct EntryNotes {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub file: Arc<Path>,
    pub notes: Vec<Note>,
}

struct PendingFile {
    file: Arc<Path>,
    origin: Option<Origin>,
    covered: EntryRange,
    notes: Vec<NotedEntry>,
}

impl<'a> SignalWriter<'a> {
    /// Entries before `from` are already stored.
    #[must_use]
    pub fn from(store: &'a SignalStore, from: LogIndex) -> Self {
        let failed = create_dir(&store.dir).err().map(|error| format!("{error:#}"));
        if failed.is_none() {
            store.remove_from(from);
        }
        SignalWriter { store, from, open: None, failed }
    }

    /// Must be called for every entry, even one without signals.
    pub fn take(&mut self, &EntryNotes { index, stamp, ref file, ref notes }: &EntryNotes) {
        if index < self.from || self.failed.is_some() {
            return;
        }
        let is_over = |open: &PendingFile| open.file != *file || open.notes.len() >= NOTES_MAX;
        if self.open.as_ref().is_some_and(is_over) {
            self.close(false);
        }
        let open = self.open.get_or_insert_with(|| PendingFile {
            file: Arc::clone(file),
            origin: self.store.origin(file),
            covered: EntryRange { first: index, last: index, until: stamp, ends: false },
            notes: Vec::new(),
        });
        (open.covered.last, open.covered.until) = (index, stamp);
        open.notes.extend(notes.iter().map(|noted| (index, stamp, noted.clone())));
    }

    fn close(&mut self, ends: bool) {
        let Some(PendingFile { origin, covered, notes, .. }) = self.open.take() else { return };
        // If the log file was removed or moved in the meantime, its entries are replayed again next time.
        let Some(origin) = origin else {
            self.failed = Some("the log's files are not in one data directory".to_owned());
            return;
        };
        let path = self.store.path(covered.first);
        if let Err(error) = self.store.owner.write(&path, EntryRange { ends, ..covered }, origin, notes) {
            self.failed = Some(format!("writing {}: {error}", path.display()));
        }
    }

    /// Finishes after the replay. `ended` is whether the log ended, too. Returns the reason if nothing was stored.
    pub fn end(mut self, ended: bool) -> Option<String> {
        if ended && self.failed.is_none() {
            self.close(true);
        }
        self.failed
    }
}

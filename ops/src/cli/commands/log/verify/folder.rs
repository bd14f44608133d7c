//! Checks the files of one directory: frames, the order of the entries, and that each can be read.

use crate::cli::commands::log::PrintedEntry;
use anyhow::Result;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::keyring::Keyring;
use nodes_storage::disk::OsDisk;
use nodes_storage::error::StorageError;
use nodes_storage::gaps::BACKFILL_FOLDER;
use nodes_storage::horizon::{HorizonStore, read_record};
use nodes_storage::log_reader::{History, LogReader};
use nodes_storage::retention::{EXPIRED_FILE, MissingSegments};
use nodes_storage::{LOG_FOLDER, notes};
use ops_present::progress::Progress;
use ops_replay::audit::sizes_in;
use ops_replay::{BytesRead, entries_end};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The contents of one data directory.
#[derive(Default, Serialize)]
pub(super) struct Folder {
    pub data: PathBuf,
    pub cluster: Option<ClusterId>,
    pub node: Option<NodeId>,
    pub segments: u64,
    pub frames: u64,
    pub bytes: u64,
    pub entries: u64,
    pub first: Option<LogIndex>,
    pub last: Option<LogIndex>,
    pub uncommitted: u64,
    pub gaps: Vec<(LogIndex, LogIndex)>,
    pub torn_tail_bytes: u64,
    /// Where the incomplete last write begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub torn_tail: Option<String>,
    pub snapshots: u64,
    /// Events of unknown kinds, by kind. A newer version wrote them, and their contents are not checked.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unknown: BTreeMap<u16, u64>,
    /// The ranges of entries that were read.
    #[serde(skip)]
    pub held: Vec<(LogIndex, LogIndex)>,
    /// The last entry that retention removed from this directory, or that was moved out of this archive.
    #[serde(skip)]
    pub archived_through: Option<LogIndex>,
    /// The last entry that the node could not fetch, because its peers have moved it to cold storage.
    #[serde(skip)]
    pub unavailable_through: Option<LogIndex>,
    /// The oldest files of this archive, if they were moved.
    #[serde(skip)]
    pub absent: Option<MissingSegments>,
    /// The tree sizes of the signed checkpoints in this log.
    #[serde(skip)]
    pub sizes: BTreeSet<u64>,
    #[serde(skip)]
    pub faults: Vec<String>,
    /// The prefixes with which the combined-log reader reports the same errors.
    #[serde(skip)]
    pub fault_places: Vec<String>,
    #[serde(skip)]
    pub snapshot_faults: Vec<String>,
}

impl Folder {
    /// Reads the small metadata files next to the segments of both logs.
    pub(super) fn read_notes(&mut self, keyring: &Keyring) -> Result<()> {
        let keys = keyring.segment_keys()?;
        for folder in [LOG_FOLDER, BACKFILL_FOLDER] {
            let faults = notes::examine(&OsDisk, &self.data.join(folder), &keys)?;
            self.faults.extend(faults.iter().map(ToString::to_string));
        }
        Ok(())
    }

    pub(super) fn read_horizon(&mut self, store: &HorizonStore) {
        let record = read_record(&OsDisk, &self.data);
        let has_expired = self.data.join(LOG_FOLDER).join(EXPIRED_FILE).exists();
        let fault =
            match record.and_then(|it| it.map(|horizon| store.verify(&self.data, &horizon)).transpose()) {
                Ok(None) if has_expired => {
                    format!("history has expired, but {} has no horizon", self.data.display())
                }
                Ok(_) => return,
                Err(StorageError::Corrupt(damage)) => {
                    format!("{} is corrupt: {}", damage.path.display(), damage.what)
                }
                Err(error) => error.to_string(),
            };
        self.snapshot_faults.push(format!("{fault}. A running node repairs its horizon from its peers"));
    }

    /// Keeps the gaps that both logs have. The node's own log and its fetched history fill each other's gaps.
    pub(super) fn merge_gaps(&mut self) {
        let mut gaps = std::mem::take(&mut self.gaps);
        for &(first, last) in &self.held {
            let outside = |(from, through): (LogIndex, LogIndex)| {
                let before = (from < first).then(|| (from, through.min(first - 1)));
                let after = (through > last).then(|| (from.max(last + 1), through));
                before.into_iter().chain(after)
            };
            gaps = gaps.into_iter().flat_map(outside).collect();
        }
        gaps.sort_unstable();
        for (from, through) in gaps {
            match self.gaps.last_mut().filter(|(_, end)| from <= *end + 1) {
                Some((_, end)) => *end = through.max(*end),
                None => self.gaps.push((from, through)),
            }
        }
    }

    /// Checks the order of the entries, and that each batch and event can be read, from entry `from` on.
    pub(super) fn read(&mut self, mut reader: LogReader, from: LogIndex, progress: &mut Progress) {
        let (mut last, mut passed) = (None, BytesRead::default());
        for history in
            reader.by_ref().filter(|history| !history.as_ref().is_ok_and(|it| entries_end(it) < from))
        {
            history.iter().for_each(|history| passed.note(history));
            if let Ok(History::Entry(entry)) = &history {
                self.sizes.extend(sizes_in(entry));
            }
            let checked = history.map_err(Fault::of).and_then(|history| check(history, last));
            match checked {
                Ok(CheckedItem::Entry(index, unknown)) => {
                    progress.read(passed.bytes(), index);
                    unknown
                        .into_iter()
                        .for_each(|(kind, count)| *self.unknown.entry(kind).or_default() += count);
                    self.first = Some(self.first.map_or(index, |first| first.min(index)));
                    match self.held.last_mut().filter(|(_, through)| *through + 1 == index) {
                        Some((_, through)) => *through = index,
                        None => self.held.push((index, index)),
                    }
                    last = Some(index);
                }
                Ok(CheckedItem::Gap(first, through)) => {
                    self.gaps.push((first.max(from), through));
                    last = Some(through);
                }
                Err(Fault { why, place }) => {
                    self.faults.push(why);
                    self.fault_places.push(place);
                    break;
                }
            }
        }
        let report = reader.report();
        if report.standing.last.map(|last| last.index) > self.last.max(last) {
            self.uncommitted = report.uncommitted;
        }
        self.last = self.last.max(last);
        self.archived_through = self.archived_through.max(report.retired_through);
        (self.cluster, self.node) = (report.cluster.or(self.cluster), report.node.or(self.node));
        self.segments += report.segments;
        self.frames += report.frames;
        self.bytes += report.bytes;
        self.entries += report.entries;
        if let Some(tail) = report.torn_tail {
            self.torn_tail_bytes += tail.bytes;
            self.torn_tail = Some(format!("{} at offset {}", tail.file.display(), tail.offset));
        }
    }
}

/// An error, and the prefix with which the combined-log reader reports it.
struct Fault {
    why: String,
    place: String,
}

impl Fault {
    #[allow(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
    fn of(error: StorageError) -> Self {
        let why = error.to_string();
        let place = match &error {
            StorageError::Corrupt(damage) => {
                format!("{} is corrupt at offset {}:", damage.path.display(), damage.offset)
            }
            _ => why.clone(),
        };
        Fault { why, place }
    }
}

enum CheckedItem {
    /// An entry, with the counts of its events of unknown kinds.
    Entry(LogIndex, BTreeMap<u16, u64>),
    Gap(LogIndex, LogIndex),
}

fn check(history: History, last: Option<LogIndex>) -> Result<CheckedItem, Fault> {
    let entry = match history {
        History::Gap { from, through } => return Ok(CheckedItem::Gap(from, through)),
        History::Entry(entry) => entry,
    };
    let index = entry.entry.at.index;
    let place = format!("{} at offset {}", entry.file.display(), entry.offset);
    if let Some(last) = last
        && index != last + 1
    {
        return Err(Fault { why: format!("{place}: entry {index} follows entry {last}"), place });
    }
    match PrintedEntry::as_stored(&entry) {
        Ok(line) => Ok(CheckedItem::Entry(index, line.into_unknown())),
        Err(why) => Err(Fault { why: format!("{place}: entry {index}: {why}"), place }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_neither_log_has_are_gaps() {
        let (own, fetched) = ([(0, 99), (150, 199)], [(0, 9), (100, 149)]);
        let held = vec![(100, 149), (200, 250), (10, 99), (150, 160)];
        let mut folder = Folder { gaps: [own, fetched].concat(), held, ..Folder::default() };
        folder.merge_gaps();
        assert_eq!(folder.gaps, [(0, 9), (161, 199)]);
    }
}

//! Provides the Merkle tree of a log that is read from data directories.

use crate::cli::shared::options::Global;
use anyhow::Result;
use events::ids::LogIndex;
use events::keyring::Keyring;
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_storage::disk::OsDisk;
use nodes_storage::log_reader::{EntryLocation, LogReader};
use nodes_storage::retention::MANIFEST_FILE;
use nodes_storage::tree_index::{EntrySink, HistorySource, LogTree, TreeError, TreeIndex};
use ops_present::progress::Progress;
use ops_replay::{Logs, Moment, open_folders, without_empty_archives};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

/// The directories of one cluster, read as a single log.
pub(super) struct FolderHistory<'a> {
    global: &'a Global,
    shows_progress: bool,
    readers: Vec<LogReader>,
    index: TreeIndex,
}

impl<'a> FolderHistory<'a> {
    pub fn new(
        global: &'a Global,
        shows_progress: bool,
        data: &[PathBuf],
        keyring: &Keyring,
    ) -> Result<Self> {
        let folders = without_empty_archives(data)
            .iter()
            .map(|data| open_folders(data, keyring))
            .collect::<Result<Vec<_>>>()?;
        Ok(FolderHistory {
            global,
            shows_progress,
            readers: folders.into_iter().flatten().collect(),
            index: TreeIndex::new(Arc::new(OsDisk), data.to_vec(), keyring)?,
        })
    }

    pub fn tree(&self) -> LogTree<'_, &Self> {
        // An archive's hash index covers more entries than its segments contain.
        let size_max = match self.index.dirs.iter().all(|dir| dir.join(MANIFEST_FILE).exists()) {
            true => {
                self.readers.iter().filter_map(LogReader::last_committed).max().map_or(0, |last| last + 1)
            }
            false => u64::MAX,
        };
        LogTree::open(&self.index, self, size_max)
    }
}

impl HistorySource for &FolderHistory<'_> {
    type Error = anyhow::Error;

    fn read_span(
        &mut self,
        span: RangeInclusive<LogIndex>,
        hint: Option<EntryLocation>,
        take: EntrySink<'_>,
    ) -> Result<()> {
        let readers = self.readers.iter().map(|reader| reader.again().checking_end()).collect();
        let mut logs =
            Logs::new(readers).needed_until(Moment::Index(*span.end())).starting_at(*span.start(), hint);
        // Only a scan to the end of the log can be slow, and that happens only without an index.
        let mut progress = match *span.end() {
            LogIndex::MAX => {
                Some(Progress::new(self.global.format(), self.shows_progress, logs.bytes_total()?))
            }
            _ => None,
        };
        while let Some(entry) = logs.next_entry()? {
            if let Some(progress) = &mut progress {
                progress.read(logs.bytes_passed(), entry.entry.at.index);
            }
            if take(&entry.entry, entry.place()) {
                break;
            }
        }
        if let Some(progress) = progress {
            progress.end();
        }
        Ok(())
    }
}

pub(super) fn not_proven(error: TreeError<anyhow::Error>) -> anyhow::Error {
    match error {
        TreeError::Source(error) => error,
        TreeError::Prover(error) => coded(CHECK_FAILED, error.to_string()),
    }
}

//! Counts the bytes of a log that were read, from the positions of its entries. It is cheap enough to be updated for
//! each entry.

use nodes_storage::log_reader::{History, HistoryEntry};
use std::path::Path;
use std::sync::Arc;

/// The progress in one log.
#[derive(Default)]
pub struct BytesRead {
    /// The bytes of earlier files.
    before: u64,
    file: Option<Arc<Path>>,
    /// The offset within that file.
    offset: u64,
}

impl BytesRead {
    pub fn note(&mut self, history: &History) {
        if let History::Entry(entry) = history {
            self.note_entry(entry);
        }
    }

    pub fn note_entry(&mut self, entry: &HistoryEntry) {
        let same = |file: &Arc<Path>| Arc::ptr_eq(file, &entry.file) || **file == *entry.file;
        if !self.file.as_ref().is_some_and(same) {
            self.before += self.offset;
            self.file = Some(Arc::clone(&entry.file));
        }
        self.offset = entry.offset;
    }

    /// The bytes that were read, without the last frame of each file.
    pub fn bytes(&self) -> u64 {
        self.before + self.offset
    }
}

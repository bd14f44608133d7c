//! Entries that a restore cannot keep, but in which it still looks for revocations and erasures.

use super::plan::READ_BYTES;
use super::sources::HistorySource;
use crate::view::LogEntry;
use events::ids::{Generation, LogIndex};
use std::path::Path;

pub struct Offshoot {
    source: HistorySource,
    /// The last entry that it shares with the history that is restored.
    pub after: LogIndex,
}

impl Offshoot {
    /// The data directory of this generation that has the most entries after `last`.
    pub(super) fn tail<'a>(
        sources: impl Iterator<Item = &'a HistorySource>,
        generation: Generation,
        last: &LogEntry,
    ) -> Option<Self> {
        let next = last.at.index + 1;
        let directories = sources.filter(|it| it.is_data_directory() && it.record().generation <= generation);
        let lengths = directories.filter_map(|source| {
            let tail = Offshoot::of(source, last.at.index);
            let first_entries = tail.source.history().range(next, READ_BYTES).unwrap_or_default();
            let length = source.last_from(next).max(first_entries.last().map(|entry| entry.at.index))?;
            tail.source.continues(last).then_some((length, tail))
        });
        lengths.max_by_key(|(length, _)| *length).map(|(_, tail)| tail)
    }

    /// The longest source of the newest generation after this one. `entry` reads the restored history, up to `end`.
    pub(super) fn successor<'a>(
        sources: impl Iterator<Item = &'a HistorySource>,
        generation: Generation,
        end: LogIndex,
        entry: impl Fn(LogIndex) -> Option<LogEntry>,
    ) -> Option<Self> {
        let later = sources.filter(|it| it.record().generation > generation);
        let source = later.max_by_key(|it| (it.record().generation, it.last_from(0)))?;
        // Only the oldest entries of the restored history can be missing, and those are shared.
        let is_shared = |index| entry(index).is_none_or(|entry| source.continues(&entry));
        let mut shared = source.first_from(0).filter(|first| *first <= end && is_shared(*first))?;
        let mut different = end + 1;
        while shared + 1 < different {
            let middle = shared.midpoint(different);
            *if is_shared(middle) { &mut shared } else { &mut different } = middle;
        }
        Some(Offshoot::of(source, shared))
    }

    /// A write can be acknowledged before the log records its commit, so all stored entries count.
    fn of(source: &HistorySource, after: LogIndex) -> Self {
        let mut source = source.clone();
        source.includes_tail = true;
        Offshoot { source, after }
    }

    /// Its directory, if committed entries are among its own. In a tail, those follow damage.
    #[must_use]
    pub fn with_committed_entries(&self) -> Option<&Path> {
        self.source.last_from(self.after + 1).map(|_| self.source.path.as_path())
    }

    /// The first of its own entries that damage has made unreadable, if later ones follow.
    pub(super) fn first_missing(&self) -> Option<LogIndex> {
        let mut indices = (self.after + 1..).zip(self.entries());
        indices.find(|(expected, entry)| entry.at.index != *expected).map(|(expected, _)| expected)
    }

    /// Its generation, and its last readable entry.
    pub(super) fn end(&self) -> (Generation, LogIndex) {
        (self.source.record().generation, self.entries().last().map_or(self.after, |entry| entry.at.index))
    }

    /// Its own entries, without the damaged ones.
    pub fn entries(&self) -> impl Iterator<Item = LogEntry> {
        let history = self.source.history();
        let after = move |last: LogIndex| {
            let read = |from| history.range(from, READ_BYTES).ok().filter(|entries| !entries.is_empty());
            read(last + 1).or_else(|| read(self.source.first_from(last + 2)?))
        };
        std::iter::successors(after(self.after), move |entries| after(entries.last()?.at.index)).flatten()
    }
}

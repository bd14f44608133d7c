//! Finds the generations in a log, and the entry after which each one branched off.

use super::left_out::events_of;
use super::plan::READ_BYTES;
use super::rebuild::TERMS_APART;
use crate::node_history::NodeHistory;
use crate::view::LogEntry;
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::record::{EntryBody, LogPosition};
use events::log::takeover::{Branch, Lineage};
use events::time::Timestamp;
use events::vocabulary::Event;
use std::ops::RangeInclusive;

/// A working cluster writes an entry every second, so a gap of this length means that it was down.
const PAUSE_MILLIS: u64 = 3_000;

/// Reads entries in order. A rebuilt log shows its branch point exactly, as a jump in the term. Any other restored log
/// branched off at its last election or pause before the new generation.
#[derive(Default)]
pub struct LineageScan {
    pub lineage: Lineage,
    /// The body of the last membership entry.
    pub(super) membership: Option<Bytes>,
    pub(super) last_batch: Option<(LogPosition, Timestamp)>,
    last_term: Option<u64>,
    /// The branch point, if a generation starts next.
    after: LogIndex,
    is_rebuilt: bool,
}

impl LineageScan {
    /// Continues a lineage that is known up to the entry `index`.
    #[must_use]
    pub fn from(lineage: Lineage, index: LogIndex) -> Self {
        LineageScan { lineage, after: index, ..LineageScan::default() }
    }

    /// Reads until the end of `span`, or the first missing entry. Returns the index of the first entry that was not read.
    pub fn read(&mut self, history: &NodeHistory, span: RangeInclusive<LogIndex>) -> LogIndex {
        let (mut next, last) = span.into_inner();
        while next <= last {
            let entries = history.range(next, READ_BYTES).unwrap_or_default();
            if entries.is_empty() {
                break;
            }
            for entry in entries.iter().take_while(|entry| entry.at.index <= last) {
                self.observe(entry);
                next = entry.at.index + 1;
            }
        }
        next
    }

    fn observe(&mut self, entry: &LogEntry) {
        let LogPosition { term, index } = entry.at;
        let is_jump =
            self.last_term.replace(term).is_some_and(|last| last / TERMS_APART < term / TERMS_APART);
        if let EntryBody::Membership(membership) = &entry.body {
            self.membership = Some(membership.clone());
            if is_jump {
                (self.after, self.is_rebuilt) = (index - 1, true);
            }
        }
        let Some(stamp) = entry.stamp() else { return };
        if let Some((last, at)) = self.last_batch.replace((entry.at, stamp))
            && !self.is_rebuilt
            && (last.term != term || stamp.millis_since(at) >= PAUSE_MILLIS)
        {
            self.after = last.index;
        }
        for event in events_of(entry) {
            match event {
                Event::ClusterCreated(created) => {
                    self.lineage.push(Branch {
                        generation: created.generation,
                        after: self.after,
                        start: index,
                    });
                    (self.after, self.is_rebuilt) = (index, false);
                }
                // Reveals a generation that started in a missing part of the log.
                Event::CheckpointSigned(signed) => {
                    self.lineage.push(Branch::at_unknown_index(signed.generation))
                }
                _ => {}
            }
        }
    }
}

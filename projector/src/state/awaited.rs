//! Signals that rules with `after` or `without` keep until the other signal arrives or the deadline passes.

use super::counts::Counted;
use super::expiring_map::ExpiringMap;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The waiting signals of one rule, keyed by the value of `same`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Awaited {
    /// The log index of the most recent signal that `after` refers to.
    pub earlier: ExpiringMap<LogIndex>,
    /// Signals that will count unless the signal that `without` refers to arrives first.
    pub pending: ExpiringMap<Counted>,
    /// The number of signals dropped for lack of capacity.
    pub gave_way: u64,
}

impl Awaited {
    /// Evicts the oldest signal if at capacity.
    pub(crate) fn remember(
        &mut self,
        subject: &FlagSubject,
        until: Timestamp,
        index: LogIndex,
        limit: usize,
    ) {
        if self.earlier.len() >= limit && self.earlier.get(subject).is_none() {
            self.earlier.take_earliest();
            self.gave_way += 1;
        }
        self.earlier.insert(subject, until, &index);
    }

    /// Queues the first signal of a subject. At capacity, drops the newest signal: otherwise a steady flood would keep
    /// any from reaching its deadline.
    pub(crate) fn postpone(
        &mut self,
        subject: &FlagSubject,
        until: Timestamp,
        counted: &Counted,
        limit: usize,
    ) {
        match self.pending.get(subject) {
            Some(_) => {}
            None if self.pending.len() >= limit => self.gave_way += 1,
            None => self.pending.insert(subject, until, counted),
        }
    }
}

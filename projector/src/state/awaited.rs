//! Signals that scenarios with `after` or `without` keep until the other signal arrives or the deadline passes.
//!
//! Invariant: `order` contains each subject of `kept` once, and there are at most [`PLACES_MAX`].

use super::counts::Counted;
use crate::rules::scenario::limits::PLACES_MAX;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The waiting signals of one scenario, keyed by the value of `same`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Awaited {
    /// The log index of the most recent signal that `after` refers to.
    pub earlier: Deadlines<LogIndex>,
    /// Signals that will count unless the signal that `without` refers to arrives first.
    pub pending: Deadlines<Counted>,
    /// The number of signals dropped for lack of capacity.
    pub gave_way: u64,
}

impl Awaited {
    /// Evicts the oldest signal if at capacity.
    pub(crate) fn remember(&mut self, subject: FlagSubject, until: Timestamp, index: LogIndex) {
        self.earlier.remove(&subject);
        if self.earlier.is_full() {
            self.earlier.take_due(Timestamp::from_millis(u64::MAX));
            self.gave_way += 1;
        }
        self.earlier.insert(subject, until, index);
    }

    /// Queues the first signal of a subject. At capacity, drops the newest signal: otherwise a steady flood would keep
    /// any from reaching its deadline.
    pub(crate) fn postpone(&mut self, subject: FlagSubject, until: Timestamp, counted: Counted) {
        match (self.pending.get(&subject), self.pending.is_full()) {
            (Some(_), _) => {}
            (None, true) => self.gave_way += 1,
            (None, false) => self.pending.insert(subject, until, counted),
        }
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.earlier.kept.len().max(self.pending.kept.len()) <= PLACES_MAX
    }
}

/// Values that each have a deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deadlines<T> {
    kept: BTreeMap<FlagSubject, (Timestamp, T)>,
    order: BTreeSet<(Timestamp, FlagSubject)>,
}

impl<T> Deadlines<T> {
    pub(crate) fn get(&self, subject: &FlagSubject) -> Option<&T> {
        self.kept.get(subject).map(|(_, value)| value)
    }

    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.order.first().map(|(until, _)| *until)
    }

    /// Removes and returns the oldest value, if its deadline has passed.
    pub(crate) fn take_due(&mut self, now: Timestamp) -> Option<T> {
        let (_, subject) = self.order.first().filter(|(until, _)| *until <= now)?.clone();
        self.remove(&subject)
    }

    pub(crate) fn remove(&mut self, subject: &FlagSubject) -> Option<T> {
        let (subject, (until, value)) = self.kept.remove_entry(subject)?;
        self.order.remove(&(until, subject));
        Some(value)
    }

    fn insert(&mut self, subject: FlagSubject, until: Timestamp, value: T) {
        self.order.insert((until, subject.clone()));
        self.kept.insert(subject, (until, value));
    }

    fn is_full(&self) -> bool {
        self.kept.len() >= PLACES_MAX
    }
}

impl<T> Default for Deadlines<T> {
    fn default() -> Self {
        Deadlines { kept: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<T: Serialize> Serialize for Deadlines<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.kept.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Deadlines<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let kept: BTreeMap<FlagSubject, (Timestamp, T)> = Deserialize::deserialize(deserializer)?;
        let order = kept.iter().map(|(subject, (until, _))| (*until, subject.clone())).collect();
        Ok(Deadlines { kept, order })
    }
}

//! Cool-downs of NATS users: automation leaves them alone for a while, because an operator decided in their favor. A
//! device's cool-down is stored in its record.

use super::bans::refused_name;
use events::ids::SourceId;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CoolDowns {
    /// End times, keyed by the name that a ban would refuse; see [`refused_name`].
    ends: BTreeMap<String, Timestamp>,
    /// The earliest of them; zero if there is none.
    next_end: Timestamp,
}

impl CoolDowns {
    pub(crate) fn insert(&mut self, source: &SourceId, until: Timestamp) {
        self.ends.insert(refused_name(source).to_owned(), until);
        let is_first = self.next_end == Timestamp::ZERO || until < self.next_end;
        self.next_end = if is_first { until } else { self.next_end };
    }

    /// When automation may ban this NATS user again; none if it may now.
    pub(crate) fn end_of(&self, source: &SourceId) -> Option<Timestamp> {
        self.ends.get(refused_name(source)).copied()
    }

    /// Forgets those that ended; true if there was one.
    pub(crate) fn pass_time(&mut self, now: Timestamp) -> bool {
        if self.next_end == Timestamp::ZERO || self.next_end > now {
            return false;
        }
        self.ends.retain(|_, end| *end > now);
        self.next_end = self.ends.values().min().copied().unwrap_or(Timestamp::ZERO);
        true
    }

    /// When the next one ends.
    pub(crate) fn next_end(&self) -> Option<Timestamp> {
        (self.next_end > Timestamp::ZERO).then_some(self.next_end)
    }
}

//! Sources: the names to which the NATS server confines connections. Operators issue them, so an attacker cannot
//! increase their number.

use events::ids::SourceId;
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    pub name: SourceId,
    pub first_heard: Timestamp,
    pub last_heard: Timestamp,
    /// When a terminal with a license was heard here last; zero if none was.
    pub licensed_heard: Timestamp,
    pub heartbeats: u64,
    pub refused: BTreeMap<RejectionReason, u64>,
}

impl Source {
    #[must_use]
    pub(crate) fn new(name: SourceId, now: Timestamp) -> Self {
        let (licensed_heard, refused) = (Timestamp::ZERO, BTreeMap::new());
        Source { name, first_heard: now, last_heard: now, licensed_heard, heartbeats: 0, refused }
    }

    /// Counts a heartbeat.
    #[inline]
    pub(crate) fn hear(&mut self, now: Timestamp, is_licensed: bool) {
        self.heartbeats += 1;
        self.last_heard = now;
        if is_licensed {
            self.licensed_heard = now;
        }
    }
}

//! Per-user data for NATS users (`Source`), the names to which the NATS server confines connections. Operators issue
//! them, so an attacker cannot increase their number.

use super::State;
use super::legacy;
use super::level::Since;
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
    /// When a licensed terminal was last seen on this NATS user; zero if never.
    #[serde(with = "Since::<11>")]
    pub licensed_heard: Timestamp,
    pub heartbeats: u64,
    pub refused: BTreeMap<RejectionReason, u64>,
}

impl Source {
    pub(crate) fn new(name: SourceId, now: Timestamp) -> Self {
        let (licensed_heard, refused) = (Timestamp::ZERO, BTreeMap::new());
        Source { name, first_heard: now, last_heard: now, licensed_heard, heartbeats: 0, refused }
    }
}

impl State {
    /// Counts a heartbeat that came through this NATS user.
    #[inline]
    pub(crate) fn count_heartbeat(&mut self, source: u32, is_licensed: bool) {
        self.heartbeats += 1;
        let is_licensed = is_licensed && !legacy::tracks_no_licensed_sources(self);
        let Some(source) = self.sources.get_mut(source) else { return };
        source.heartbeats += 1;
        source.last_heard = self.stamp;
        if is_licensed {
            source.licensed_heard = self.stamp;
        }
    }
}

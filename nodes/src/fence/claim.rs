//! Tells a recovery from a test copy while its takeover is pending.
//!
//! Finding no predecessor proves nothing, because a test copy on its own network finds none either. A restored cluster
//! therefore only announces its takeover, and signs it once it has one of two witnesses:
//!
//! - a terminal has used the restored cluster;
//! - a node of the predecessor yields, because it was down during the restore and has heard no terminal since.

use super::{Announcement, Fence, FenceState};
use events::ids::Generation;
use events::time::Timestamp;
use std::time::Duration;
use tokio::time::Instant;

/// Long enough for the restored cluster to confirm and sign. A process yields only once, so a replay gains little.
const YIELD_FOR: Duration = Duration::from_secs(10);
/// Long enough to tell a running predecessor from a member that has just started.
const PAUSE_FOR_RIVAL: Duration = Duration::from_secs(3);

impl Fence {
    /// The generation of the pending takeover, if it has a witness.
    #[must_use]
    pub fn witnessed_takeover(&self) -> Option<Generation> {
        let record = self.record();
        let generation = record.pending.filter(|_| !record.awaits_operator)?.generation();
        let is_used = self.projector.read(|projector| {
            projector.restored_at().is_some_and(|at| projector.has_heard_terminal_since(at))
        });
        (is_used || self.sightings.lock().has_yielding_node()).then_some(generation)
    }

    /// Records a fresh reply from a node that is not known to be a member.
    pub fn note_reply(&self, other: &Announcement, address: Option<String>) {
        self.sightings.lock().note_reply(other, address);
        let record = self.record();
        let is_claimed = record.pending.as_ref().is_some_and(|it| it.replaces.contains(&other.generation));
        if !is_claimed || record.awaits_operator || self.sightings.lock().is_member(other.instance) {
            return;
        }
        if other.is_active {
            // Terminals of production would lose their sessions to a test copy.
            self.listen_for(PAUSE_FOR_RIVAL);
        } else if other.is_fenced && record.replacing(other.generation).is_none() {
            self.sightings.lock().note_yielding_node(other.instance);
        }
    }

    /// Yields to the pending takeover of another cluster, if this node has returned from the outage that caused it.
    pub(super) fn consider_claim(&self, other: &Announcement) {
        let Some(claim) = other.pending.as_ref().filter(|_| other.is_active) else { return };
        let restored_at = Timestamp::from_millis(u64::from(claim.generation().0) * 1_000);
        let has_returned = claim.replaces.contains(&self.generation())
            && self.started_at >= restored_at
            && !self.projector.read(|projector| projector.has_heard_terminal_since(restored_at));
        if has_returned && !self.config.limits.danger_disable_fencing {
            self.update(|state| {
                state.yields_to.get_or_insert((claim.generation(), Instant::now() + YIELD_FOR));
            });
        }
    }
}

impl FenceState {
    /// A member that was only lagging stops yielding when it applies the new generation.
    pub(super) fn is_yielding(&self, own: Generation) -> bool {
        self.yields_to.is_some_and(|(generation, until)| own < generation && Instant::now() < until)
    }
}

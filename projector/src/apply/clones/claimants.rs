//! Determines whether several terminals still use one identity.

use super::holder::HolderPosition;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Evidence, Proof};
use crate::state::row::Row;
use crate::state::session::Session;
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;

/// One of the terminals with an identity.
#[derive(Clone, Copy)]
pub(crate) struct Claimant<'a> {
    pub place: HolderPosition,
    pub row: &'a Row,
    pub session: &'a Session,
    pub proof: &'a Proof,
    pub evidence: &'a Evidence,
}

impl Claimant<'_> {
    /// The last time both terminals were active in overlapping sessions. Each agent start begins a new session, so one
    /// terminal that switches between two software versions never overlaps with itself.
    pub(crate) fn heard_with(&self, other: &Claimant<'_>) -> Option<Timestamp> {
        let began = self.session.current.as_ref()?.granted_at.max(other.session.current.as_ref()?.granted_at);
        Some(self.row.last_heard.min(other.row.last_heard)).filter(|heard| *heard > began)
    }
}

impl WorkingState {
    /// All terminals with this identity, starting with the one in the device's row.
    pub(crate) fn claimants(&self, handle: DeviceHandle) -> Vec<Claimant<'_>> {
        let row = self.row(handle);
        let record = self.record(handle);
        let dispute = &record.incidents.dispute;
        let own = Claimant {
            place: HolderPosition::Primary,
            row,
            session: &record.session,
            proof: &dispute.proof,
            evidence: &dispute.evidence,
        };
        let others = dispute.holders.iter().enumerate().map(|(at, holder)| Claimant {
            place: HolderPosition::Secondary(at),
            row: &holder.row,
            session: &holder.session,
            proof: &holder.proof,
            evidence: &holder.evidence,
        });
        std::iter::once(own).chain(others).collect()
    }

    pub(crate) fn evidence_mut(
        &mut self,
        handle: DeviceHandle,
        position: HolderPosition,
    ) -> Option<&mut Evidence> {
        let dispute = &mut *self.record_mut(handle).incidents.dispute;
        match position {
            HolderPosition::Primary => Some(&mut dispute.evidence),
            HolderPosition::Secondary(at) => Some(&mut dispute.holders.get_mut(at)?.evidence),
            HolderPosition::Unknown => None,
        }
    }

    /// The last time two terminals with this identity were active concurrently.
    pub(crate) fn heard_together(&self, handle: DeviceHandle) -> Option<Timestamp> {
        let all = self.claimants(handle);
        let pairs =
            all.iter().enumerate().flat_map(|(at, one)| all[..at].iter().map(move |other| (one, other)));
        pairs.filter_map(|(one, other)| one.heard_with(other)).max()
    }
}

impl Step<'_> {
    /// Handles a heartbeat that arrived as an event, as all heartbeats of a second terminal do. The clone flag counts
    /// as ongoing while the copy is active.
    pub(crate) fn watch_clone(&mut self, handle: DeviceHandle) {
        let is_suspect = self.state.legitimacy_at(handle) == Legitimacy::Suspect;
        let record = self.state.record(handle);
        let others = &record.incidents.dispute.holders;
        if others.is_empty() && !is_suspect {
            return;
        }
        let Some(flag) = self.state.open_clone(handle) else { return };
        let seen = match self.state.ownership(handle).spares_primary() {
            true => others.iter().map(|other| other.row.last_heard).max(),
            false => self.state.heard_together(handle),
        };
        self.see_again(flag, seen.unwrap_or_default());
        self.review_challenge(handle, flag);
    }
}

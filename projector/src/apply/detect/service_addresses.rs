//! Learns the addresses from which each device uses the service.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::service_addresses::AddressUpdate;
use events::ids::Slot;
use events::limits::USAGE_ENTRIES_MAX;
use events::vocabulary::ServiceAddressesSeen;
use events::vocabulary::authorizer::AddressSeen;

impl WorkingState {
    /// What this session changes. Only the token that the terminal currently holds counts.
    pub(crate) fn address_update(&self, slot: Slot, seen: &AddressSeen) -> Option<AddressUpdate> {
        let (_, issued) = self.held_lease(slot).filter(|(held, _)| *held == seen.lease)?;
        let known = &self.records.get(slot)?.incidents.service_addresses;
        let network = *seen.address.as_bytes();
        if legacy::learns_no_homes(self) {
            return known.legacy_update_for(network, issued, self.stamp);
        }
        let is_only_network = known.is_empty() && *self.rows.get(slot)?.places.here() == network;
        known.update_for(network, issued, self.stamp).filter(|_| !is_only_network)
    }
}

impl Step<'_> {
    pub(crate) fn service_addresses_seen(&mut self, event: &ServiceAddressesSeen) -> Outcome {
        if event.entries.len() > USAGE_ENTRIES_MAX || legacy::refuses_service_addresses(self.state) {
            return Outcome::Declined(Decline::Malformed);
        }
        self.state.additions.has_session_reports = !legacy::learns_no_homes(self.state);
        for seen in &event.entries {
            let Some(slot) = self.state.slot_of(&seen.device) else { continue };
            if let Some(position) = self.state.located_by(slot, seen) {
                self.locate(slot, position, seen);
            }
            if self.state.address_update(slot, seen).is_some() {
                self.keep_login_network(slot);
            }
            if let Some(update) = self.state.address_update(slot, seen)
                && let Some(record) = self.state.records.get_mut(slot)
            {
                record.incidents.service_addresses.apply(&update);
            }
        }
        Outcome::Accepted
    }
}

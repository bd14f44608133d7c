//! Learns the addresses from which each device uses the service.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::service_addresses::AddressUpdate;
use events::limits::USAGE_ENTRIES_MAX;
use events::vocabulary::ServiceAddressesSeen;
use events::vocabulary::authorizer::AddressSeen;

impl WorkingState {
    /// What this session changes. Only the token that the terminal currently holds counts.
    pub(crate) fn address_update(&self, handle: DeviceHandle, seen: &AddressSeen) -> Option<AddressUpdate> {
        let (_, issued) = self.held_lease(handle).filter(|(held, _)| *held == seen.lease)?;
        let known = &self.record(handle).incidents.service_addresses;
        let network = *seen.address.as_bytes();
        if legacy::learns_no_homes(self) {
            return known.legacy_update_for(network, issued, self.stamp);
        }
        let is_only_network = known.is_empty() && *self.row(handle).places.here() == network;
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
            let Some(handle) = self.state.handle_of(&seen.device) else { continue };
            if let Some(position) = self.state.located_by(handle, seen) {
                self.locate(handle, position, seen);
            }
            if self.state.address_update(handle, seen).is_some() {
                self.keep_login_network(handle);
            }
            if let Some(update) = self.state.address_update(handle, seen) {
                self.state.record_mut(handle).incidents.service_addresses.apply(&update);
            }
        }
        Outcome::Accepted
    }
}

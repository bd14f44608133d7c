//! How earlier feature levels handled devices. Today, every function here returns `false` or `None`.

use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::State;
use crate::state::device::Record;
use events::ids::LogIndex;
use events::vocabulary::DeviceProvisioned;

/// Before feature level 12, events about hardware keys were declined.
pub(super) fn refuses_hardware_keys(state: &State) -> bool {
    !state.has_level(features::HARDWARE_KEYS)
}

/// Before feature level 13, a binding that named no key was declined as one to another key.
pub(super) fn reports_omitted_key_as_other(state: &State) -> bool {
    !state.has_level(features::KEY_REPAIR)
}

/// Before feature level 13, a bulk binding needed no new proof of the key.
pub(super) fn accepts_old_key_proof(state: &State) -> bool {
    !state.has_level(features::KEY_REPAIR)
}

/// Before feature level 13, the owner's return was a fork, even if the current session predated the binding.
pub(super) fn forks_across_binding(state: &State) -> bool {
    !state.has_level(features::KEY_REPAIR)
}

/// Before feature level 14, a terminal's report of failed storage was not recorded.
pub(super) fn ignores_storage_failures(state: &State) -> bool {
    !state.has_level(features::TERMINAL_FAULTS)
}

/// Before feature level 15, a binding was declined for the lack of a proven key, even if a dispute had caused that.
pub(super) fn reports_missing_key_first(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a station did not record the entry that registered it.
pub(super) fn station_registration(state: &State) -> Option<LogIndex> {
    (!state.has_level(features::OBSERVED_UPDATES)).then_some(0)
}

/// Before feature level 15, a repeated import had to have the same unit number.
pub(super) fn unit_number_differs(state: &State, known: &Record, event: &DeviceProvisioned) -> bool {
    !state.has_level(features::REUSED_UNIT_NUMBERS) && known.factory.unit != event.unit
}

/// Before feature level 15, a station could use each unit number only once.
pub(super) fn unit_number_is_taken(state: &WorkingState, event: &DeviceProvisioned) -> bool {
    !state.has_level(features::REUSED_UNIT_NUMBERS)
        && state.handle_of_unit(event.station, event.unit).is_some()
}

/// Before feature level 16, the last entry that rewrapped secrets was not recorded.
pub(super) fn omits_rewrap_index(state: &WorkingState) -> bool {
    !state.has_level(features::REWRAP_INDEX)
}

//! Records when devices and licenses change. Routine changes from heartbeats and leases do not count.

use super::changes::Change;
use super::clones::holder::Terminal;
use super::legacy;
use super::step::Step;
use crate::state::handle::DeviceHandle;
use crate::state::last_changes::LastChanges;
use crate::state::license::License;
use events::ids::SourceId;
use events::vocabulary::shared::Legitimacy;

impl Step<'_> {
    pub(crate) fn remember_change(&mut self, change: &Change) {
        if let Change::SourceBanned { source, .. } | Change::SourceUnbanned { source, .. } = change {
            self.ban_changed(source);
        }
        if let Some(at) = change.license().and_then(|license| self.state.license_by_id(&license)) {
            self.license_changed(at);
        }
    }

    pub(crate) fn device_changed(&mut self, handle: DeviceHandle) {
        self.changed_devices.slots.push(handle.slot());
        self.note_time(|changes, now| changes.devices.set(handle.slot(), now));
    }

    /// Marks the device that a license names, if any.
    pub(crate) fn device_of_license_changed(&mut self, license: &License) {
        if let Some(handle) = self.state.handle_of_license(license) {
            self.device_changed(handle);
        }
    }

    /// Tells only the authorizers, because the change does not show in the device's summary.
    pub(crate) fn authorization_changed(&mut self, handle: DeviceHandle) {
        self.changed_devices.slots.push(handle.slot());
    }

    /// The `service.action` of a restricted device depends on whether its challenge asks for the code.
    pub(crate) fn challenge_changed(&mut self, handle: DeviceHandle) {
        self.proof_changed(Terminal::primary(handle));
    }

    pub(crate) fn proof_changed(&mut self, Terminal { handle, is_primary }: Terminal) {
        let is_shown = is_primary && self.state.legitimacy_at(handle) == Legitimacy::Restricted;
        if is_shown && !legacy::overlooks_challenge_changes(self.state) {
            self.device_changed(handle);
        }
    }

    pub(crate) fn license_changed(&mut self, at: u32) {
        self.note_time(|changes, now| changes.licenses.set(at, now));
    }

    pub(crate) fn ban_changed(&mut self, source: &SourceId) {
        // A terminal at the auth callout is banned in all regions, under several names.
        if let Some(handle) = source.at_gate().and_then(|who| self.state.handle_of(&who.parse().ok()?)) {
            self.device_changed(handle);
        } else if let Some(&at) = self.state.index.sources.get(source) {
            self.changed_devices.has_others = true;
            self.note_time(|changes, now| changes.bans.set(at, now));
        }
    }

    pub(crate) fn all_changed(&mut self) {
        self.note_time(|changes, now| changes.all = now);
    }

    fn note_time(&mut self, note: impl FnOnce(&mut LastChanges, events::time::Timestamp)) {
        if !legacy::omits_change_times(self.state) {
            note(&mut self.state.additions.last_changes, self.now);
        }
    }
}

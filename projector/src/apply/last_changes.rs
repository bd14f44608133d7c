//! Records when devices and licenses change. Routine changes from heartbeats and leases do not count.

use super::changes::Change;
use super::clones::holder::Terminal;
use super::legacy;
use super::step::Step;
use crate::state::last_changes::LastChanges;
use crate::state::license::NO_DEVICE;
use events::ids::{Slot, SourceId};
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

    pub(crate) fn device_changed(&mut self, slot: Slot) {
        if slot == NO_DEVICE {
            return;
        }
        self.changed_devices.slots.push(slot);
        self.note_time(|changes, now| changes.devices.set(slot, now));
    }

    /// Tells only the authorizers, because the change does not show in the device's summary.
    pub(crate) fn authorization_changed(&mut self, slot: Slot) {
        self.changed_devices.slots.push(slot);
    }

    /// The `service.action` of a restricted device depends on whether its challenge asks for the code.
    pub(crate) fn challenge_changed(&mut self, slot: Slot) {
        self.proof_changed(Terminal::primary(slot));
    }

    pub(crate) fn proof_changed(&mut self, Terminal { slot, is_primary }: Terminal) {
        let is_shown = is_primary && self.state.legitimacy_at(slot) == Some(Legitimacy::Restricted);
        if is_shown && !legacy::overlooks_challenge_changes(self.state) {
            self.device_changed(slot);
        }
    }

    pub(crate) fn license_changed(&mut self, at: u32) {
        self.note_time(|changes, now| changes.licenses.set(at, now));
    }

    pub(crate) fn ban_changed(&mut self, source: &SourceId) {
        // A terminal at the auth callout is banned in all regions, under several names.
        if let Some(slot) = source.at_gate().and_then(|who| self.state.slot_of(&who.parse().ok()?)) {
            self.device_changed(slot);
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

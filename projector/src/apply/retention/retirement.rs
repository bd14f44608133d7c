//! Retires a device permanently. Only what prevents the reuse of its identity and its slot remains.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::device::Record;
use crate::state::handle::DeviceHandle;
use crate::state::row::Row;
use crate::vocabulary::subject::FlagSubject;
use events::ids::DeviceId;
use events::vocabulary::operation::Settlement;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{DeviceGroupChanged, DeviceRetired, LicenseAssigned};

impl WorkingState {
    pub(crate) fn retirable(&self, device: &DeviceId, detach_license: bool) -> Result<DeviceHandle, Outcome> {
        let handle = self.handle_of(device).ok_or(Outcome::Declined(Decline::UnknownDevice))?;
        if self.is_retired(handle) {
            return Err(Outcome::Duplicate);
        }
        let is_paid = self.license_at(handle).is_some_and(|license| !license.has_ended())
            || self.awaits_paid_period(handle);
        if is_paid && !detach_license { Err(Outcome::Declined(Decline::DeviceLicensed)) } else { Ok(handle) }
    }
}

impl Step<'_> {
    pub(crate) fn device_retired(&mut self, ordinal: u16, event: &DeviceRetired) -> Outcome {
        let handle = match self.state.retirable(&event.device, event.detach_license) {
            Ok(handle) => handle,
            Err(outcome) => return outcome,
        };
        let DeviceRetired { device, by, reason, .. } = event;
        self.set_legitimacy(handle, Legitimacy::Retired);
        if let Some(license) = self.state.record(handle).license.and_then(|at| self.state.id_of_license(at)) {
            let detach = LicenseAssigned {
                license,
                device: None,
                swap: false,
                code: None,
                by: by.clone(),
                reason: reason.clone(),
            };
            self.license_assigned(ordinal, &detach);
        }
        let subject = FlagSubject::Device(*device);
        self.forget_escalations(&subject, None);
        for flag in self.state.index.flags_of.get(&subject).cloned().unwrap_or_default() {
            self.end_case(flag);
            if self.state.is_open(flag) {
                self.clear_flag(flag, crate::apply::decide::POLICY, "the device was retired");
            }
        }
        for command in self.state.index.operations_of.get(device).cloned().unwrap_or_default() {
            self.settle_operation(handle, command, Settlement::Expired);
        }
        self.leave_rollout(handle);
        let groups = self.state.groups.iter().filter(|(_, members)| members.binary_search(device).is_ok());
        for group in Vec::from_iter(groups.map(|(name, _)| name.clone())) {
            let (joined, by, reason) = Default::default();
            self.device_group_changed(DeviceGroupChanged { group, joined, left: vec![*device], by, reason });
        }
        self.forget_lost_activation(handle);
        self.forget_label_and_networks(handle);
        self.state.additions.code_history.refused.remove(&handle.slot());
        let (row, record) = self.state.device_mut(handle);
        *row =
            Row { legitimacy: Legitimacy::Retired, next_epoch: row.next_epoch, ..Row::new(row.generation) };
        let former = std::mem::replace(record, Record::new(record.factory.without_keys()));
        record.story = former.story;
        record.story.expire(self.index - 1);
        // A running rollout counts its result.
        if former.incidents.tried.is_some() {
            record.incidents.tried = former.incidents.tried;
        }
        Outcome::Accepted
    }
}

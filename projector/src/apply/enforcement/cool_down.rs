//! Cool-downs: after an operator decides in a subject's favor, automation does not restrict that subject for a while.

use crate::apply::step::Step;
use crate::state::timers::Timer;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LicenseId;

impl Step<'_> {
    /// Like [`Step::leave_alone`], for the device that has this license.
    pub(crate) fn leave_owner_alone(&mut self, license: &LicenseId) {
        if let Some(device) =
            self.state.license_by_id(license).and_then(|at| self.state.device_of_license(at))
        {
            self.leave_alone(&FlagSubject::Device(device));
        }
    }

    /// Starts the cool-down of a device or a NATS user. Before policies are first adopted, only a reinstated device
    /// gets one.
    pub(crate) fn leave_alone(&mut self, subject: &FlagSubject) {
        self.note_left_alone(subject);
        if !self.state.has_policies() {
            return;
        }
        let until = self.now.plus_millis(self.state.settings.hands_off_ms);
        match subject {
            FlagSubject::Device(device) => {
                let Some(handle) = self.state.handle_of(device) else { return };
                self.state.record_mut(handle).incidents.hands_off_until = until;
                self.state.timers.set(until, Timer::HandsOffEnds, handle.slot());
            }
            FlagSubject::Source(source) => self.state.bans.cool_downs.insert(source, until),
            // Automation never restricts other subjects.
            _ => {}
        }
    }
}

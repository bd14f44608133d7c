//! Records that a terminal cannot save its state. It only informs support, and changes no decision.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use events::time::Timestamp;
use events::vocabulary::StorageFailed;

const FAILURES_APART_MILLIS: u64 = 240_000;

impl WorkingState {
    /// When the failure was reported, unless the terminal has been heard since.
    pub(crate) fn storage_failure(&self, handle: DeviceHandle) -> Option<Timestamp> {
        let at = self.record(handle).incidents.storage_failed_at;
        (at > self.row(handle).last_heard).then_some(at)
    }

    pub(crate) fn is_storage_failure_news(&self, handle: DeviceHandle) -> bool {
        if legacy::ignores_storage_failures(self) {
            return false;
        }
        self.storage_failure(handle).is_none()
            && self.stamp.millis_since(self.record(handle).incidents.storage_failed_at)
                >= FAILURES_APART_MILLIS
    }
}

impl Step<'_> {
    pub(crate) fn storage_failed(&mut self, event: &StorageFailed) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        if !self.state.is_storage_failure_news(handle) {
            return Outcome::Duplicate;
        }
        self.state.record_mut(handle).incidents.storage_failed_at = self.now;
        self.device_changed(handle);
        Outcome::Accepted
    }
}

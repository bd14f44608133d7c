//! Records that a terminal cannot save its state. It only informs support, and changes no decision.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::StorageFailed;

const FAILURES_APART_MILLIS: u64 = 240_000;

impl WorkingState {
    /// When the failure was reported, unless the terminal has been heard since.
    pub(crate) fn storage_failure(&self, slot: Slot) -> Option<Timestamp> {
        let at = self.records.get(slot)?.incidents.storage_failed_at;
        (at > self.rows.get(slot)?.last_heard).then_some(at)
    }

    pub(crate) fn is_storage_failure_news(&self, slot: Slot) -> bool {
        if legacy::ignores_storage_failures(self) {
            return false;
        }
        self.storage_failure(slot).is_none()
            && self.records.get(slot).is_some_and(|it| {
                self.stamp.millis_since(it.incidents.storage_failed_at) >= FAILURES_APART_MILLIS
            })
    }
}

impl Step<'_> {
    pub(crate) fn storage_failed(&mut self, event: &StorageFailed) -> Outcome {
        let Some(slot) = self.state.slot_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        if !self.state.is_storage_failure_news(slot) {
            return Outcome::Duplicate;
        }
        self.state.records.get_mut(slot).into_iter().for_each(|it| it.incidents.storage_failed_at = self.now);
        self.device_changed(slot);
        Outcome::Accepted
    }
}

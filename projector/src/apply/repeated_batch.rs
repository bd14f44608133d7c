//! Handles duplicate batches. The state is unchanged, and the outcomes are derived from it, because the proposing node
//! lost them and its devices are still waiting for replies.

use super::outcome::Outcome;
use super::sessions::activation::transcript_digest;
use super::step::Step;
use crate::state::handle::DeviceHandle;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{DeviceActivated, Event};

impl Step<'_> {
    pub(crate) fn repeated_event(&self, event: Event) -> Outcome {
        match event {
            Event::DeviceActivated(event) => match self.state.handle_of(&event.device) {
                Some(handle) => {
                    let refused = Outcome::Refused(self.refusal_of(handle, &event));
                    self.activated_before(handle, &transcript_digest(&event)).unwrap_or(refused)
                }
                None => Outcome::Refused(RejectionReason::NotAuthentic),
            },
            Event::SessionResumed(event) => {
                let handle = self.state.handle_of(&event.device);
                let kept = handle.and_then(|handle| self.resumed_before(handle, &event));
                kept.map_or(Outcome::Refused(RejectionReason::EpochStale), Outcome::Resumed)
            }
            Event::HeartbeatObserved(event) => self.repeated_heartbeat(&event),
            Event::SpoolDrained(event) => self.repeated_heartbeat(&event.heartbeat),
            // For these events, the caller only needs to know that they were applied.
            _ => Outcome::Duplicate,
        }
    }

    /// Why an activation without a grant was refused, as far as the state shows it.
    fn refusal_of(&self, handle: DeviceHandle, event: &DeviceActivated) -> RejectionReason {
        let judged = self.state.judge_root(handle, event.code.as_ref(), &event.boot);
        judged.err().unwrap_or(RejectionReason::EpochStale)
    }
}

//! How rollouts chose devices and counted results at earlier feature levels. These results must never change.

use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use crate::features;
use crate::state::State;
use crate::state::rollout_progress::Topic;
use crate::state::update::{UpdateAttempt, UpdateResult};
use crate::text::clip;
use crate::vocabulary::RolloutEnding;
use events::vocabulary::UpdateCreated;

/// Before feature level 11, rollouts also targeted revoked devices.
pub(super) fn includes_revoked_devices(state: &State) -> bool {
    !state.has_level(features::ROLLOUT_EXCLUSIONS)
}

/// Before feature level 11, a phase also waited for devices whose license was transferred.
pub(super) fn waits_for_replaced_devices(state: &State) -> bool {
    !state.has_level(features::ROLLOUT_EXCLUSIONS)
}

/// Before feature level 11, every update report counted as a result.
pub(super) fn report_topic(state: &State) -> Option<Topic> {
    (!state.has_level(features::UPDATE_REPORT_TOPICS)).then_some(Topic::Result)
}

/// Before feature level 11, update reports were not counted.
pub(super) fn report_count(state: &State) -> Option<u8> {
    (!state.has_level(features::UPDATE_REPORT_TOPICS)).then_some(0)
}

/// Before feature level 15, a rollout could not require a running version.
pub(super) fn refuses_required_versions(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, `TerminalReinstalled` was declined.
pub(super) fn refuses_reinstallations(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, `LotFileSeen` was declined.
pub(super) fn refuses_lot_file_reports(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, an operator could not start a scheduled rollout early.
pub(super) fn keeps_scheduled_start(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, a restore did not pause rollouts.
pub(super) fn continues_after_restore(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, a retry also included terminals that had failed on the new version.
pub(super) fn retries_on_new_version(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, the result of a disputed device counted like any other.
pub(super) fn trusts_disputed_devices(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, a new version did not have to run for some time without a restart.
pub(super) fn ignores_stability(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, heartbeats did not revise a result, and unannounced installations were not counted.
pub(super) fn observes_no_results(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, an attempt ignored the boot check, and left the counts of other rollouts unchanged.
pub(super) fn begin_attempt(state: &mut State, at: u32) -> Option<UpdateAttempt> {
    if state.has_level(features::OBSERVED_UPDATES) {
        return None;
    }
    if let Some(rollout) = state.rollouts.get_mut(at) {
        rollout.offered += 1;
    }
    Some(UpdateAttempt::new(at, UpdateResult::Open))
}

impl Step<'_> {
    /// A retired event. Before feature level 10, a rollout had no plan.
    pub(crate) fn update_created(&mut self, ordinal: u16, event: UpdateCreated) -> Outcome {
        let offer = match self.read_offer(&event.offer) {
            Ok(offer) => offer,
            Err(known) => return known,
        };
        if let Err(decline) = self.check_update(&offer, &event.rules, 0) {
            return Outcome::Declined(decline);
        }
        for at in self.overlapping(&offer, 0) {
            let reason = format!("replaced by {}", offer.rollout);
            self.end_rollout(at, RolloutEnding::Replaced, &clip(&event.by), &reason);
        }
        let rollout = self.new_rollout(ordinal, event.offer, event.rules, &event.by, &event.reason);
        self.begin_rollout(rollout, offer);
        Outcome::Accepted
    }
}

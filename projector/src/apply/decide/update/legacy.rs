//! How rollouts advanced at earlier feature levels. These results must never change.

use crate::apply::rollouts::results::Tally;
use crate::apply::step::Step;
use crate::features;
use crate::state::State;

/// Before feature level 11, revoked and replaced devices stayed in a rollout's counts.
pub(super) fn counts_departed_devices(state: &State) -> bool {
    !state.has_level(features::ROLLOUT_EXCLUSIONS)
}

/// Before feature level 15, any device filled a phase, even one that could not install the update.
pub(super) fn accepts_any_canary(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, a phase advanced on the terminals that had once reported the new version.
pub(super) fn advances_by_installations(state: &State) -> bool {
    !state.has_level(features::OBSERVED_UPDATES)
}

/// Before feature level 15, the installations were checked once, when the phase's duration had elapsed.
pub(super) fn pass_phase(step: &mut Step<'_>, at: u32) {
    let Some(rollout) = step.state.rollouts.existing(at) else { return };
    if rollout.awaits_results {
        let tally = Tally {
            offered: rollout.offered,
            working: rollout.installed,
            failed: rollout.failures(),
            waiting: 0,
        };
        step.look_for_stall(at, tally);
    } else if step.now >= rollout.phase_ends() {
        let is_proven = rollout.offered > 0 && rollout.is_enough(rollout.installed, rollout.offered);
        step.go_on(at, is_proven || step.state.is_empty_phase(at));
    }
}

/// Before feature level 15, an overdue phase ended with the result that made its installations sufficient.
pub(super) fn advance_after_installation(step: &mut Step<'_>, at: u32) {
    if !advances_by_installations(step.state) {
        return;
    }
    let Some(rollout) = step.state.rollouts.existing(at) else { return };
    if rollout.is_running()
        && rollout.awaits_results
        && rollout.has_next_phase()
        && rollout.is_enough(rollout.installed, rollout.offered)
    {
        step.go_on(at, true);
    }
}

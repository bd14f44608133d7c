//! Before feature level 15, a phase advanced on the terminals that had once reported the new version. These results must
//! never change.

use crate::apply::rollouts::results::Tally;
use crate::apply::step::Step;

impl Step<'_> {
    pub(super) fn pass_phase_by_installations(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.get(at) else { return };
        if rollout.awaits_results {
            let tally = Tally {
                offered: rollout.offered,
                working: rollout.installed,
                failed: rollout.failures(),
                waiting: 0,
            };
            self.look_for_stall(at, tally);
        } else if self.now >= rollout.phase_ends() {
            let is_proven = rollout.offered > 0 && rollout.is_enough(rollout.installed, rollout.offered);
            self.go_on(at, is_proven || self.state.is_empty_phase(at));
        }
    }

    pub(super) fn go_on_after_installation(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.get(at) else { return };
        if rollout.is_running()
            && rollout.awaits_results
            && rollout.has_next_phase()
            && rollout.is_enough(rollout.installed, rollout.offered)
        {
            self.go_on(at, true);
        }
    }
}

//! Moves rollouts to their next phase, or stops them. It depends only on log time and results, so that every node and
//! every replay decides alike.

mod legacy;

use super::POLICY;
use crate::apply::changes::Change;
use crate::apply::effects::Notice;
use crate::apply::rollouts::results::Tally;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::update::{ActiveRollout, RolloutEnd, UpdateResult};
use crate::vocabulary::RolloutEnding;
use events::ids::Epoch;
use events::time::Timestamp;
use protocol::update::cohort;

/// A phase that is waiting for results counts as stalled once its duration has passed a second time, but no sooner than
/// this.
const STALL_MILLIS_MIN: u64 = 3_600_000;
/// Counting the working terminals reads every device, so it is repeated once a second for this many.
const DEVICES_PER_SECOND: u64 = 16_000;

impl WorkingState {
    /// Whether a phase has no terminal that needs the update. Reads every device.
    fn is_empty_phase(&self, at: u32) -> bool {
        let needs_it = |handle| {
            self.is_in_scope(handle, at)
                && self.is_in_phase(handle, at)
                && self.is_behind(handle, at)
                && self.is_expected(handle)
        };
        self.rollouts.get(at).is_some_and(|it| it.offered == 0) && !self.handles().any(needs_it)
    }

    /// Whether a result can be expected from this device.
    fn is_useful_canary(&self, handle: DeviceHandle, at: u32) -> bool {
        if legacy::accepts_any_canary(self) {
            return true;
        }
        self.attempt(handle).is_some_and(|it| it.rollout == at)
            || self.row(handle).epoch != Epoch::NONE
                && self.is_behind(handle, at)
                && self.can_install(handle, at)
    }
}

impl Step<'_> {
    /// Advances all active rollouts to the current time.
    pub(crate) fn pass_rollouts(&mut self) {
        if self.state.index.active_rollouts.is_empty() {
            return;
        }
        let ended = |(at, active): (&u32, &ActiveRollout)| (active.offer.not_after < self.now).then_some(*at);
        let over: Vec<u32> = self.state.index.active_rollouts.iter().filter_map(ended).collect();
        for at in over {
            self.end_rollout(at, RolloutEnding::Expired, POLICY, "its offer ended");
        }
        let active: Vec<u32> = self.state.index.active_rollouts.keys().copied().collect();
        for at in active {
            self.pass_phase(at);
        }
    }

    /// A device was written off or replaced. Its rollout no longer waits for it.
    pub(crate) fn leave_rollout(&mut self, handle: DeviceHandle) {
        if legacy::counts_departed_devices(self.state) {
            return;
        }
        let rollouts = self.state.rollouts_of(self.state.record(handle).factory.lot);
        for at in Vec::from_iter(rollouts.map(|(at, _)| at)) {
            self.leave_out(at, [handle]);
        }
    }

    /// Like [`Step::leave_rollout`], for all devices that left while a rollout did not track them, as when it was aborted.
    pub(crate) fn review_rollouts(&mut self) {
        if legacy::counts_departed_devices(self.state) {
            return;
        }
        for at in Vec::from_iter(self.state.index.active_rollouts.keys().copied()) {
            let has_left = |handle: &DeviceHandle| {
                !self.state.is_expected(*handle) && self.state.is_in_scope(*handle, at)
            };
            let left: Vec<DeviceHandle> = self.state.handles().filter(has_left).collect();
            self.leave_out(at, left);
        }
    }

    /// Removes devices from a rollout's counts, unless they installed it, and re-evaluates its phase.
    fn leave_out(&mut self, at: u32, handles: impl IntoIterator<Item = DeviceHandle>) {
        let Some(rollout) = self.state.stored.rollouts.existing_mut(at) else { return };
        for handle in handles {
            let tried = self.state.stored.records[handle].incidents.tried;
            let Some(tried) =
                tried.filter(|tried| tried.rollout == at && tried.result != UpdateResult::Installed)
            else {
                continue;
            };
            rollout.offered = rollout.offered.saturating_sub(1);
            rollout.recount(tried.result, UpdateResult::Open);
            self.state.stored.records[handle].incidents.tried = None;
        }
        rollout.awaits_results = false;
        self.fill_phase(at);
        self.pass_phase(at);
    }

    fn pass_phase(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.existing(at) else { return };
        if !rollout.is_running() || !rollout.has_next_phase() {
            return;
        }
        if legacy::advances_by_installations(self.state) {
            return legacy::pass_phase(self, at);
        }
        let pause = (1 + self.state.rows.len() as u64 / DEVICES_PER_SECOND) * 1_000;
        if self.now < rollout.phase_ends()
            || rollout.awaits_results && self.now.millis_since(rollout.counted_at) < pause
        {
            return;
        }
        let Some(tally) = self.state.tally(at) else { return };
        // A phase in which no device got the offer proves nothing, unless it has no devices.
        let is_proven = tally.offered > 0 && rollout.is_enough(tally.working, tally.expected());
        let may_go_on = is_proven || self.state.is_empty_phase(at);
        self.state.rollouts.get_mut(at).into_iter().for_each(|it| it.counted_at = self.now);
        self.go_on(at, may_go_on);
        if !may_go_on {
            self.look_for_stall(at, tally);
        }
    }

    fn go_on(&mut self, at: u32, may: bool) {
        let now = self.now;
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            match may {
                true => rollout.begin_next_phase(now),
                false => rollout.awaits_results = true,
            }
        }
        if may {
            self.fill_phase(at);
            self.report_rollout(at);
        }
    }

    /// A phase without terminals proves nothing, so a planned rollout enlarges it until it includes a terminal.
    pub(crate) fn fill_phase(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.existing(at) else { return };
        if !rollout.is_active() || rollout.steering.is_none() || rollout.is_in_first() {
            return;
        }
        // The earliest cohort, preferably with a terminal that can prove something.
        let (id, mut least) = (rollout.id(), None);
        for (handle, record) in self.state.records_with_handles() {
            if !self.state.is_in_scope(handle, at) || !self.state.is_expected(handle) {
                continue;
            }
            let (is_useless, part) =
                (!self.state.is_useful_canary(handle, at), cohort(&id, record.factory.device.as_bytes()));
            if !is_useless && part < rollout.permille() {
                return;
            }
            least = Some(least.unwrap_or((is_useless, part)).min((is_useless, part)));
        }
        if let Some((_, least)) = least.filter(|(_, least)| *least >= rollout.permille())
            && let Some(steering) = self.state.rollouts.get_mut(at).and_then(|it| it.steering.as_mut())
        {
            steering.enlarged = least + 1;
        }
    }

    /// Handles a phase whose duration has elapsed without the next phase starting. Notifies operators as soon as the
    /// stall cannot resolve by itself, or after the duration has passed a second time.
    fn look_for_stall(&mut self, at: u32, tally: Tally) {
        let Some(rollout) = self.state.rollouts.existing_mut(at) else { return };
        let Tally { offered: told, working: installed, failed, waiting } = tally;
        let (silent, lasts) =
            (told.saturating_sub(installed + failed), u64::from(rollout.phase_lasts()) * 1000);
        let patience = rollout.phase_began.plus_millis(lasts + lasts.max(STALL_MILLIS_MIN));
        let could = rollout.is_enough(installed + silent + waiting, tally.expected());
        let Some(steering) = rollout.steering.as_deref_mut() else { return };
        if steering.stalled > Timestamp::ZERO || could && self.now < patience {
            return;
        }
        steering.stalled = self.now;
        let (rollout, phase) = (rollout.id(), rollout.shown_phase());
        self.notice(Notice::UpdateStalled { rollout, told, failed });
        self.changed(Change::UpdateStalled { rollout, phase, told, installed, failed, silent });
    }

    /// Re-evaluates a rollout after a device reported its result.
    pub(crate) fn weigh_rollout(&mut self, at: u32) {
        if self.state.rollouts.get(at).is_some_and(|it| it.is_active() && it.too_many_failed()) {
            self.forget_doubtful_results(at);
        }
        let Some(rollout) = self.state.rollouts.existing(at) else { return };
        if !rollout.is_active() {
            return;
        }
        if rollout.too_many_failed() {
            let (failed, results) = (rollout.failures(), rollout.failures() + rollout.installed);
            let why = format!("{failed} of {results} results are failures");
            let rollout = rollout.id();
            self.end_rollout(at, RolloutEnding::Aborted, POLICY, &why);
            return self.notice(Notice::UpdateAborted { rollout, failed, results });
        }
        legacy::advance_after_installation(self, at);
    }

    pub(crate) fn end_rollout(&mut self, at: u32, how: RolloutEnding, by: &str, reason: &str) {
        let end =
            RolloutEnd { index: self.index, at: self.now, how, by: by.to_owned(), reason: reason.to_owned() };
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            rollout.end = Some(end);
            self.state.index.active_rollouts.remove(&at);
        }
        self.report_rollout(at);
    }
}

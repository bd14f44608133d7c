//! Moves rollouts to their next phase, or stops them. It depends only on log time and results, so that every node and
//! every replay decides alike.

use super::POLICY;
use crate::apply::changes::Change;
use crate::apply::effects::Notice;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::device::Record;
use crate::state::row::Row;
use crate::state::update::{ActiveRollout, RolloutEnd, UpdateResult};
use crate::vocabulary::RolloutEnding;
use events::ids::{LotId, Slot};
use events::time::Timestamp;
use events::update::cohort;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::Legitimacy;

/// A phase that is waiting for results counts as stalled once its duration has passed a second time, but no sooner than
/// this.
const STALL_MILLIS_MIN: u64 = 3_600_000;

impl WorkingState {
    /// The active rollout that targets this lot.
    pub(crate) fn active_rollout_of(&self, lot: &LotId) -> Option<u32> {
        let sku = &self.lots.get(lot)?.sku;
        self.index.active_rollouts.iter().find(|(_, active)| active.covers(lot, sku)).map(|(at, _)| *at)
    }

    /// Whether the rollout currently targets this device.
    pub(crate) fn is_due(&self, slot: Slot, at: u32) -> bool {
        let (Some(record), Some(rollout)) = (self.records.get(slot), self.rollouts.get(at)) else {
            return false;
        };
        rollout.includes(record.factory.device.as_bytes()) && self.will_be_due(slot, at)
    }

    /// Whether the rollout targets this device, now or in a later phase.
    pub(crate) fn will_be_due(&self, slot: Slot, at: u32) -> bool {
        let (Some(row), Some(active)) = (self.rows.get(slot), self.index.active_rollouts.get(&at)) else {
            return false;
        };
        !self.is_written_off(row) && row.firmware < active.offer.firmware
    }

    /// Whether rollouts leave this device out.
    fn is_written_off(&self, row: &Row) -> bool {
        row.legitimacy == Legitimacy::Retired
            || row.legitimacy == Legitimacy::Revoked && self.has_level(features::ROLLOUT_EXCLUSIONS)
    }

    /// Whether a phase waits for this device to report. A device whose license was transferred may never connect again.
    fn is_expected(&self, slot: Slot) -> bool {
        let is_replaced = |row: &Row| {
            self.has_level(features::ROLLOUT_EXCLUSIONS)
                && row.epoch != 0
                && self.records.get(slot).is_some_and(|record| record.license.is_none())
        };
        self.rows.get(slot).is_some_and(|row| !self.is_written_off(row) && !is_replaced(row))
    }

    /// Whether this device may get the offer at this time.
    pub(crate) fn is_open_to(&self, slot: Slot, at: u32) -> bool {
        let steering = self.rollouts.get(at).and_then(|rollout| rollout.steering.as_deref());
        let knows = self.rows.get(slot).is_some_and(|row| row.condition & condition::KNOWS_PLANS != 0);
        steering.is_none_or(|steering| steering.is_open(self.stamp, knows))
    }

    /// Whether any device of this phase could still get the offer. Called once per phase, since it reads every
    /// device.
    fn anybody_is_due(&self, at: u32) -> bool {
        let of_scope = |(slot, record): (Slot, &Record)| {
            (self.active_rollout_of(&record.factory.lot) == Some(at)).then_some(slot)
        };
        self.records
            .numbered()
            .filter_map(of_scope)
            .any(|slot| self.is_due(slot, at) && self.is_expected(slot))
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
    pub(crate) fn leave_rollout(&mut self, slot: Slot) {
        let lot = self
            .state
            .records
            .get(slot)
            .map(|record| record.factory.lot)
            .filter(|_| self.state.has_level(features::ROLLOUT_EXCLUSIONS));
        if let Some(at) = lot.and_then(|lot| self.state.active_rollout_of(&lot)) {
            self.leave_out(at, [slot]);
        }
    }

    /// Like [`Step::leave_rollout`], for all devices that left while a rollout was aborted, or before feature level 11.
    pub(crate) fn review_rollouts(&mut self) {
        let active = self
            .state
            .index
            .active_rollouts
            .keys()
            .filter(|_| self.state.has_level(features::ROLLOUT_EXCLUSIONS));
        for at in active.copied().collect::<Vec<_>>() {
            let has_left = |slot: &Slot| {
                let lot = self.state.records.get(*slot).map(|record| record.factory.lot);
                !self.state.is_expected(*slot)
                    && lot.and_then(|lot| self.state.active_rollout_of(&lot)) == Some(at)
            };
            let left: Vec<Slot> = (0..self.state.rows.len() as Slot).filter(has_left).collect();
            self.leave_out(at, left);
        }
    }

    /// Removes devices from a rollout's counts, unless they installed it, and re-evaluates its phase.
    fn leave_out(&mut self, at: u32, slots: impl IntoIterator<Item = Slot>) {
        let Some(rollout) = self.state.stored.rollouts.get_mut(at) else { return };
        for slot in slots {
            let tried = self.state.stored.records.get(slot).and_then(|record| record.incidents.tried);
            let Some(tried) =
                tried.filter(|tried| tried.rollout == at && tried.result != UpdateResult::Installed)
            else {
                continue;
            };
            rollout.offered = rollout.offered.saturating_sub(1);
            rollout.recount(tried.result, UpdateResult::Open);
            if let Some(record) = self.state.stored.records.get_mut(slot) {
                record.incidents.tried = None;
            }
        }
        rollout.awaits_results = false;
        self.fill_phase(at);
        self.pass_phase(at);
    }

    fn pass_phase(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.get(at) else { return };
        if !rollout.is_running() || !rollout.has_next_phase() {
            return;
        }
        if rollout.awaits_results {
            return self.look_for_stall(at);
        }
        if !rollout.phase_is_over(self.now) {
            return;
        }
        // A phase in which no device got the offer proves nothing, unless it has no devices.
        let proven = rollout.offered > 0 && rollout.enough_installed();
        let empty = rollout.offered == 0 && !self.state.anybody_is_due(at);
        self.go_on(at, proven || empty);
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
        let Some(rollout) = self.state.rollouts.get(at) else { return };
        let Some(active) = self.state.index.active_rollouts.get(&at) else { return };
        if rollout.steering.is_none() || rollout.is_in_first() {
            return;
        }
        let mut least = None::<u16>;
        for (slot, record) in self.state.records.numbered() {
            let is_for = self
                .state
                .lots
                .get(&record.factory.lot)
                .is_some_and(|lot| active.covers(&record.factory.lot, &lot.sku));
            if !is_for || !self.state.is_expected(slot) {
                continue;
            }
            let part = cohort(&active.offer.rollout, record.factory.device.as_bytes());
            if part < rollout.permille() {
                return;
            }
            least = Some(least.map_or(part, |least| least.min(part)));
        }
        if let (Some(least), Some(rollout)) = (least, self.state.rollouts.get_mut(at))
            && let Some(steering) = &mut rollout.steering
        {
            steering.enlarged = least + 1;
        }
    }

    /// Handles a phase whose duration has elapsed without the next phase starting. Notifies operators as soon as the
    /// stall cannot resolve by itself, or after the duration has passed a second time.
    fn look_for_stall(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.get_mut(at) else { return };
        let (failed, lasts) = (rollout.failures(), u64::from(rollout.phase_lasts()) * 1000);
        let silent = rollout.offered.saturating_sub(rollout.installed + failed);
        let patience = rollout.phase_began.plus_millis(lasts + lasts.max(STALL_MILLIS_MIN));
        let could = rollout.would_be_enough(rollout.installed + silent);
        let Some(steering) = rollout.steering.as_deref_mut() else { return };
        if steering.stalled > Timestamp::ZERO || could && self.now < patience {
            return;
        }
        steering.stalled = self.now;
        let (rollout, phase, told) = (rollout.id(), rollout.shown_phase(), rollout.offered);
        let installed = told - failed - silent;
        self.notice(Notice::UpdateStalled { rollout, told, failed });
        self.changed(Change::UpdateStalled { rollout, phase, told, installed, failed, silent });
    }

    /// Re-evaluates a rollout after a device reported its result.
    pub(crate) fn weigh_rollout(&mut self, at: u32) {
        let Some(rollout) = self.state.rollouts.get(at) else { return };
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
        if rollout.is_running()
            && rollout.awaits_results
            && rollout.has_next_phase()
            && rollout.enough_installed()
        {
            self.go_on(at, true);
        }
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

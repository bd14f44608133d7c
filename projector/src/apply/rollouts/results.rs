//! Derives a terminal's result from its authenticated heartbeats, for as long as it sends them.
//!
//! A pirate's copy can claim any version and any failure, so a disputed device has no result.

use super::legacy;
use crate::apply::clones::ownership::Ownership;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::row::Row;
use crate::state::update::{BOOT_CHECK_FAILED, Rollout, UpdateAttempt, UpdateResult};
use events::ids::DeviceId;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::TerminalReinstalled;
use events::vocabulary::heartbeat::condition;
use protocol::update::UpdateFailure;

/// A terminal must run this long without a restart, or for a whole phase if that is shorter. One in a boot loop does not.
const STABLE_SECONDS: u32 = 15 * 60;

/// The devices on which a rollout's next phase depends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tally {
    pub offered: u32,
    /// They have been heard on the new version since the phase's duration elapsed.
    pub working: u32,
    pub failed: u32,
    /// The canaries that have not received the offer, while it is their phase.
    pub waiting: u32,
}

impl Tally {
    /// The number of devices to which the rollout's success share applies.
    pub(crate) fn expected(&self) -> u32 {
        self.offered + self.waiting
    }
}

fn is_stable(row: &Row, tried: &UpdateAttempt, rollout: &Rollout) -> bool {
    let stable = u64::from(tried.started) + u64::from(STABLE_SECONDS.min(rollout.phase_lasts()));
    row.last_heard >= Timestamp::from_millis(stable * 1_000)
}

impl WorkingState {
    /// The device's last attempt, unless another rollout has taken over its lot.
    pub(crate) fn attempt(&self, handle: DeviceHandle) -> Option<UpdateAttempt> {
        let record = self.record(handle);
        let tried = record.incidents.tried?;
        (!self.rollouts.get(tried.rollout)?.without.contains(&record.factory.lot)).then_some(tried)
    }

    pub(crate) fn has_doubtful_results(&self, handle: DeviceHandle) -> bool {
        if legacy::trusts_disputed_devices(self) {
            return false;
        }
        self.ownership(handle) != Ownership::Sole
    }

    /// Whether the version that this device has just installed must prove itself before the next one replaces its fallback.
    pub(crate) fn is_on_trial(&self, handle: DeviceHandle) -> bool {
        if legacy::ignores_stability(self) {
            return false;
        }
        let tried = self.attempt(handle).filter(|it| it.result == UpdateResult::Installed);
        let trial = |tried: UpdateAttempt| {
            let rollout = self.rollouts.get(tried.rollout).filter(|it| it.is_active())?;
            Some(!is_stable(self.row(handle), &tried, rollout))
        };
        tried.and_then(trial).unwrap_or(false)
    }

    /// The devices that the operator has named for the first phase, and that need the update but have not received its offer.
    pub(crate) fn waiting_canaries(&self, at: u32) -> impl Iterator<Item = DeviceId> + '_ {
        let first = self.rollouts.get(at).and_then(|it| it.steering.as_deref()?.plan.first.as_ref());
        first.into_iter().flat_map(|first| first.devices.iter().copied()).filter(move |device| {
            self.handle_of(device).is_some_and(|handle| {
                self.attempt(handle).is_none_or(|it| it.rollout != at)
                    && self.is_behind(handle, at)
                    && self.is_in_scope(handle, at)
                    && self.is_expected(handle)
                    && !self.has_doubtful_results(handle)
            })
        })
    }

    /// Reads every device. Terminals need not be switched on at the same time, so a heartbeat counts for a day. Those that
    /// have gone on to a later version keep their result.
    pub(crate) fn tally(&self, at: u32) -> Option<Tally> {
        let (rollout, version) =
            (self.rollouts.get(at)?, self.index.active_rollouts.get(&at)?.offer.firmware);
        let waiting = if rollout.is_in_first() { self.waiting_canaries(at).count() as u32 } else { 0 };
        let mut tally = Tally {
            offered: rollout.offered,
            working: rollout.installed,
            failed: rollout.failures(),
            waiting,
        };
        for (handle, row) in self.rows_with_handles() {
            let Some(tried) = self.attempt(handle).filter(|it| it.rollout == at) else { continue };
            let counts = self.is_expected(handle) && !self.has_doubtful_results(handle);
            let works = row.firmware >= version
                && row.last_heard >= rollout.phase_ends()
                && self.stamp.millis_since(row.last_heard) < DAY_MILLIS
                && is_stable(row, &tried, rollout);
            tally.offered = tally.offered.saturating_sub((!counts).into());
            match tried.result {
                UpdateResult::Open => {}
                UpdateResult::Installed => {
                    tally.working = tally.working.saturating_sub((!(counts && works)).into());
                }
                UpdateResult::Failed(_) => tally.failed = tally.failed.saturating_sub((!counts).into()),
            }
        }
        Some(tally)
    }
}

impl Step<'_> {
    /// Applies the version and the boot check of a heartbeat. Returns false if they say nothing about the device's attempt.
    pub(crate) fn observe_result(&mut self, handle: DeviceHandle) -> bool {
        if legacy::observes_no_results(self.state) {
            return false;
        }
        if self.state.has_doubtful_results(handle) {
            self.forget_result(handle);
            return true;
        }
        let Some(tried) = self.state.attempt(handle) else { return false };
        let row = self.state.row(handle);
        let is_restricted = row.condition & condition::RESTRICTED != 0;
        let result = match self.offered_version(tried.rollout) {
            Some(version) if row.firmware < version && tried.has_booted() => {
                UpdateResult::Failed(UpdateFailure::NotBooted as u8)
            }
            Some(version) if row.firmware < version => return false,
            _ if is_restricted && !tried.was_restricted => UpdateResult::Failed(BOOT_CHECK_FAILED),
            _ => UpdateResult::Installed,
        };
        if result != tried.result {
            if result == UpdateResult::Installed {
                self.note_start(handle);
                self.time_phase_from_first_success(tried.rollout);
                let keeps = tried.result == UpdateResult::Open && self.state.keeps_lot_file(handle);
                let rollout = self.state.rollouts.get_mut(tried.rollout);
                rollout.into_iter().for_each(|it| it.keeping_lot_file += u32::from(keeps));
            }
            self.settle_update(handle, tried.rollout, Some(tried.result), result);
        }
        true
    }

    /// An agent also asks for offers by itself, so it may boot a new version before a verdict has announced that.
    pub(crate) fn count_unannounced_update(&mut self, handle: DeviceHandle, firmware_before: u32) {
        if legacy::observes_no_results(self.state) {
            return;
        }
        let record = self.state.record(handle);
        let row = self.state.row(handle);
        let is_installed = |at: &u32| {
            self.offered_version(*at) == Some(row.firmware)
                && self.state.is_in_phase(handle, *at)
                && record.incidents.tried.is_none_or(|it| it.rollout != *at)
        };
        let Some(at) = self.state.active_rollout_of(record.factory.lot, firmware_before).filter(is_installed)
        else {
            return;
        };
        let attempt = self.begin_attempt(handle, at);
        self.state.record_mut(handle).incidents.tried = Some(attempt);
    }

    /// Like [`Step::observe_result`], for a heartbeat that changes nothing. The device's dispute may have begun or ended.
    pub(crate) fn review_result(&mut self, handle: DeviceHandle) {
        let active = &self.state.index.active_rollouts;
        if !active.is_empty() && self.state.attempt(handle).is_some_and(|it| active.contains_key(&it.rollout))
        {
            self.observe_result(handle);
        }
    }

    /// The terminal has booted.
    pub(crate) fn note_start(&mut self, handle: DeviceHandle) {
        if legacy::ignores_stability(self.state) {
            return;
        }
        let started = u32::try_from(self.now.as_millis() / 1_000).unwrap_or(u32::MAX);
        if let Some(tried) = self.state.attempt(handle) {
            self.state.record_mut(handle).incidents.tried = Some(UpdateAttempt { started, ..tried });
        }
    }

    /// The time before the first terminal ran the new version proves nothing.
    fn time_phase_from_first_success(&mut self, at: u32) {
        let is_first = |it: &&mut Rollout| it.installed == 0 && it.is_running() && it.has_next_phase();
        if let Some(rollout) = self.state.rollouts.get_mut(at).filter(is_first) {
            rollout.begin_phase(rollout.phase, self.now);
        }
    }

    /// The device leaves the counts of its last rollout, and gets the offer as if for the first time.
    pub(crate) fn terminal_reinstalled(&mut self, event: &TerminalReinstalled) -> Outcome {
        if legacy::refuses_reinstallations(self.state) {
            return Outcome::Declined(Decline::Unsupported);
        }
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        let Some(tried) = self.state.attempt(handle) else { return Outcome::Duplicate };
        if let Some(rollout) = self.state.rollouts.get_mut(tried.rollout) {
            rollout.offered = rollout.offered.saturating_sub(1);
            rollout.recount(tried.result, UpdateResult::Open);
        }
        self.state.record_mut(handle).incidents.tried = None;
        Outcome::Accepted
    }

    /// Reads every device.
    pub(crate) fn forget_doubtful_results(&mut self, at: u32) {
        if legacy::trusts_disputed_devices(self.state) {
            return;
        }
        for handle in self.state.handles() {
            if self.state.attempt(handle).is_some_and(|it| it.rollout == at)
                && self.state.has_doubtful_results(handle)
            {
                self.forget_result(handle);
            }
        }
    }

    /// The owner's terminal then gets the offer, whatever a copy has claimed.
    fn forget_result(&mut self, handle: DeviceHandle) {
        let Some(tried) = self.state.attempt(handle).filter(|it| it.result != UpdateResult::Open) else {
            return;
        };
        let Some(rollout) = self.state.rollouts.get_mut(tried.rollout).filter(|it| it.is_active()) else {
            return;
        };
        rollout.recount(tried.result, UpdateResult::Open);
        self.state.record_mut(handle).incidents.tried =
            Some(UpdateAttempt { result: UpdateResult::Open, ..tried });
    }
}

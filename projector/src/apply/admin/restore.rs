//! Records what a restore from a backup has lost: a period of time, and the activations in it.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::projector::Projector;
use crate::apply::step::{RENEWALS_APART_MILLIS, Step};
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::LostPeriod;
use events::ids::{Epoch, Slot};
use events::limits::LOG_PAUSE_MILLIS;
use events::time::Timestamp;
use events::vocabulary::ActivationLost;

/// A restore is logged within this time after the nodes restart, even if it is logged manually.
const DECLARED_WITHIN_MILLIS: u64 = 60 * 60_000;
const PERIODS_KEPT: usize = 4;
/// More leases than a terminal gets in a month.
const LEASES_SKIPPED: u32 = 100;

impl Step<'_> {
    /// `last_entry` is the time of the entry before this one.
    pub(crate) fn note_pause(&mut self, last_entry: Timestamp) {
        if self.now.millis_since(last_entry) >= LOG_PAUSE_MILLIS
            && !legacy::ignores_restore_losses(self.state)
        {
            self.state.additions.restores.last_pause =
                LostPeriod { recovery_point: last_entry, until: self.now };
        }
    }

    /// The leader writes a few entries before it logs the restore, so the restored log ended at the start of the most
    /// recent gap.
    pub(crate) fn note_lost_period(&mut self) {
        if legacy::ignores_restore_losses(self.state) {
            return;
        }
        let (now, restores) = (self.now, &mut self.state.additions.restores);
        let pause = std::mem::take(&mut restores.last_pause);
        // An older gap is not the one that this restore left.
        if now.millis_since(pause.until) <= DECLARED_WITHIN_MILLIS {
            restores.periods.push(LostPeriod { until: now, ..pause });
            restores.periods.drain(..restores.periods.len().saturating_sub(PERIODS_KEPT));
        }
        self.dismiss_ties();
        self.renew_all_tokens();
    }

    /// During the lost period, a terminal may have deleted its license token, or received one with a lease counter that
    /// the restored log does not know. Each terminal therefore gets a new token, with a counter that it has not seen.
    fn renew_all_tokens(&mut self) {
        // Two restores from one backup skip different numbers.
        let skipped = LEASES_SKIPPED + self.state.generation.0 % LEASES_SKIPPED;
        let mut due = self.now;
        for at in 0..u32::try_from(self.state.licenses.len()).unwrap_or(u32::MAX) {
            let Some(license) = self.state.licenses.existing_mut(at) else { continue };
            license.leases = license.leases.saturating_add(skipped);
            let Some(handle) = self.state.handle_of_license_at(at) else { continue };
            let row = self.state.row_mut(handle);
            if row.is_licensed() {
                row.lease_due = row.lease_due.min(due);
                due = due.plus_millis(RENEWALS_APART_MILLIS);
            }
        }
    }

    pub(crate) fn activation_lost(&mut self, event: &ActivationLost) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Declined(Decline::Malformed);
        };
        if !self.state.may_have_lost_activation(handle)
            || !self.state.additions.restores.lost_activations.insert(handle.slot())
        {
            return Outcome::Duplicate;
        }
        self.device_changed(handle);
        Outcome::Accepted
    }

    /// Called when the device gets a license, or its owner enters the code again.
    pub(crate) fn forget_lost_activation(&mut self, handle: DeviceHandle) {
        self.state.additions.restores.lost_activations.remove(&handle.slot());
    }
}

impl WorkingState {
    fn may_have_lost_activation(&self, handle: DeviceHandle) -> bool {
        self.restored_at().is_some() && self.needs_code_after_restore(handle)
    }
}

impl Projector {
    /// Whether a refused re-key that claims this epoch should be logged as [`ActivationLost`]. That happens once per
    /// device.
    #[must_use]
    pub fn is_new_lost_activation(&self, slot: Slot, epoch_claimed: Epoch) -> bool {
        let state = &self.state;
        let Some(handle) = state.handle(slot) else { return false };
        !legacy::ignores_restore_losses(state)
            && state.may_have_lost_activation(handle)
            && epoch_claimed >= state.row(handle).next_epoch
            && !state.has_lost_activation(handle)
    }

    /// The periods that the most recent restores lost, oldest first.
    #[must_use]
    pub fn lost_periods(&self) -> &[LostPeriod] {
        &self.state.additions.restores.periods
    }
}

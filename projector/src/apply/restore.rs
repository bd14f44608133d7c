//! Records what a restore from a backup has lost: a period of time, and the activations in it.

use super::outcome::{Decline, Outcome};
use super::projector::Projector;
use super::step::Step;
use super::working_state::WorkingState;
use crate::state::restore::LostPeriod;
use events::ids::{Epoch, Slot};
use events::time::Timestamp;
use events::vocabulary::ActivationLost;

/// A working cluster writes an entry each second, so after this time it was down.
const PAUSE_MILLIS: u64 = 3_000;
/// A restore is logged within this time after the nodes are back, also by hand.
const DECLARED_WITHIN_MILLIS: u64 = 60 * 60_000;
const PERIODS_KEPT: usize = 4;

impl Step<'_> {
    /// `last_entry` is the time of the entry before this one.
    pub(crate) fn note_pause(&mut self, last_entry: Timestamp) {
        if self.now.millis_since(last_entry) >= PAUSE_MILLIS && self.state.has_level(12) {
            self.state.additions.restores.last_pause = LostPeriod { after: last_entry, until: self.now };
        }
    }

    /// The leader writes a few entries before it logs the restore, so the restored log ended where the last pause began.
    pub(crate) fn note_lost_period(&mut self) {
        if !self.state.has_level(12) {
            return;
        }
        let (now, restores) = (self.now, &mut self.state.additions.restores);
        let pause = std::mem::take(&mut restores.last_pause);
        let after = if now.millis_since(pause.until) <= DECLARED_WITHIN_MILLIS { pause.after } else { now };
        restores.periods.push(LostPeriod { after, until: now });
        restores.periods.drain(..restores.periods.len().saturating_sub(PERIODS_KEPT));
    }

    pub(crate) fn activation_lost(&mut self, event: &ActivationLost) -> Outcome {
        let Some(slot) = self.state.slot_of(&event.device).filter(|_| self.state.has_level(12)) else {
            return Outcome::Declined(Decline::Malformed);
        };
        if !self.state.may_have_lost_activation(slot)
            || !self.state.additions.restores.lost_activations.insert(slot)
        {
            return Outcome::Duplicate;
        }
        self.device_changed(slot);
        Outcome::Accepted
    }

    /// The device got a license.
    pub(crate) fn forget_lost_activation(&mut self, slot: Slot) {
        self.state.additions.restores.lost_activations.remove(&slot);
    }
}

impl WorkingState {
    fn may_have_lost_activation(&self, slot: Slot) -> bool {
        self.restored_at().is_some() && self.license_at(slot).is_none()
    }
}

impl Projector {
    /// Whether a refused re-key that claims this epoch is to be logged as [`ActivationLost`]. That happens once for a device.
    #[must_use]
    pub fn is_new_lost_activation(&self, slot: Slot, epoch_claimed: Epoch) -> bool {
        let state = &self.state;
        state.has_level(12)
            && state.may_have_lost_activation(slot)
            && state.rows.get(slot).is_some_and(|row| epoch_claimed >= row.next_epoch)
            && !state.has_lost_activation(slot)
    }

    /// The periods whose changes the last restores have lost, the oldest first.
    #[must_use]
    pub fn lost_periods(&self) -> &[LostPeriod] {
        &self.state.additions.restores.periods
    }
}

//! Makes support's confirmation of an owner last. A copy has every credential except the owner's later sessions, so only
//! a terminal that continues those may re-key.
//!
//! The customer may have no code with which to recover. The confirmation therefore ends whenever the cluster can no
//! longer recognize the owner: with a new clone flag, and when a restore has lost the owner's session.

use super::holder::Terminal;
use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::holder::ConfirmedOwner;
use events::ids::{BootId, Slot};
use events::time::{MINUTE_MILLIS, Timestamp};

/// The time after a confirmation in which a terminal that was reset is admitted.
const ADMISSION_MILLIS: u64 = 15 * MINUTE_MILLIS;
/// The time after the first admission in which every other waiting terminal has asked too.
const FOLLOWERS_MILLIS: u64 = 2 * MINUTE_MILLIS;

impl WorkingState {
    /// A hardware key identifies the owner by itself, and a device without a session has no terminal to recognize.
    pub(crate) fn confirmed_owner(&self, slot: Slot) -> Option<ConfirmedOwner> {
        let record = self.records.get(slot)?;
        record.incidents.contest.confirmed.filter(|owner| {
            record.license == Some(owner.license)
                && record.session.current.is_some()
                && self.bound_key(slot).is_none()
        })
    }

    /// Whether support has just confirmed an owner whose session is no longer in use, and no terminal has arrived yet.
    pub(crate) fn awaits_reset_terminal(&self, slot: Slot) -> bool {
        self.admission(slot).is_some_and(|(owner, has_admitted)| {
            !has_admitted
                && self.has_missed_heartbeat(slot)
                && self.rows.get(slot).is_some_and(|row| row.last_heard <= owner.at)
        })
    }

    /// The first terminal to arrive may be a copy, so those that follow it closely get a session too.
    pub(crate) fn admits_reset_terminal(&self, slot: Slot) -> bool {
        self.awaits_reset_terminal(slot) || self.admission(slot).is_some_and(|(_, has_admitted)| has_admitted)
    }

    /// Whether support expects a terminal that was reset, although the confirmed one is still in use. That may be a copy.
    /// A terminal that arrives is restricted like the others, but then has an epoch that support can confirm.
    fn may_have_confirmed_copy(&self, slot: Slot) -> bool {
        if legacy::trusts_confirmed_terminal(self) {
            return false;
        }
        self.is_contested(slot)
            && self
                .admission(slot)
                .zip(self.rows.get(slot))
                .is_some_and(|((owner, _), row)| row.last_heard > owner.at)
    }

    /// A recent confirmation, and whether a terminal has re-keyed since.
    fn admission(&self, slot: Slot) -> Option<(ConfirmedOwner, bool)> {
        let owner = self.confirmed_owner(slot).filter(|owner| self.stamp < owner.admits_until)?;
        Some((owner, self.records.get(slot)?.incidents.rekeyed_at > owner.at))
    }

    /// Whether a confirmation denies a re-key to the agent with this boot ID. `None` is any terminal without a session.
    pub(crate) fn is_reserved_for_owner(&self, slot: Slot, boot: Option<&BootId>) -> bool {
        if self.confirmed_owner(slot).is_none()
            || self.admits_reset_terminal(slot)
            || self.may_have_confirmed_copy(slot)
        {
            return false;
        }
        !boot.is_some_and(|boot| self.holds_session(slot, boot) || self.spoke_before_restore(slot))
    }

    /// A terminal that has just started has a whole interval for its first heartbeat.
    pub(crate) fn has_missed_heartbeat(&self, slot: Slot) -> bool {
        self.rows.get(slot).zip(self.records.get(slot)).is_some_and(|(row, record)| {
            let heard =
                record.session.pending.iter().map(|link| link.granted_at).fold(row.last_heard, Ord::max);
            self.stamp.millis_since(heard) > u64::from(self.interval_in(slot, row)) * 3 / 2
        })
    }

    fn holds_session(&self, slot: Slot, boot: &BootId) -> bool {
        self.records.get(slot).is_some_and(|record| record.session.is_of(boot))
    }
}

impl Step<'_> {
    /// Records the terminal in the row as the owner, and forgets the epochs that only others can hold.
    pub(super) fn keep_owner(&mut self, slot: Slot, may_be_reset: bool) {
        if legacy::owners_do_not_last(self.state) {
            return;
        }
        self.forget_forks(slot);
        let Some((row, record)) = self.state.device_mut(slot) else { return };
        let admits_until =
            if may_be_reset { self.now.plus_millis(ADMISSION_MILLIS) } else { Timestamp::ZERO };
        let next_epoch = row.next_epoch;
        record.incidents.contest.confirmed =
            record.license.map(|license| ConfirmedOwner { license, at: self.now, next_epoch, admits_until });
        record.session.forget_below(next_epoch);
    }

    /// The owner's running agent has moved on to a new epoch, so only a copy can still hold the confirmed one.
    pub(crate) fn forget_copied_epochs(&mut self, Terminal { slot, is_primary }: Terminal) {
        if let Some(owner) = self.state.confirmed_owner(slot).filter(|_| is_primary)
            && let Some(record) = self.state.records.get_mut(slot)
        {
            record.session.forget_below(owner.next_epoch);
        }
    }

    /// Handles a re-key that is about to be granted.
    pub(crate) fn review_confirmation(&mut self, slot: Slot) {
        if self.state.awaits_reset_terminal(slot)
            && let Some(record) = self.state.records.get_mut(slot)
            && let Some(owner) = &mut record.incidents.contest.confirmed
        {
            owner.admits_until = self.now.plus_millis(FOLLOWERS_MILLIS);
        }
    }

    /// After a restore, an unknown terminal that arrives before the owner's session is used may be the owner or a copy.
    pub(crate) fn end_confirmation_after_restore(&mut self, slot: Slot, boot: &BootId) {
        if self.state.confirmed_owner(slot).is_some()
            && !self.state.holds_session(slot, boot)
            && self.state.spoke_before_restore(slot)
        {
            self.readmit_all_terminals(slot);
            self.dismiss_contest(slot, "a restore may have lost the confirmed owner's session");
        }
    }

    /// Runs before a confirmation ends. The owner may have lost its session, and must not wait behind the copies' re-keys.
    pub(crate) fn readmit_all_terminals(&mut self, slot: Slot) {
        if self.state.confirmed_owner(slot).is_some()
            && let Some(record) = self.state.records.get_mut(slot)
        {
            record.incidents.rekey_demanded_until = self.now.plus_millis(ADMISSION_MILLIS);
        }
    }

    pub(crate) fn forget_confirmation(&mut self, slot: Slot) {
        if self.state.confirmed_owner(slot).is_some()
            && let Some(record) = self.state.records.get_mut(slot)
        {
            record.incidents.contest.confirmed = None;
        }
    }
}

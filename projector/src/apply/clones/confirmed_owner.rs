//! Makes support's confirmation of an owner last. A copy has every credential except the owner's later sessions, so only
//! a terminal that continues those may re-key.
//!
//! The customer may have no code with which to recover. The confirmation therefore ends whenever the cluster can no
//! longer recognize the owner: with a new clone flag, and when a restore has lost the owner's session.

use super::holder::Terminal;
use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::ConfirmedOwner;
use events::ids::BootId;
use events::time::{MINUTE_MILLIS, Timestamp};

/// The time after a confirmation in which a terminal that was reset is admitted.
const ADMISSION_MILLIS: u64 = 15 * MINUTE_MILLIS;
/// The time after the first admission in which every other waiting terminal has asked too.
const FOLLOWERS_MILLIS: u64 = 2 * MINUTE_MILLIS;

impl WorkingState {
    /// A hardware key identifies the owner by itself, and a device without a session has no terminal to recognize.
    pub(crate) fn confirmed_owner(&self, handle: DeviceHandle) -> Option<ConfirmedOwner> {
        let record = self.record(handle);
        record.incidents.dispute.confirmed.filter(|owner| {
            record.license == Some(owner.license)
                && record.session.current.is_some()
                && self.bound_key(handle).is_none()
        })
    }

    /// Whether support has just confirmed an owner whose session is no longer in use, and no terminal has arrived yet.
    pub(crate) fn awaits_reset_terminal(&self, handle: DeviceHandle) -> bool {
        self.admission(handle).is_some_and(|(owner, has_admitted)| {
            !has_admitted && self.has_missed_heartbeat(handle) && self.row(handle).last_heard <= owner.at
        })
    }

    /// The first terminal to arrive may be a copy, so those that follow it closely get a session too.
    pub(crate) fn admits_reset_terminal(&self, handle: DeviceHandle) -> bool {
        self.awaits_reset_terminal(handle)
            || self.admission(handle).is_some_and(|(_, has_admitted)| has_admitted)
    }

    /// Whether support expects a terminal that was reset, although the confirmed one is still in use. That may be a copy.
    /// A terminal that arrives is restricted like the others, but then has an epoch that support can confirm.
    fn may_have_confirmed_copy(&self, handle: DeviceHandle) -> bool {
        if legacy::trusts_confirmed_terminal(self) {
            return false;
        }
        self.is_disputed(handle)
            && self.admission(handle).is_some_and(|(owner, _)| self.row(handle).last_heard > owner.at)
    }

    /// A recent confirmation, and whether a terminal has re-keyed since.
    fn admission(&self, handle: DeviceHandle) -> Option<(ConfirmedOwner, bool)> {
        let owner = self.confirmed_owner(handle).filter(|owner| self.stamp < owner.admits_until)?;
        Some((owner, self.record(handle).incidents.rekeyed_at > owner.at))
    }

    /// Whether a confirmation denies a re-key to the agent with this boot ID. `None` is any terminal without a session.
    pub(crate) fn is_reserved_for_owner(&self, handle: DeviceHandle, boot: Option<&BootId>) -> bool {
        if self.confirmed_owner(handle).is_none()
            || self.admits_reset_terminal(handle)
            || self.may_have_confirmed_copy(handle)
        {
            return false;
        }
        !boot.is_some_and(|boot| self.holds_session(handle, boot) || self.spoke_before_restore(handle))
    }

    /// A terminal that has just started has a whole interval for its first heartbeat.
    pub(crate) fn has_missed_heartbeat(&self, handle: DeviceHandle) -> bool {
        let row = self.row(handle);
        let record = self.record(handle);
        let heard = record.session.pending.iter().map(|link| link.granted_at).fold(row.last_heard, Ord::max);
        self.stamp.millis_since(heard) > u64::from(self.interval_in(handle, row)) * 3 / 2
    }

    fn holds_session(&self, handle: DeviceHandle, boot: &BootId) -> bool {
        self.record(handle).session.is_of(boot)
    }
}

impl Step<'_> {
    /// Records the terminal in the row as the owner, and forgets the epochs that only others can hold.
    pub(super) fn keep_owner(&mut self, handle: DeviceHandle, may_be_reset: bool) {
        if legacy::owners_do_not_last(self.state) {
            return;
        }
        self.forget_forks(handle);
        let (row, record) = self.state.device_mut(handle);
        let admits_until =
            if may_be_reset { self.now.plus_millis(ADMISSION_MILLIS) } else { Timestamp::ZERO };
        let next_epoch = row.next_epoch;
        record.incidents.dispute.confirmed =
            record.license.map(|license| ConfirmedOwner { license, at: self.now, next_epoch, admits_until });
        record.session.forget_below(next_epoch);
    }

    /// The owner's running agent has moved on to a new epoch, so only a copy can still hold the confirmed one.
    pub(crate) fn forget_copied_epochs(&mut self, Terminal { handle, is_primary }: Terminal) {
        if let Some(owner) = self.state.confirmed_owner(handle).filter(|_| is_primary) {
            self.state.record_mut(handle).session.forget_below(owner.next_epoch);
        }
    }

    /// Handles a re-key that is about to be granted.
    pub(crate) fn review_confirmation(&mut self, handle: DeviceHandle) {
        if self.state.awaits_reset_terminal(handle)
            && let Some(owner) = &mut self.state.record_mut(handle).incidents.dispute.confirmed
        {
            owner.admits_until = self.now.plus_millis(FOLLOWERS_MILLIS);
        }
    }

    /// After a restore, an unknown terminal that arrives before the owner's session is used may be the owner or a copy.
    pub(crate) fn end_confirmation_after_restore(&mut self, handle: DeviceHandle, boot: &BootId) {
        if self.state.confirmed_owner(handle).is_some()
            && !self.state.holds_session(handle, boot)
            && self.state.spoke_before_restore(handle)
        {
            self.readmit_all_terminals(handle);
            self.dismiss_dispute(handle, "a restore may have lost the confirmed owner's session");
        }
    }

    /// Runs before a confirmation ends. The owner may have lost its session, and must not wait behind the copies' re-keys.
    pub(crate) fn readmit_all_terminals(&mut self, handle: DeviceHandle) {
        if self.state.confirmed_owner(handle).is_some() {
            self.state.record_mut(handle).incidents.rekey_demanded_until =
                self.now.plus_millis(ADMISSION_MILLIS);
        }
    }

    pub(crate) fn forget_confirmation(&mut self, handle: DeviceHandle) {
        if self.state.confirmed_owner(handle).is_some() {
            self.state.record_mut(handle).incidents.dispute.confirmed = None;
        }
    }
}

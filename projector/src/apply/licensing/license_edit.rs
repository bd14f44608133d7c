//! Records a change of a license, with the terms that it had before.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::clones::holder::Terminal;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::license::{License, LicenseChange, NO_DEVICE};
use crate::state::subscription::{ChangeDetail, Subscription, Terms};
use crate::state::timers::Timer;
use crate::text::clip;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::{LicenseId, LogIndex};
use events::time::Timestamp;

/// The author of changes that a timer makes.
const TIMER: &str = "muster";

/// One operation on a license, which may record several changes.
#[derive(Clone, Copy)]
pub(crate) struct LicenseEdit<'a> {
    /// Index of the license.
    pub at: u32,
    pub id: LicenseId,
    /// As it was when the operation began.
    pub license: License,
    pub by: &'a str,
    pub reason: &'a str,
    pub before: Option<Terms>,
    pub undoes: Option<LogIndex>,
    /// Where the customer has entered a top-up code.
    pub entered_at: Option<Terminal>,
}

impl LicenseEdit<'_> {
    /// None if the license has no device.
    pub(crate) fn terminal(&self, state: &WorkingState) -> Option<Terminal> {
        self.entered_at.or_else(|| state.handle_of_license(&self.license).map(Terminal::primary))
    }
}

impl WorkingState {
    /// The changes of a license, the oldest first.
    pub(crate) fn changes_of(&self, at: u32) -> impl DoubleEndedIterator<Item = &LicenseChange> + Clone {
        let moves = self.id_of_license(at).and_then(|id| self.index.moves_of.get(&id));
        moves.into_iter().flatten().filter_map(|&at| self.moves.get(at))
    }

    /// The log index that conditional writes compare with.
    pub(crate) fn last_license_change(&self, at: u32) -> Option<LogIndex> {
        let stored = self.changes_of(at).next_back().map(|change| change.index);
        stored.max(self.account(at).map(|account| account.changed))
    }

    pub(crate) fn is_suspended_by_policy(&self, at: u32) -> bool {
        self.attached_handle(at).is_some_and(|handle| self.record(handle).incidents.license_held_by.is_some())
    }

    pub(crate) fn attached_handle(&self, at: u32) -> Option<DeviceHandle> {
        self.handle_of_license_at(at).filter(|handle| self.record(*handle).license == Some(at))
    }

    pub(crate) fn terms(&self, at: u32) -> Option<Terms> {
        let license = self.licenses.get(at)?;
        let is_held = self.is_suspended_by_policy(at);
        Some(Terms {
            state: if is_held && license.is_withheld() { LicenseState::Active } else { license.v1_state() },
            expires: license.expires,
            cancelled_from: self.cancellation(at).and_then(|cancellation| cancellation.cancelled_from),
            subscription: license.subscription,
        })
    }

    /// Whether the license is still its device's current one. False once the device has redeemed another code.
    pub(crate) fn is_on_its_device(&self, at: u32) -> bool {
        self.attached_handle(at).is_some()
    }

    pub(crate) fn edit<'a>(&self, at: u32, by: &'a str, reason: &'a str) -> Option<LicenseEdit<'a>> {
        let (id, license) = (self.id_of_license(at)?, *self.licenses.get(at)?);
        let before = if legacy::keeps_no_former_terms(self) { None } else { self.terms(at) };
        Some(LicenseEdit { at, id, license, by, reason, before, undoes: None, entered_at: None })
    }

    pub(crate) fn edit_by_timer<'a>(&self, at: u32, reason: &'a str) -> Option<LicenseEdit<'a>> {
        Some(LicenseEdit { before: None, ..self.edit(at, TIMER, reason)? })
    }
}

impl Step<'_> {
    /// Runs an operation of API version 1 that changes neither paid time nor holds.
    pub(crate) fn edit_license(
        &mut self,
        request: (&LicenseId, &str, &str),
        operation: impl FnOnce(&mut Self, &LicenseEdit<'_>) -> Result<(), Outcome>,
    ) -> Outcome {
        self.edit_v1_license(request, |step, edit| {
            if legacy::has_single_end_date(step.state) {
                return legacy::with_ledger_entries(step, edit, |step| operation(step, edit));
            }
            operation(step, edit)
        })
    }

    /// Runs any operation of API version 1.
    pub(crate) fn edit_v1_license(
        &mut self,
        request: (&LicenseId, &str, &str),
        operation: impl FnOnce(&mut Self, &LicenseEdit<'_>) -> Result<(), Outcome>,
    ) -> Outcome {
        self.edit_any_license(request, |step, edit| match edit.license.slot {
            NO_DEVICE if legacy::requires_device(step.state) => {
                Err(Outcome::Declined(Decline::UnknownLicense))
            }
            _ => operation(step, edit),
        })
    }

    /// Runs an operation, which returns an error if it changed nothing.
    pub(crate) fn edit_any_license(
        &mut self,
        (license, by, reason): (&LicenseId, &str, &str),
        operation: impl FnOnce(&mut Self, &LicenseEdit<'_>) -> Result<(), Outcome>,
    ) -> Outcome {
        match self.state.license_by_id(license).and_then(|at| self.state.edit(at, by, reason)) {
            Some(edit) => operation(self, &edit).err().unwrap_or(Outcome::Accepted),
            None => Outcome::Declined(Decline::UnknownLicense),
        }
    }

    /// Returns the index of the change.
    pub(crate) fn record_move(
        &mut self,
        edit: &LicenseEdit<'_>,
        what: LicenseMove,
        cancelled_from: Option<Timestamp>,
        detail: ChangeDetail,
    ) -> u32 {
        let change = self.report_move(edit, what, cancelled_from, detail);
        let at = self.state.moves.push(change.clone());
        self.state.index.add_move(at, &change);
        at
    }

    /// Tells watchers of a change without storing it. They learn nothing of a license that has no device.
    pub(crate) fn report_move(
        &mut self,
        edit: &LicenseEdit<'_>,
        what: LicenseMove,
        cancelled_from: Option<Timestamp>,
        detail: ChangeDetail,
    ) -> LicenseChange {
        let LicenseEdit { id: license, before, undoes, .. } = *edit;
        let (index, stamp, by, reason) = (self.index, self.now, clip(edit.by), clip(edit.reason));
        let change =
            LicenseChange { index, stamp, license, what, by, reason, cancelled_from, detail, before, undoes };
        self.signal_license_change(edit, &change);
        match self.state.licenses.get(edit.at).map(|license| license.slot) {
            Some(NO_DEVICE) => self.license_changed(edit.at),
            _ => self.changed(Change::LicenseMoved((&change).into())),
        }
        change
    }

    pub(crate) fn change_subscription(&mut self, at: u32, change: impl FnOnce(&mut Subscription)) {
        if let Some(license) = self.state.licenses.get_mut(at) {
            change(&mut license.subscription);
        }
    }

    /// The next verdict announces a new license token.
    pub(crate) fn refresh_token(&mut self, at: u32) {
        if let Some(handle) = self.state.handle_of_license_at(at) {
            self.state.renew_tokens_from(handle, Timestamp::ZERO);
        }
    }

    /// Timers belong to a device, so a transfer needs new ones too.
    pub(crate) fn set_license_timers(&mut self, at: u32) {
        let Some(&License { slot, expires, subscription, .. }) = self.state.licenses.existing(at) else {
            return;
        };
        let plan_starts = self.state.plan_in(subscription.next_plan).map(|(_, starts)| starts);
        if slot == NO_DEVICE {
            return self.state.timers.set_for_ledger(plan_starts.unwrap_or_default(), at);
        }
        self.state.timers.set(expires, Timer::LicenseExpires, slot);
        for when in [subscription.paused_until, plan_starts.unwrap_or_default()] {
            self.state.timers.set(when, Timer::SubscriptionChanges, slot);
        }
    }
}

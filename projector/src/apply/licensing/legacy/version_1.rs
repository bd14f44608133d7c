//! Transfers and plan changes of API version 1, which only logs from before feature level 16 have.

use crate::apply::clones::holder::Terminal;
use crate::apply::licensing::catalog::fitting;
use crate::apply::licensing::codes::is_valid_plan;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{Signal, SignalKind};
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::license::{NO_DEVICE, UNASSIGNED};
use crate::vocabulary::{LicenseMove, LicenseState};
use events::vocabulary::license::Plan;
use events::vocabulary::{LicenseTransferred, PlanChanged};

impl Step<'_> {
    /// The former device keeps its identity and history, but has no license any more.
    pub(crate) fn license_transferred(&mut self, event: &LicenseTransferred) -> Outcome {
        self.edit_license((&event.license, &event.by, &event.reason), |step, edit| {
            if (edit.license.slot == NO_DEVICE || event.from == UNASSIGNED)
                && !super::requires_device(step.state)
            {
                return step.transfer_unassigned(edit, event);
            }
            step.transfer(edit, event)?;
            step.record_plain(edit, LicenseMove::Transferred { from: event.from, to: event.to })
        })
    }

    fn transfer(
        &mut self,
        &LicenseEdit { at, license, .. }: &LicenseEdit<'_>,
        event: &LicenseTransferred,
    ) -> Result<(), Outcome> {
        let from = self.handle_of_device(&event.from)?;
        let to = self.handle_of_device(&event.to)?;
        if license.slot == to.slot() && self.state.index.owned_before(&event.license, &event.from) {
            return Err(Outcome::Duplicate);
        }
        if license.slot != from.slot() || from == to {
            return Err(Outcome::Declined(Decline::LicenseElsewhere));
        }
        if license.has_ended() {
            return Err(Outcome::Declined(Decline::LicenseEnded));
        }
        self.state.may_take(to)?;
        self.withdraw_recall(to);
        self.release_ended_license(to);
        if self.let_license_go(from) {
            // Automation suspended the license because of the former device, so lift that suspension.
            self.set_license_state(at, LicenseState::Active);
        }
        self.take_license(from, HistoryEvent::LicenseGone { license: event.license, to: event.to });
        self.skip_leases_of(to, at);
        self.give_license(
            Terminal::primary(to),
            at,
            HistoryEvent::LicenseCame { license: event.license, from: event.from },
        );
        self.set_license_timers(at);
        self.signal(self.attributed(Signal::of_device(SignalKind::LicenseMoved, event.to)));
        Ok(())
    }

    /// The caller may name the device from which the license was detached.
    fn transfer_unassigned(
        &mut self,
        edit: &LicenseEdit<'_>,
        event: &LicenseTransferred,
    ) -> Result<(), Outcome> {
        let to = self.handle_of_device(&event.to)?;
        if edit.license.slot == to.slot() {
            return Err(Outcome::Duplicate);
        }
        let is_last_device = self.state.devices_of_license(edit.at).last() == Some(event.from);
        if edit.license.slot != NO_DEVICE || event.from != UNASSIGNED && !is_last_device {
            return Err(Outcome::Declined(Decline::LicenseElsewhere));
        }
        if edit.license.has_ended() {
            return Err(Outcome::Declined(Decline::LicenseEnded));
        }
        self.state.may_attach(to)?;
        self.attach_first(edit.at, Terminal::primary(to));
        Ok(())
    }

    fn handle_of_device(&self, device: &events::ids::DeviceId) -> Result<DeviceHandle, Outcome> {
        let handle = self.state.handle_of(device);
        handle.ok_or(Outcome::Declined(Decline::UnknownDevice))
    }

    pub(crate) fn plan_changed(&mut self, event: PlanChanged) -> Outcome {
        let PlanChanged { license, name, entitlements, starts, by, reason } = event;
        self.edit_license((&license, &by, &reason), |step, edit| {
            let current = step.state.plan_of(&edit.license).ok_or(Outcome::Declined(Decline::UnknownCode))?;
            let named = Plan { name, entitlements, ..*current };
            if !is_valid_plan(&named) {
                return Err(Outcome::Declined(Decline::Malformed));
            }
            let entitlements = step.state.changed_entitlements(&edit.license, &named.entitlements);
            let plan = if entitlements == named.entitlements {
                named
            } else {
                fitting(Plan { entitlements, ..named })?
            };
            if edit.license.has_ended() {
                return Err(Outcome::Declined(Decline::LicenseEnded));
            }
            let is_repeated = match step.state.plan_in(edit.license.subscription.next_plan) {
                Some(scheduled) => scheduled == (&plan, starts),
                None => plan == *current,
            };
            if is_repeated {
                return Err(Outcome::Duplicate);
            }
            // Changing to the present plan only drops the scheduled change.
            let starts = if plan == *current { step.now } else { starts.max(step.now) };
            let mut add_ons = step.state.add_ons_of(&edit.license);
            add_ons.retain(|add_on| plan.entitlements.contains(add_on));
            step.set_plan(edit, plan, &add_ons, starts);
            step.recalculate(edit.at);
            Ok(())
        })
    }
}

//! The requests of API version 1, which only logs from before feature level 16 have. Their results must never change.

use super::has_single_end_date;
use super::translation::with_ledger_entries;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::licensing::prepaid::adapter::legacy::ledger_after_retired;
use crate::apply::licensing::prepaid::report::ReportedEnd;
use crate::apply::licensing::prepaid::request::Request;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::license::License;
use crate::state::subscription::{ChangeDetail, ends_before};
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::{
    LicenseCancelled, LicenseChangeUndone, LicensePaused, LicenseRenewed, LicenseResumed, LicenseSuspended,
    LicenseToppedUp,
};

#[derive(Clone, Copy)]
pub(crate) enum Retired {
    /// Zero means no end.
    Renew(Timestamp),
    Cancel(Timestamp),
    Pause(Timestamp),
    Suspend,
    Resume,
}

impl WorkingState {
    fn check_retired(&self, at: u32, license: &License, request: Retired) -> Result<(), Outcome> {
        let declined = |decline| Err(Outcome::Declined(decline));
        let has_ended = license.has_ended();
        let is_cancelled = self.cancellation(at).is_some();
        match request {
            Retired::Renew(end) if end == license.expires && !has_ended && !is_cancelled => {
                Err(Outcome::Duplicate)
            }
            Retired::Renew(end) if end != Timestamp::ZERO && end <= self.stamp => {
                declined(Decline::Malformed)
            }
            Retired::Renew(end) if ends_before(end, license.expires) => declined(Decline::EndsLater),
            Retired::Renew(_) => self.may_return(at, license),
            Retired::Cancel(end) if has_ended && self.starts_again(at) => {
                match self.ledger(at).cancelled_at() {
                    Some(known) if known == end => Err(Outcome::Duplicate),
                    Some(known) if known < end => declined(Decline::EndsEarlier),
                    _ => Ok(()),
                }
            }
            Retired::Cancel(end) if has_ended || is_cancelled && license.service_ends() == end => {
                Err(Outcome::Duplicate)
            }
            Retired::Cancel(end) if ends_before(license.service_ends(), end) => {
                declined(Decline::EndsEarlier)
            }
            Retired::Pause(until) if until <= self.stamp => declined(Decline::Malformed),
            Retired::Pause(until) if until == license.subscription.paused_until => Err(Outcome::Duplicate),
            Retired::Pause(_) | Retired::Suspend | Retired::Resume if has_ended => {
                declined(Decline::LicenseEnded)
            }
            // A pause would end a suspension, and would move the date of a cancellation.
            Retired::Pause(_) if license.is_withheld() => declined(Decline::LicenseSuspended),
            Retired::Pause(_) if is_cancelled => declined(Decline::LicenseCancelled),
            // An operator can take over a temporary suspension by automation, so that it stays in force.
            Retired::Suspend if license.is_withheld() && !self.is_suspended_by_policy(at) => {
                Err(Outcome::Duplicate)
            }
            Retired::Resume if license.v1_state() == LicenseState::Active => Err(Outcome::Duplicate),
            _ => Ok(()),
        }
    }
}

impl Step<'_> {
    pub(crate) fn license_renewed(&mut self, event: &LicenseRenewed) -> Outcome {
        self.retired_request((&event.license, &event.by, &event.reason), Retired::Renew(event.expires))
    }

    /// A paused license stays suspended, but its paid time starts running again.
    pub(crate) fn license_suspended(&mut self, event: &LicenseSuspended) -> Outcome {
        self.retired_request((&event.license, &event.by, &event.reason), Retired::Suspend)
    }

    pub(crate) fn license_resumed(&mut self, event: &LicenseResumed) -> Outcome {
        self.retired_request((&event.license, &event.by, &event.reason), Retired::Resume)
    }

    pub(crate) fn license_paused(&mut self, event: &LicensePaused) -> Outcome {
        self.retired_request((&event.license, &event.by, &event.reason), Retired::Pause(event.until))
    }

    pub(crate) fn license_cancelled(&mut self, event: &LicenseCancelled) -> Outcome {
        self.retired_request(
            (&event.license, &event.by, &event.reason),
            Retired::Cancel(event.ends.max(self.now)),
        )
    }

    pub(crate) fn license_topped_up(&mut self, event: &LicenseToppedUp) -> Outcome {
        self.edit_v1_license((&event.license, &event.by, &event.reason), |step, edit| {
            step.run_request(edit, Request::TopUp(event.code))
        })
    }

    pub(crate) fn license_change_undone(&mut self, event: &LicenseChangeUndone) -> Outcome {
        self.edit_v1_license((&event.license, &event.by, &event.reason), |step, edit| {
            step.undo_v1_change(edit, event.change)
        })
    }

    fn retired_request(&mut self, target: (&LicenseId, &str, &str), request: Retired) -> Outcome {
        self.edit_v1_license(target, |step, edit| step.run_retired(edit, request))
    }

    pub(super) fn run_retired(&mut self, edit: &LicenseEdit<'_>, request: Retired) -> Result<(), Outcome> {
        self.state.check_retired(edit.at, &edit.license, request)?;
        if has_single_end_date(self.state) {
            with_ledger_entries(self, edit, |step| step.run_retired_on_end_date(edit, request));
            return Ok(());
        }
        let ledger = ledger_after_retired(self.state, edit.at, &edit.license, request);
        if matches!(request, Retired::Suspend | Retired::Resume) {
            self.let_go_of(&edit.license);
        }
        self.store_and_report(edit, ledger, |step, end| step.report_retired(edit, request, end));
        Ok(())
    }

    fn report_retired(&mut self, edit: &LicenseEdit<'_>, request: Retired, end: ReportedEnd) {
        let license = edit.license;
        match request {
            Retired::Renew(_) | Retired::Cancel(_) => self.report_end(edit, end, ChangeDetail::None),
            Retired::Pause(until) => {
                self.report_suspension(edit, until);
                self.report_pause_shift(edit, end);
            }
            Retired::Suspend => {
                if license.is_paused() {
                    self.report_pause_shift(edit, end);
                }
                self.signal_suspension(&edit.id);
                self.record_move(edit, LicenseMove::Suspended, None, ChangeDetail::None);
            }
            // The end of a pause says nothing about the device, so automation gets no cool-down.
            Retired::Resume if license.is_paused() => {
                self.record_move(edit, LicenseMove::Resumed, None, ChangeDetail::PauseEnd);
                self.report_pause_shift(edit, end);
            }
            Retired::Resume => {
                self.leave_owner_alone(&edit.id);
                self.record_move(edit, LicenseMove::Resumed, None, ChangeDetail::None);
            }
        }
    }

    /// A cancellation keeps its author.
    fn report_pause_shift(&mut self, edit: &LicenseEdit<'_>, end: ReportedEnd) {
        if end.cancelled_from.unwrap_or(end.expires) != Timestamp::ZERO {
            let cancellation = self.state.cancellation(edit.at).cloned();
            let edit = cancellation.as_ref().map_or(*edit, |it| LicenseEdit {
                by: &it.by,
                reason: &it.reason,
                ..*edit
            });
            self.report_end(&edit, end, ChangeDetail::PauseShift);
        }
    }
}

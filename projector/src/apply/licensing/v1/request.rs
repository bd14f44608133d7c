//! Checks a request of API version 1, and runs it.

use super::legacy;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::license::License;
use crate::state::subscription::ends_before;
use crate::vocabulary::LicenseState;
use events::ids::{CodeDigest, LicenseId};
use events::time::Timestamp;

/// A request that changes a license's paid time or its holds.
#[derive(Clone, Copy)]
pub(crate) enum Request {
    /// Zero means no end.
    Renew(Timestamp),
    Cancel(Timestamp),
    Pause(Timestamp),
    Suspend,
    Resume,
    TopUp(CodeDigest),
    RefundTopUp(CodeDigest),
    /// Ends the license, and gives up its paid time: for a refund, or for this new code.
    Repay(Option<CodeDigest>),
}

impl WorkingState {
    /// Whether the license is paid for a later period.
    pub(crate) fn starts_again(&self, at: u32) -> bool {
        !legacy::ignores_later_periods(self)
            && self.stored_ledger(at).is_some_and(|it| it.status(self.stamp).paid_again_at.is_some())
    }

    fn has_time_to_repay(&self, at: u32, license: &License) -> bool {
        license.grace_until > self.stamp
            || ends_before(self.stamp, self.paid_until(at))
            || !legacy::ignores_later_periods(self)
                && self.stored_ledger(at).is_some_and(|it| it.could_play(self.stamp))
    }

    pub(crate) fn check_request(&self, at: u32, license: &License, request: Request) -> Result<(), Outcome> {
        let declined = |decline| Err(Outcome::Declined(decline));
        let has_ended = license.has_ended();
        let is_cancelled = self.cancellation(at).is_some();
        // A license returns to its former device, unless that has another one by now.
        let may_return = || match self.handle_of_license(license) {
            Some(former) if !self.is_on_its_device(at) => self.may_take(former),
            Some(_) | None => Ok(()),
        };
        match request {
            Request::Renew(end) if end == license.expires && !has_ended && !is_cancelled => {
                Err(Outcome::Duplicate)
            }
            Request::Renew(end) if end != Timestamp::ZERO && end <= self.stamp => {
                declined(Decline::Malformed)
            }
            Request::Renew(end) if ends_before(end, license.expires) => declined(Decline::EndsLater),
            Request::Renew(_) => may_return(),
            Request::TopUp(code) => self.top_up_code(at, &code).and_then(|_| may_return()),
            Request::Cancel(end) if has_ended && self.starts_again(at) => {
                match self.ledger(at).cancelled_at() {
                    Some(known) if known == end => Err(Outcome::Duplicate),
                    Some(known) if known < end => declined(Decline::EndsEarlier),
                    _ => Ok(()),
                }
            }
            Request::Cancel(end) if has_ended || is_cancelled && license.service_ends() == end => {
                Err(Outcome::Duplicate)
            }
            Request::Cancel(end) if ends_before(license.service_ends(), end) => {
                declined(Decline::EndsEarlier)
            }
            Request::Pause(until) if until <= self.stamp => declined(Decline::Malformed),
            Request::Pause(until) if until == license.subscription.paused_until => Err(Outcome::Duplicate),
            Request::Pause(_) | Request::Suspend | Request::Resume if has_ended => {
                declined(Decline::LicenseEnded)
            }
            // A pause would end a suspension, and would move the date of a cancellation.
            Request::Pause(_) if license.is_withheld() => declined(Decline::LicenseSuspended),
            Request::Pause(_) if is_cancelled => declined(Decline::LicenseCancelled),
            // An operator can take over a temporary suspension by automation, so that it stays in force.
            Request::Suspend if license.is_withheld() && !self.is_suspended_by_policy(at) => {
                Err(Outcome::Duplicate)
            }
            Request::Resume if license.v1_state() == LicenseState::Active => Err(Outcome::Duplicate),
            Request::Repay(None) if !self.has_time_to_repay(at, license) => Err(Outcome::Duplicate),
            _ => Ok(()),
        }
    }
}

impl Step<'_> {
    pub(crate) fn request(&mut self, target: (&LicenseId, &str, &str), request: Request) -> Outcome {
        self.edit_v1_license(target, |step, edit| step.run_request(edit, request))
    }

    pub(super) fn run_request(&mut self, edit: &LicenseEdit<'_>, request: Request) -> Result<(), Outcome> {
        self.state.check_request(edit.at, &edit.license, request)?;
        if legacy::has_single_end_date(self.state) {
            legacy::run_request(self, edit, request);
            return Ok(());
        }
        self.store_request(edit, request);
        Ok(())
    }
}

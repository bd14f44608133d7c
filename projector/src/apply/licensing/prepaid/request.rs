//! Checks a request, and runs it.

use super::legacy;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::license::License;
use crate::state::subscription::ends_before;
use events::ids::CodeDigest;

/// A request that changes a license's paid time together with a code.
#[derive(Clone, Copy)]
pub(crate) enum Request {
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

    /// A license returns to its former device, unless that has another one by now.
    pub(super) fn may_return(&self, at: u32, license: &License) -> Result<(), Outcome> {
        match self.handle_of_license(license) {
            Some(former) if !self.is_on_its_device(at) => self.may_take(former),
            Some(_) | None => Ok(()),
        }
    }

    fn check_request(&self, at: u32, license: &License, request: Request) -> Result<(), Outcome> {
        match request {
            Request::TopUp(code) => self.top_up_code(at, &code).and_then(|_| self.may_return(at, license)),
            Request::Repay(None) if !self.has_time_to_repay(at, license) => Err(Outcome::Duplicate),
            Request::Repay(_) | Request::RefundTopUp(_) => Ok(()),
        }
    }
}

impl Step<'_> {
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

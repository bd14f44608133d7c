//! Infers ledger entries from what `end_date` did, as feature level 13 requires.

use super::keeps_no_ledgers;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::licensing::prepaid::pause::shifted;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::ledger::{Fact, HoldId, Ledger, RENEWAL_PREFIX};
use crate::state::license::{License, LicenseChange, license_id};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::vocabulary::billing::{End, HoldName};

impl WorkingState {
    fn translate_change(&self, ledger: &mut Ledger, change: &LicenseChange) {
        if let Some(undone) = change.undoes {
            // Time that was spent in a pause stays compensated.
            let is_pause = |fact: &Fact| matches!(fact, Fact::Hold { id, .. } if id.name == HoldName::Pause);
            return ledger.entries.retain(|entry| entry.index != undone || is_pause(&entry.fact));
        }
        let fact = match (change.what, &change.detail) {
            (_, ChangeDetail::TopUp(code)) => self.code_at(code).and_then(|code| self.code_payment(code)),
            (_, ChangeDetail::TopUpRefund(code)) => {
                Some(Fact::Refund { reference: license_id(code).to_string() })
            }
            (LicenseMove::Renewed { expires }, ChangeDetail::Refund | ChangeDetail::ConvertedTo(_)) => {
                Some(Fact::EndSet { until: End::At(expires) })
            }
            (LicenseMove::Renewed { expires }, _) if change.is_renewal() => {
                let reference = format!("{RENEWAL_PREFIX}{}", change.index);
                Some(Fact::period(reference, self.stamp, End::from_expiry(expires)))
            }
            (LicenseMove::Resumed, _) => {
                return self.lift_where(ledger, |hold| hold.name == HoldName::Suspension);
            }
            _ => None,
        };
        fact.into_iter().for_each(|fact| self.derive(ledger, fact));
    }

    fn translate_holds(&self, ledger: &mut Ledger, at: u32, license: &License) {
        let pause = HoldId::without_owner(HoldName::Pause);
        let until = End::At(license.subscription.paused_until);
        if !license.is_paused() {
            self.lift_where(ledger, |hold| *hold == pause);
        } else if !ledger.open_holds(self.stamp).any(|hold| hold.id == pause && hold.until == until) {
            self.derive(ledger, Fact::Hold { id: pause, starts: self.stamp, until });
        }
        let suspension = HoldId::without_owner(HoldName::Suspension);
        if license.is_withheld() && !self.is_suspended_by_policy(at) {
            if !ledger.open_holds(self.stamp).any(|hold| hold.id.name == HoldName::Suspension) {
                self.derive(ledger, Fact::Hold { id: suspension, starts: self.stamp, until: End::Never });
            }
        } else if !license.has_ended() {
            self.lift_where(ledger, |hold| *hold == suspension);
        }
    }

    /// Overrides the payments with the calculated end date. Unless a renewal has named that date, it still depends on
    /// the rest of a pause.
    fn translate_end(&self, ledger: &mut Ledger, at: u32, license: &License, is_renewal: bool) {
        let paid = self.paid_until(at);
        let until = End::from_expiry(paid);
        if ledger.status(self.stamp).paid_until.unwrap_or(End::At(license.created_at)) == until {
            return;
        }
        let resumes = license.subscription.paused_until;
        if is_renewal || !license.is_paused() || paid <= resumes {
            return self.derive(ledger, Fact::EndSet { until });
        }
        self.derive(ledger, Fact::EndSet { until: End::At(shifted(paid, resumes, self.stamp)) });
        let id = HoldId::without_owner(HoldName::Pause);
        self.derive(ledger, Fact::Hold { id, starts: self.stamp, until: End::At(resumes) });
    }

    fn translate_cancellation(&self, ledger: &mut Ledger, at: u32, license: &License) {
        let paid = End::from_expiry(self.paid_until(at));
        let ends = self.cancellation(at).map(|_| license.expires);
        // A stated cancellation may lie after the paid time.
        let capped = |cap| if ledger.last_stated().is_some() { paid.min(End::At(cap)) } else { End::At(cap) };
        if ledger.cancelled_at().map(capped) != ends.map(End::At) {
            self.derive(ledger, Fact::Cancellation { ends });
        }
    }
}

/// Runs an operation of API version 1, and records what it did.
pub(crate) fn with_ledger_entries<'a, T>(
    step: &mut Step<'a>,
    edit: &LicenseEdit<'_>,
    operation: impl FnOnce(&mut Step<'a>) -> T,
) -> T {
    if keeps_no_ledgers(step.state) {
        return operation(step);
    }
    let mut ledger = step.state.ledger(edit.at);
    let first = step.state.moves.next_number();
    let result = operation(step);
    let state = &*step.state;
    let changes: Vec<_> = (first..).map_while(|at| state.moves.get(at)).collect();
    let Some(license) = state.licenses.get(edit.at).filter(|_| !changes.is_empty()) else {
        return result;
    };
    changes.iter().for_each(|change| state.translate_change(&mut ledger, change));
    state.translate_holds(&mut ledger, edit.at, license);
    // Once a license has stated payments or holds, only an operation that names an end date overrides them.
    let names_end = |change: &&LicenseChange| {
        change.is_renewal() || change.undoes.is_some() && change.new_end().is_some()
    };
    if ledger.last_stated().is_none() || changes.iter().any(names_end) {
        let is_renewal = changes.iter().any(|change| change.is_renewal() && change.undoes.is_none());
        state.translate_end(&mut ledger, edit.at, license, is_renewal);
    }
    state.translate_cancellation(&mut ledger, edit.at, license);
    step.store_ledger(edit, ledger, None);
    result
}

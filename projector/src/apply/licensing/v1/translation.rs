//! Infers ledger entries from what `legacy` did, as feature level 13 requires. Also records operators' commands.

use super::pause::shifted;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::ledger::{Fact, HoldId, Ledger, Origin, RENEWAL_PREFIX};
use crate::state::license::{License, LicenseChange, license_id};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::ids::Slot;
use events::vocabulary::billing::{End, HoldName};

impl WorkingState {
    /// Back-tests invent licenses and set their states directly.
    fn keeps_ledgers(&self) -> bool {
        self.has_level(features::BILLING) && self.trial.is_none()
    }

    fn derive(&self, ledger: &mut Ledger, fact: Fact) {
        self.add_entry(ledger, Origin::Derived, fact);
    }

    fn lift_where(&self, ledger: &mut Ledger, is_meant: impl Fn(&HoldId) -> bool) {
        for hold in ledger.open_holds(self.stamp).filter(|hold| is_meant(&hold.id)) {
            self.derive(ledger, Fact::Lift { id: hold.id });
        }
    }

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

impl Step<'_> {
    /// Runs an operation of API version 1, and records what it did.
    pub(crate) fn translated<T>(
        &mut self,
        edit: &LicenseEdit<'_>,
        operation: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if !self.state.keeps_ledgers() {
            return operation(self);
        }
        let mut ledger = self.state.ledger(edit.at);
        let first = self.state.moves.next_number();
        let result = operation(self);
        let state = &*self.state;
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
        self.store_ledger(edit, ledger, None);
        result
    }

    /// Records an operator's `suspend-license` command.
    pub(crate) fn place_suspension(&mut self, slot: Slot, operator: &str) {
        let Some(at) = self.state.records.get(slot).and_then(|record| record.license) else { return };
        let id = HoldId { name: HoldName::Suspension, owner: Some(operator.to_owned()), reference: None };
        self.amend_ledger(at, |state, ledger| {
            if !ledger.open_holds(state.stamp).any(|hold| hold.id == id) {
                state.derive(ledger, Fact::Hold { id, starts: state.stamp, until: End::Never });
            }
        });
    }

    /// Records an operator's `reinstate` command.
    pub(crate) fn lift_suspensions(&mut self, at: u32) {
        self.amend_ledger(at, |state, ledger| {
            state.lift_where(ledger, |hold| hold.name == HoldName::Suspension)
        });
    }

    /// Stores the ledger of a suspended license that is about to expire, which would erase its suspension.
    pub(crate) fn preserve_suspension(&mut self, at: u32) {
        if self.state.licenses.get(at).is_some_and(License::is_withheld) {
            self.amend_ledger(at, |_, _| {});
        }
    }

    /// The caller changes the license's state to match.
    fn amend_ledger(&mut self, at: u32, amend: impl FnOnce(&WorkingState, &mut Ledger)) {
        if self.state.keeps_ledgers() {
            let mut ledger = self.state.ledger(at);
            amend(self.state, &mut ledger);
            self.state.change_account(at, |account| account.ledger = ledger.pack());
            self.license_changed(at);
        }
    }
}

//! Records in the ledger the suspensions that operators' commands impose and lift.

use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::ledger::{Fact, HoldId, Ledger, Origin};
use crate::state::license::License;
use events::vocabulary::billing::{End, HoldName};

impl WorkingState {
    pub(super) fn derive(&self, ledger: &mut Ledger, fact: Fact) {
        self.add_entry(ledger, Origin::Derived, fact);
    }

    pub(super) fn lift_where(&self, ledger: &mut Ledger, is_meant: impl Fn(&HoldId) -> bool) {
        for hold in ledger.open_holds(self.stamp).filter(|hold| is_meant(&hold.id)) {
            self.derive(ledger, Fact::Lift { id: hold.id });
        }
    }
}

impl Step<'_> {
    /// Records an operator's `suspend-license` command.
    pub(crate) fn place_suspension(&mut self, handle: DeviceHandle, operator: &str) {
        let Some(at) = self.state.record(handle).license else { return };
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
        if legacy::keeps_no_ledgers(self.state) {
            return;
        }
        let mut ledger = self.state.ledger(at);
        amend(self.state, &mut ledger);
        self.state.change_account(at, |account| account.ledger = ledger.pack());
        self.license_changed(at);
    }
}

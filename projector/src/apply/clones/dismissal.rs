//! Ends a clone case whose state no longer applies: after a restore, once a hardware key identifies the owner, or long
//! after the last sign of a copy.

use super::code_entry::RESERVED_MILLIS;
use super::ownership::Ownership;
use crate::apply::step::Step;
use crate::state::handle::DeviceHandle;
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy, OperationKind};

impl Step<'_> {
    /// Closes the clone flag without a loser, and ends the steps that automation took against all terminals.
    pub(crate) fn dismiss_dispute(&mut self, handle: DeviceHandle, why: &str) {
        let clone = self
            .state
            .open_clone(handle)
            .and_then(|at| self.state.flags.get(at))
            .map(|flag| Cause::Flag(flag.id));
        let order = self.state.record(handle).incidents.bound_by.and_then(|at| self.state.operations.get(at));
        let is_restricted_as_clone = self.state.legitimacy_at(handle) == Legitimacy::Restricted
            && order.is_some_and(|order| Some(&order.cause) == clone.as_ref());
        self.end_challenge(handle, Settlement::Expired);
        self.forgive_others(handle);
        self.close_clone(handle, why);
        self.forget_forks(handle);
        // A copy may have made the last re-key, and the owner may need the next one.
        let record = self.state.record_mut(handle);
        (record.incidents.rekeyed_at, record.incidents.suspect_until) = (Timestamp::ZERO, Timestamp::ZERO);
        if is_restricted_as_clone {
            self.withdraw(handle, |kind| kind == OperationKind::Restrict);
            self.unbind(handle);
        } else if self.state.legitimacy_at(handle) == Legitimacy::Suspect {
            self.set_legitimacy(handle, self.normal_legitimacy(handle));
        }
    }

    /// A challenge waits for terminals that are off, and starts over after an outage. Its prompt for the code must not
    /// outlast the copy for longer than a decision would. Returns whether the dispute has ended.
    pub(super) fn dismiss_lapsed_dispute(&mut self, handle: DeviceHandle) -> bool {
        let state = &*self.state;
        let is_old = |sign: Timestamp| self.now.millis_since(sign) >= RESERVED_MILLIS;
        if !is_old(state.course(handle).began) || !matches!(state.ownership(handle), Ownership::Disputed(_)) {
            return false;
        }
        let terminals = state.claimants(handle);
        let has_lapsed = terminals.iter().filter(|it| !is_old(it.row.last_heard)).count() < 2
            && terminals.iter().any(|it| state.with_code(handle, it.proof).missing().has(Factor::Code));
        if has_lapsed {
            self.dismiss_dispute(handle, "no second terminal was in use for 30 days");
        }
        has_lapsed
    }

    /// An owner may have entered the code in the period that a restore has lost. Copies that are still in use raise a
    /// new flag, which gives the owner the whole time for the code again.
    pub(crate) fn dismiss_ties(&mut self) {
        let clones = self.state.index.open_flags.keys().filter(|(class, _)| class.kind == FlagKind::Clone);
        for handle in Vec::from_iter(clones.filter_map(|(_, subject)| self.state.handle_of_subject(subject)))
        {
            let was_tied = self.state.challenge_at(handle).is_some_and(|asked| asked.code_deadline.is_some());
            if was_tied && !self.state.ownership(handle).is_decided() {
                self.dismiss_dispute(handle, "a restore may have lost the owner's answer");
            }
        }
    }
}

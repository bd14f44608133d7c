//! What it proves when the license's own code is entered again. Installers, shops and former owners may know that code, so
//! it cannot outweigh a home.

use super::holder::HolderPosition;
use super::legacy;
use super::ownership::Ownership;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::holder::{Basis, Evidence};
use crate::vocabulary::LicenseMove;
use events::ids::Slot;
use events::time::DAY_MILLIS;

/// After a decision by the code, a new session needs the code until this long after the last sign of a copy.
pub(super) const RESERVED_MILLIS: u64 = 30 * DAY_MILLIS;

impl WorkingState {
    /// Whether the code decides alone if it is entered on this terminal.
    pub(super) fn code_decides(&self, slot: Slot, position: HolderPosition) -> bool {
        let terminal = self.claimants(slot).into_iter().find(|it| it.place == position);
        let is_at_home = terminal.is_some_and(|it| it.evidence.is_seen_at_home());
        !self.has_home(slot) || is_at_home || self.has_new_code(slot)
    }

    /// Whether the code was issued after the dispute began.
    fn has_new_code(&self, slot: Slot) -> bool {
        let license =
            self.records.get(slot).and_then(|record| record.license).filter(|_| self.is_contested(slot));
        let mut changes = license.into_iter().flat_map(|at| self.changes_of(at));
        changes
            .any(|it| matches!(it.what, LicenseMove::Reissued { .. }) && it.stamp >= self.course(slot).began)
    }
}

impl Step<'_> {
    /// Returns whether the code has decided. If not, it is evidence until the terminal is located.
    pub(crate) fn enter_code(&mut self, slot: Slot, position: HolderPosition, is_new_license: bool) -> bool {
        let (now, is_contested) = (self.now, self.state.is_contested(slot));
        if is_new_license || self.state.code_decides(slot, position) {
            if is_contested {
                self.settle_for_customer(slot, position, Basis::Code, |step| {
                    step.require_code_from_now(slot)
                });
            }
            return true;
        }
        // Only a terminal that plays can be located, so a final decision becomes provisional again.
        if is_contested && !self.state.follows_evidence(slot) {
            self.change_course(slot, |course| course.is_enforced_by_person = false);
            self.forget_confirmation(slot);
            self.state.set_code_branch(slot, None);
            if self.state.ownership(slot).is_decided() {
                self.decide(slot, Basis::CodeElsewhere);
            }
        }
        // Entries in one batch have the same time, but one of them must be the latest.
        let latest = self.state.claimants(slot).iter().map(|it| it.evidence.code_entered_at).max();
        let code_entered_at = now.max(latest.unwrap_or_default().plus_millis(1));
        if let Some(evidence) = self.state.evidence_mut(slot, position) {
            // It may have been taken home since it was located.
            *evidence =
                Evidence { code_entered_at, was_at_home: evidence.was_at_home, ..Evidence::since(now) };
        }
        false
    }

    /// The terminal on which the code was entered has turned out to be at a home.
    pub(super) fn accept_code_at_home(&mut self, slot: Slot, position: HolderPosition) {
        let Some(terminal) = self.state.claimants(slot).into_iter().find(|it| it.place == position) else {
            return;
        };
        let Some(grant) = terminal.own_grants().min_by_key(|link| link.lease) else { return };
        let (branch, lease) = (grant.branch, grant.lease);
        match self.state.ownership(slot) {
            Ownership::Sole | Ownership::Suspected => {
                self.change_floor(slot, |floor| {
                    (floor.to_open, floor.to_continue) =
                        (floor.to_open.max(lease), floor.to_continue.max(lease))
                });
            }
            _ => {
                self.settle_for_customer(slot, position, Basis::Code, |step| {
                    step.reserve_for_code(slot, Some(branch))
                });
            }
        }
    }

    pub(crate) fn reserve_for_code(&mut self, slot: Slot, branch: Option<u32>) {
        self.state.set_code_branch(slot, branch);
        self.renew_code_reservation(slot);
    }

    pub(super) fn renew_code_reservation(&mut self, slot: Slot) {
        if legacy::reserves_for_code_forever(self.state) {
            return;
        }
        self.state.reserve_code_branch_until(slot, self.now.plus_millis(RESERVED_MILLIS));
    }
}

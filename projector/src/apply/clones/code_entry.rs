//! What it proves when the license's own code is entered again. Installers, shops and former owners may know that code, so
//! it cannot outweigh a home.

use super::holder::HolderPosition;
use super::legacy;
use super::ownership::Ownership;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Basis, Evidence};
use crate::vocabulary::LicenseMove;
use events::ids::Epoch;
use events::time::DAY_MILLIS;

/// After a decision by the code, a new session needs the code until this long after the last sign of a copy.
pub(super) const RESERVED_MILLIS: u64 = 30 * DAY_MILLIS;

impl WorkingState {
    /// Whether the code decides alone if it is entered on this terminal.
    pub(super) fn code_decides(&self, handle: DeviceHandle, position: HolderPosition) -> bool {
        let terminal = self.claimants(handle).into_iter().find(|it| it.place == position);
        let is_at_home = terminal.is_some_and(|it| it.evidence.is_seen_at_home());
        !self.has_home(handle) || is_at_home || self.has_new_code(handle)
    }

    /// Whether the code was issued after the dispute began.
    fn has_new_code(&self, handle: DeviceHandle) -> bool {
        let license = self.record(handle).license.filter(|_| self.is_disputed(handle));
        let mut changes = license.into_iter().flat_map(|at| self.changes_of(at));
        changes.any(|it| {
            matches!(it.what, LicenseMove::Reissued { .. }) && it.stamp >= self.course(handle).began
        })
    }
}

impl Step<'_> {
    /// Returns whether the code has decided. If not, it is evidence until the terminal is located.
    pub(crate) fn enter_code(
        &mut self,
        handle: DeviceHandle,
        position: HolderPosition,
        is_new_license: bool,
    ) -> bool {
        let (now, is_disputed) = (self.now, self.state.is_disputed(handle));
        if is_new_license || self.state.code_decides(handle, position) {
            if is_disputed {
                self.settle_for_customer(handle, position, Basis::Code, |step| {
                    step.require_code_from_now(handle)
                });
            }
            return true;
        }
        // Only a terminal that plays can be located, so a final decision becomes provisional again.
        if is_disputed && !self.state.follows_evidence(handle) {
            self.change_course(handle, |course| course.is_enforced_by_person = false);
            self.forget_confirmation(handle);
            self.state.set_code_branch(handle, None);
            if self.state.ownership(handle).is_decided() {
                self.decide(handle, Basis::CodeElsewhere);
            }
        }
        // Entries in one batch have the same time, but one of them must be the latest.
        let latest = self.state.claimants(handle).iter().map(|it| it.evidence.code_entered_at).max();
        let code_entered_at = now.max(latest.unwrap_or_default().plus_millis(1));
        if let Some(evidence) = self.state.evidence_mut(handle, position) {
            // It may have been taken home since it was located.
            *evidence =
                Evidence { code_entered_at, was_at_home: evidence.was_at_home, ..Evidence::since(now) };
        }
        false
    }

    /// The terminal on which the code was entered has turned out to be at a home.
    pub(super) fn accept_code_at_home(&mut self, handle: DeviceHandle, position: HolderPosition) {
        let Some(terminal) = self.state.claimants(handle).into_iter().find(|it| it.place == position) else {
            return;
        };
        let Some(grant) = terminal.own_grants().min_by_key(|link| link.lease) else { return };
        let (branch, lease) = (grant.branch, grant.lease);
        match self.state.ownership(handle) {
            Ownership::Sole | Ownership::Suspected => {
                self.change_floor(handle, |floor| {
                    (floor.to_open, floor.to_continue) =
                        (floor.to_open.max(lease), floor.to_continue.max(lease))
                });
            }
            _ => {
                self.settle_for_customer(handle, position, Basis::Code, |step| {
                    step.reserve_for_code(handle, Some(branch))
                });
            }
        }
    }

    pub(crate) fn reserve_for_code(&mut self, handle: DeviceHandle, branch: Option<Epoch>) {
        self.state.set_code_branch(handle, branch);
        self.renew_code_reservation(handle);
    }

    pub(super) fn renew_code_reservation(&mut self, handle: DeviceHandle) {
        if legacy::reserves_for_code_forever(self.state) {
            return;
        }
        self.state.reserve_code_branch_until(handle, self.now.plus_millis(RESERVED_MILLIS));
    }
}

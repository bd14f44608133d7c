//! Supersedes license tokens. A copy of a terminal holds the same token as the original, so the only way to tell them
//! apart at an authorizer is to give the original a higher lease counter, and to refuse lower ones.

use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::clones::ownership::Ownership;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::Basis;
use crate::state::timers::Timer;
use crate::state::usage::LeaseFloor;
use events::time::Timestamp;

/// The most leases of one license that a restore is assumed to have lost. It bounds what a false report can skip.
const LOST_LEASES_MAX: u32 = 1_000;

impl WorkingState {
    /// Whether another terminal may have proved as much as the one in the device's row. Either could be the owner's, so
    /// neither loses its token.
    pub(crate) fn has_equal_rival(&self, handle: DeviceHandle) -> bool {
        !legacy::ignores_equal_rivals(self) && self.ownership(handle).is_in_doubt()
    }
}

impl Step<'_> {
    /// A restore sets lease counters back, so a copy may hold a higher one than the owner would get next.
    pub(crate) fn recover_lease_counter(&mut self, handle: DeviceHandle, in_use: u32) {
        let at = self.state.restored_at().and_then(|_| self.state.record(handle).license);
        if let Some(license) = at.and_then(|at| self.state.licenses.get_mut(at))
            && in_use.checked_sub(license.leases).is_some_and(|lost| lost <= LOST_LEASES_MAX)
        {
            license.leases = in_use;
        }
    }

    /// Earlier tokens open no session once the terminal in the device's row holds a new one. Its owner notices nothing.
    pub(crate) fn supersede_when_renewed(&mut self, handle: DeviceHandle) {
        if self.state.is_provisional(handle) {
            self.renew_playing_terminals(handle);
        } else if let Some(lease) = self.exclusive_lease(handle) {
            self.change_floor(handle, |floor| floor.awaited = lease);
        }
    }

    /// Earlier tokens, and the sessions that were opened with them, are refused from now on.
    pub(crate) fn supersede_now(&mut self, handle: DeviceHandle) {
        if let Some(lease) = self.exclusive_lease(handle) {
            self.change_floor(handle, |floor| {
                *floor = LeaseFloor { to_open: lease, to_continue: lease, awaited: 0 }
            });
        }
    }

    /// A new copy of the identified owner looks like its restart, until the owner's next heartbeat shows a fork.
    pub(crate) fn delay_floor_after_restart(&mut self, handle: DeviceHandle) {
        let is_decided = self.state.ownership(handle).is_decided() && !self.state.is_provisional(handle);
        if is_decided && !legacy::raises_floors_at_once(self.state) {
            let due = self.now.plus_millis(3 * u64::from(self.state.heartbeat_millis));
            self.change_course(handle, |course| course.floor_due = due);
            self.state.timers.set(due, Timer::DirectiveExpires, handle.slot());
        }
    }

    pub(crate) fn raise_delayed_floor(&mut self, handle: DeviceHandle) {
        let due = self.state.course(handle).floor_due;
        if due != Timestamp::ZERO && due <= self.now && !self.state.is_provisional(handle) {
            self.change_course(handle, |course| course.floor_due = Timestamp::ZERO);
            let held = self.state.record(handle).held.lease;
            self.lease_arrived(Terminal::primary(handle), held);
        }
    }

    /// The terminal used a session that was granted with this lease, so it holds the token.
    pub(crate) fn lease_arrived(&mut self, Terminal { handle, is_primary }: Terminal, lease: u32) {
        let awaited = self.state.license_at(handle).map_or(0, |license| license.floor.awaited);
        if awaited != 0
            && lease >= awaited
            && is_primary
            && !self.state.has_equal_rival(handle)
            && !self.state.is_provisional(handle)
            && self.state.course(handle).floor_due <= self.now
        {
            self.change_floor(handle, |floor| (floor.to_open, floor.awaited) = (lease, 0));
            let has_won_by_code = !legacy::lets_copies_continue_after_code(self.state)
                && self.state.ownership(handle) == Ownership::Decided(Basis::Code);
            let is_enforced = self.state.course(handle).is_enforced_by_person;
            if self.state.confirmed_owner(handle).is_some() || has_won_by_code || is_enforced {
                self.change_floor(handle, |floor| floor.to_continue = lease);
            }
        }
    }

    /// The lowest lease that only the terminal in the device's row gets: the one that this entry granted to it, or else
    /// the next one, which becomes due.
    fn exclusive_lease(&mut self, handle: DeviceHandle) -> Option<u32> {
        if legacy::lacks_lease_floors(self.state) {
            return None;
        }
        let leases = self.state.license_at(handle)?.leases;
        let index = self.index;
        let (row, record) = self.state.device_mut(handle);
        if record.session.pending.last().is_some_and(|link| link.granted == index && link.lease == leases) {
            return Some(leases);
        }
        row.lease_due = Timestamp::ZERO;
        Some(leases.saturating_add(1))
    }

    /// The next verdict announces a new token to the terminal in the device's row.
    pub(crate) fn make_lease_due(&mut self, handle: DeviceHandle) {
        self.state.row_mut(handle).lease_due = Timestamp::ZERO;
    }

    pub(crate) fn change_floor(&mut self, handle: DeviceHandle, change: impl FnOnce(&mut LeaseFloor)) {
        let at = self.state.record(handle).license;
        let Some(license) = at.and_then(|at| self.state.licenses.get_mut(at)) else { return };
        let accepted = |floor: &LeaseFloor| (floor.to_open, floor.to_continue);
        let before = accepted(&license.floor);
        change(&mut license.floor);
        if accepted(&license.floor) != before {
            self.device_changed(handle);
        }
    }
}

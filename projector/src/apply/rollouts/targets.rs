//! Which terminals a rollout is for.
//!
//! An image that was built before a station was registered lacks that station's certificate, and a terminal that takes its
//! lot file from such an image loses its identity. Those terminals are held back until an operator includes their lot.
//! So are those that keep their own file, until others have shown that the image's agent looks for it.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::factory::Station;
use crate::state::handle::DeviceHandle;
use crate::state::row::Row;
use crate::state::update::{ActiveRollout, Rollout};
use events::ids::{BootId, DeviceId, Epoch, LotId};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{LotFileSeen, LotsIncluded};

impl Rollout {
    pub(crate) fn predates(&self, station: &Station) -> bool {
        station.registered > *self.included.get(&station.lot).unwrap_or(&self.created)
    }
}

impl WorkingState {
    /// The active rollouts that target this lot.
    pub(crate) fn rollouts_of(&self, lot: LotId) -> impl Iterator<Item = (u32, &ActiveRollout)> {
        let sku = self.lots.get(&lot).map(|it| &it.sku);
        let active = self.index.active_rollouts.iter().map(|(at, active)| (*at, active));
        active.filter(move |(_, active)| sku.is_some_and(|sku| active.covers(&lot, sku)))
    }

    /// The active rollout with the highest version that a terminal of this lot can install next.
    pub(crate) fn active_rollout_of(&self, lot: LotId, firmware: u32) -> Option<u32> {
        let possible = self.rollouts_of(lot).filter(|(_, active)| active.requires <= firmware);
        possible.max_by_key(|(_, active)| active.requires).map(|(at, _)| at)
    }

    pub(crate) fn rollout_for(&self, handle: DeviceHandle) -> Option<u32> {
        self.active_rollout_of(self.record(handle).factory.lot, self.row(handle).firmware)
    }

    /// Whether an active rollout targets this device's lot.
    pub(crate) fn is_in_scope(&self, handle: DeviceHandle, at: u32) -> bool {
        self.rollouts_of(self.record(handle).factory.lot).any(|(other, _)| other == at)
    }

    /// Whether the rollout currently targets this device.
    pub(crate) fn is_due(&self, handle: DeviceHandle, at: u32) -> bool {
        self.is_in_phase(handle, at) && self.is_behind(handle, at) && self.can_install(handle, at)
    }

    pub(crate) fn is_in_phase(&self, handle: DeviceHandle, at: u32) -> bool {
        self.rollouts.get(at).is_some_and(|rollout| rollout.includes(self.device_at(handle).as_bytes()))
    }

    /// Whether this device needs the version of an active rollout.
    pub(crate) fn is_behind(&self, handle: DeviceHandle, at: u32) -> bool {
        let row = self.row(handle);
        self.index
            .active_rollouts
            .get(&at)
            .is_some_and(|active| !self.is_written_off(row) && row.firmware < active.offer.firmware)
    }

    pub(crate) fn can_install(&self, handle: DeviceHandle, at: u32) -> bool {
        self.rollouts.get(at).is_some_and(|rollout| {
            self.row(handle).firmware >= rollout.requires && !self.is_held_back(handle, rollout)
        })
    }

    pub(crate) fn is_held_back(&self, handle: DeviceHandle, rollout: &Rollout) -> bool {
        self.stations
            .get(&self.record(handle).factory.station)
            .is_some_and(|station| rollout.predates(station))
            && !(self.keeps_lot_file(handle) && 2 * rollout.keeping_lot_file > rollout.installed)
    }

    pub(crate) fn keeps_lot_file(&self, handle: DeviceHandle) -> bool {
        let link = self.record(handle).session.current.as_ref();
        link.is_some_and(|link| link.pins.keeps_lot_file)
    }

    pub(crate) fn has_later_station(&self, lot: LotId, rollout: &Rollout) -> bool {
        self.stations.values().any(|station| station.lot == lot && rollout.predates(station))
    }

    /// Whether rollouts leave this device out.
    fn is_written_off(&self, row: &Row) -> bool {
        row.legitimacy == Legitimacy::Retired
            || row.legitimacy == Legitimacy::Revoked && !legacy::includes_revoked_devices(self)
    }

    /// Whether a phase waits for this device to report. A device whose license was transferred may never connect again.
    pub(crate) fn is_expected(&self, handle: DeviceHandle) -> bool {
        let row = self.row(handle);
        let is_replaced = || {
            !legacy::waits_for_replaced_devices(self)
                && row.epoch != Epoch::NONE
                && self.record(handle).license.is_none()
        };
        !self.is_written_off(row) && !is_replaced()
    }

    /// Whether this device may get the offer at this time.
    pub(crate) fn is_open_to(&self, handle: DeviceHandle, at: u32) -> bool {
        let steering = self.rollouts.get(at).and_then(|rollout| rollout.steering.as_deref());
        let knows = self.row(handle).condition & condition::KNOWS_PLANS != 0;
        steering.is_none_or(|steering| steering.is_open(self.stamp, knows))
    }
}

impl Step<'_> {
    pub(crate) fn lots_included(&mut self, event: &LotsIncluded) -> Outcome {
        let Some(&at) = self.state.index.rollouts.get(&event.rollout) else {
            return Outcome::Declined(Decline::UnknownUpdate);
        };
        let Some(rollout) = self.state.rollouts.get(at).filter(|it| it.is_active()) else {
            return Outcome::Declined(Decline::UpdateEnded);
        };
        if event.lots.iter().any(|lot| !self.state.lots.contains_key(lot)) {
            return Outcome::Declined(Decline::UnknownLot);
        }
        if event.lots.iter().any(|lot| self.state.rollouts_of(*lot).all(|(other, _)| other != at)) {
            return Outcome::Declined(Decline::NotApplicable);
        }
        let later = event.lots.iter().filter(|lot| self.state.has_later_station(**lot, rollout));
        let later = Vec::from_iter(later.map(|lot| (*lot, self.index)));
        if later.is_empty() {
            return Outcome::Duplicate;
        }
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            rollout.included.extend(later);
        }
        self.report_rollout(at);
        Outcome::Accepted
    }

    pub(crate) fn lot_file_seen(&mut self, event: LotFileSeen) -> Outcome {
        if legacy::refuses_lot_file_reports(self.state) {
            return Outcome::Declined(Decline::Unsupported);
        }
        self.lot_file_seen = Some(event);
        Outcome::Accepted
    }

    pub(crate) fn take_lot_file(&mut self, device: DeviceId, boot: BootId) -> Option<bool> {
        self.lot_file_seen.take().filter(|it| (it.device, it.boot) == (device, boot)).map(|it| it.is_kept)
    }
}

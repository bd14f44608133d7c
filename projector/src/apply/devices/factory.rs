//! Applies factory events for lots, stations and devices.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::device::{FactoryData, Record};
use crate::state::device_history::HistoryEvent;
use crate::state::factory::{Lot, Station};
use crate::state::handle::DeviceHandle;
use crate::state::index::Index;

use events::ids::DeviceId;
use events::limits::COMPONENTS_MAX;
use events::vocabulary::provisioning::{RewrappedDevice, RewrappedLot};
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{DeviceProvisioned, LotCreated, SecretsRewrapped, StationCertified, StationRevoked};
use sha2::{Digest, Sha384};

/// An uncompressed SEC1 point of P-384.
const PUBLIC_KEY_BYTES: usize = 97;
const SKU_BYTES_MAX: usize = 64;
/// Certificates and wrapped keys are far smaller.
const BLOB_BYTES_MAX: usize = 4096;

impl Step<'_> {
    pub(crate) fn lot_created(&mut self, event: LotCreated) -> Outcome {
        let components = event.required.len() + event.optional.len();
        let threshold_can_be_met = usize::from(event.threshold) <= event.optional.len();
        if event.sku.len() > SKU_BYTES_MAX || components > COMPONENTS_MAX || !threshold_can_be_met {
            return Outcome::Declined(Decline::Malformed);
        }
        match self.state.lots.get(&event.lot) {
            Some(lot) if lot.matches(&event) => Outcome::Duplicate,
            Some(_) => Outcome::Declined(Decline::LotConflict),
            None => {
                self.state.lots.insert(event.lot, Lot::new(event));
                Outcome::Accepted
            }
        }
    }

    /// Stores the same secrets under a different key-encryption key. Unknown devices are skipped, so that they do not
    /// block the others.
    pub(crate) fn secrets_rewrapped(&mut self, event: SecretsRewrapped) -> Outcome {
        let mut sealed = event
            .devices
            .iter()
            .map(|device| &device.pre_shared_key)
            .chain(event.lots.iter().map(|lot| &lot.tamper_key));
        if sealed.any(|wrapped| wrapped.sealed.len() > BLOB_BYTES_MAX) {
            return Outcome::Declined(Decline::Malformed);
        }
        for RewrappedDevice { device, pre_shared_key } in event.devices {
            let Some(handle) = self.state.handle_of(&device).filter(|handle| !self.state.is_retired(*handle))
            else {
                continue;
            };
            self.state.record_mut(handle).factory.pre_shared_key = pre_shared_key.into();
        }
        for RewrappedLot { lot, tamper_key } in event.lots {
            if let Some(lot) = self.state.lots.get_mut(&lot) {
                lot.tamper_key = tamper_key;
            }
        }
        if !legacy::omits_rewrap_index(self.state) {
            self.state.additions.keys.rewrapped_at = self.index;
        }
        Outcome::Accepted
    }

    /// A second certificate for the same station replaces the first, for example to extend its term or quota.
    pub(crate) fn station_certified(&mut self, event: StationCertified) -> Outcome {
        if event.public_key.len() != PUBLIC_KEY_BYTES || event.certificate.len() > BLOB_BYTES_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        if !self.state.lots.contains_key(&event.lot) {
            return Outcome::Declined(Decline::UnknownLot);
        }
        let id = event.station;
        let registered = legacy::station_registration(self.state).unwrap_or(self.index);
        let mut station = Station::new(event, registered);
        if let Some(known) = self.state.stations.get(&id) {
            // A manifest begins with the certificate, and its devices are judged one by one.
            if known.revoked && self.state.additions.repeats.lost_imports.contains_key(&id) {
                return Outcome::Duplicate;
            }
            if known.revoked {
                return Outcome::Declined(Decline::StationRevoked);
            }
            if known.lot != station.lot || known.public_key != station.public_key {
                return Outcome::Declined(Decline::StationConflict);
            }
            (station.used, station.registered) = (known.used, known.registered);
            if *known == station {
                return Outcome::Duplicate;
            }
        }
        self.state.stations.insert(id, station);
        Outcome::Accepted
    }

    pub(crate) fn station_revoked(&mut self, event: &StationRevoked) -> Outcome {
        match self.state.stations.get_mut(&event.station) {
            None => Outcome::Declined(Decline::UnknownStation),
            Some(station) if station.revoked => Outcome::Duplicate,
            Some(station) => {
                station.revoked = true;
                Outcome::Accepted
            }
        }
    }

    /// Imports one entry of a manifest (protocol.md rule 22). The importing node attests seal and signatures.
    pub(crate) fn device_provisioned(&mut self, event: DeviceProvisioned) -> Outcome {
        if let Some(known) = self.state.handle_of(&event.device) {
            let record = self.state.record(known);
            return match record.factory.matches(&event)
                && !legacy::unit_number_differs(self.state, record, &event)
                || !record.factory.has_keys() && record.factory.record == event.record
            {
                true => Outcome::Duplicate,
                false => Outcome::Declined(Decline::DeviceConflict),
            };
        }
        match self.check_import(&event) {
            Err(decline) => Outcome::Declined(decline),
            Ok(()) => Outcome::Imported { slot: self.import(event).slot() },
        }
    }

    fn check_import(&self, event: &DeviceProvisioned) -> Result<(), Decline> {
        let well_formed = event.public_key.len() == PUBLIC_KEY_BYTES
            && event.components.len() <= COMPONENTS_MAX
            && event.pre_shared_key.sealed.len() <= BLOB_BYTES_MAX;
        if !well_formed {
            return Err(Decline::Malformed);
        }
        if device_id(&event.public_key) != event.device {
            return Err(Decline::DeviceIdMismatch);
        }
        if !self.state.lots.contains_key(&event.lot) {
            return Err(Decline::UnknownLot);
        }
        let station = self.state.stations.get(&event.station).ok_or(Decline::UnknownStation)?;
        if station.lot != event.lot {
            return Err(Decline::StationConflict);
        }
        let lost = self.state.additions.repeats.lost_imports.get(&event.station);
        if !lost.is_some_and(|devices| devices.contains(&event.device)) {
            check_station(station, event)?;
        }
        if self.state.handle_of_record(&event.record).is_some() {
            return Err(Decline::RecordConflict);
        }
        if legacy::unit_number_is_taken(self.state, event) {
            return Err(Decline::UnitConflict);
        }
        Ok(())
    }

    fn import(&mut self, event: DeviceProvisioned) -> DeviceHandle {
        if let Some(station) = self.state.stations.get_mut(&event.station) {
            station.used += 1;
        }
        if let Some(lot) = self.state.lots.get_mut(&event.lot) {
            lot.devices += 1;
        }
        let factory = FactoryData::new(event, self.index);
        let burned =
            HistoryEvent::Burned { at: factory.burned_at, station: factory.station, unit: factory.unit };
        let handle = self.state.add_device(Record::new(factory));
        self.state.index.add_device(&self.state.stored.records, handle);
        Index::recount(&mut self.state.index.legitimacy, None, Legitimacy::Provisioned);
        self.add_history(handle, burned);
        self.add_history(handle, HistoryEvent::Imported);
        handle
    }
}

fn check_station(station: &Station, event: &DeviceProvisioned) -> Result<(), Decline> {
    if station.revoked {
        return Err(Decline::StationRevoked);
    }
    if event.burned_at > station.until {
        return Err(Decline::CertificateEnded);
    }
    if station.used >= station.quota {
        return Err(Decline::QuotaExhausted);
    }
    Ok(())
}

/// A device's ID is the digest of its key, so that nobody can claim another device's ID.
fn device_id(public_key: &[u8]) -> DeviceId {
    let digest: [u8; 48] = Sha384::digest(public_key).into();
    let mut id = [0; DeviceId::BYTES];
    id.copy_from_slice(&digest[..DeviceId::BYTES]);
    DeviceId::from_bytes(id)
}

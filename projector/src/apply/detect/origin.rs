//! Computes when and where a flag's activity began. The flag stores this, because devices move and change licenses.

use super::legacy;
use crate::apply::working_state::WorkingState;
use crate::state::flag::{Flag, Origin};
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use std::collections::BTreeMap;

impl WorkingState {
    /// The origin to store in a new flag. A back-test does not know all devices.
    pub(crate) fn origin_to_keep(&self, flag: &Flag) -> Option<Box<Origin>> {
        if legacy::stores_no_origin(self) {
            return None;
        }
        self.trial.is_none().then(|| Box::new(self.origin_now(flag)))
    }

    /// Computes a flag's origin from current data: that of its subject, or else that of most of its devices.
    pub(crate) fn origin_now(&self, flag: &Flag) -> Origin {
        let devices = flag.subject.device().into_iter().chain(flag.devices());
        let mut handles: Vec<DeviceHandle> = devices.filter_map(|device| self.handle_of(&device)).collect();
        if let FlagSubject::Record(record) = &flag.subject {
            handles.extend(self.handle_of_record(record));
        }
        handles.dedup();
        let lot_of = |handle| Some(self.record(handle).factory.lot);
        let reseller_of = |handle| Some(self.batch_of(self.license_at(handle)?)?.reseller.as_str());
        let region_of = |handle| self.sources.get(self.row(handle).source)?.name.region();
        let (mut lot, mut reseller, mut region) =
            (of_most(&handles, lot_of), of_most(&handles, reseller_of), of_most(&handles, region_of));
        let issuer = |batch: Option<u32>| Some(self.code_batches.get(batch?)?.reseller.as_str());
        match &flag.subject {
            FlagSubject::Lot(own) => lot = Some(*own),
            FlagSubject::Station(station) => lot = self.stations.get(station).map(|station| station.lot),
            FlagSubject::Reseller(own) => reseller = Some(own),
            FlagSubject::Batch(batch) => reseller = issuer(self.index.code_batches.get(batch).copied()),
            FlagSubject::Code(code) => reseller = issuer(self.code(code).map(|code| code.batch)),
            FlagSubject::Region(own) => region = Some(own.as_str()),
            FlagSubject::Source(source) => region = source.region(),
            _ => {}
        }
        let oldest = flag.evidence.iter().min().filter(|oldest| **oldest < flag.raised);
        let began = oldest.map_or(Some(flag.raised_at), |oldest| self.additions.log_times.of(*oldest));
        Origin { began, lot, reseller: reseller.map(str::to_owned), region: region.map(str::to_owned) }
    }
}

/// The majority value among the devices that have a value.
fn of_most<T: Ord>(handles: &[DeviceHandle], value: impl Fn(DeviceHandle) -> Option<T>) -> Option<T> {
    let mut counts = BTreeMap::<T, usize>::new();
    handles
        .iter()
        .filter_map(|handle| value(*handle))
        .for_each(|value| *counts.entry(value).or_default() += 1);
    let all: usize = counts.values().sum();
    counts.into_iter().find(|(_, count)| 2 * count > all).map(|(value, _)| value)
}

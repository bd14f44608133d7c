//! Completes signals with known facts about their device.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Detail, Field, GroupSizes, Signal, SignalKind};
use crate::state::networks::Network;
use crate::state::row::NO_SOURCE;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{AddressDigest, Slot};
use events::vocabulary::shared::FlagKind;

/// When a site's address changes, the first terminals to move count at most this many others as likely to follow. This
/// limits how far copies of terminals from a large site can hide behind them.
const MAY_FOLLOW_MAX: u32 = 8;

impl Step<'_> {
    /// Records a signal. Scenarios evaluate it after the whole entry is applied.
    pub(crate) fn signal(&mut self, signal: Signal) {
        if signal.count == 0 || !self.state.listens_to(signal.kind) || self.now < self.state.quiet_until {
            return;
        }
        if signal.device.is_some_and(|device| self.state.may_be_impersonated(&device)) {
            return;
        }
        let signal = self.state.fill(signal);
        self.signals.push(signal);
    }
}

impl WorkingState {
    /// Whether signals of this kind are needed, which may not be the case before scenarios are adopted.
    pub(crate) fn listens_to(&self, kind: SignalKind) -> bool {
        self.keeps_signals || self.index.scenarios.as_ref().is_some_and(|set| set.listens_to(kind))
    }

    /// Adds known facts about the device and the flag's subject. Fields that the signal has are kept.
    pub(crate) fn fill(&self, mut signal: Signal) -> Signal {
        let minutes = self.stamp.as_millis() / 60_000;
        // 1970-01-01 was a Thursday.
        signal.weekday = signal.weekday.or(Some(((minutes / (24 * 60) + 3) % 7) as u32));
        if signal.hour.is_none() {
            (signal.hour, signal.minute) = (Some((minutes / 60 % 24) as u32), (minutes % 60) as u32);
        }
        if let Some(subject) = &signal.subject {
            match subject.clone() {
                FlagSubject::Device(device) => signal.device = signal.device.or(Some(device)),
                FlagSubject::Source(source) => signal.source = signal.source.or(Some(source)),
                FlagSubject::Record(record) => {
                    signal.record = signal.record.or(Some(record));
                    let factory = self.slot_of_record(&record).and_then(|slot| self.records.get(slot));
                    signal.lot = signal.lot.or(factory.map(|record| record.factory.lot));
                }
                FlagSubject::Lot(lot) => signal.lot = signal.lot.or(Some(lot)),
                FlagSubject::Station(station) => signal.station = signal.station.or(Some(station)),
                FlagSubject::Address(address) => signal.address = signal.address.or(Some(address)),
                FlagSubject::Reseller(reseller) => signal.reseller = signal.reseller.or(Some(reseller)),
                FlagSubject::Batch(batch) => signal.batch = signal.batch.or(Some(batch)),
                FlagSubject::Code(code) => signal.code = signal.code.or(Some(code)),
                FlagSubject::Region(_) => {}
            }
        }
        if let Some(slot) = signal.device.and_then(|device| self.slot_of(&device)) {
            self.fill_from_device(slot, &mut signal);
        }
        if self.keeps_signals {
            signal.source_is_licensed = signal.source.as_ref().is_some_and(|source| self.is_licensed(source));
        }
        signal.sizes = match &self.trial {
            None => GroupSizes::from_fn(|field| self.active_in(field, &signal).unwrap_or(0)),
            // Signals from notes carry their group sizes, but a back-test raises flags anew, so their signals do not.
            Some(trial) if signal.kind == SignalKind::Flag && signal.sizes == GroupSizes::default() => {
                trial.sizes
            }
            Some(_) => signal.sizes,
        };
        signal
    }

    /// The number of active devices in one of the signal's groups.
    fn active_in(&self, group: Field, signal: &Signal) -> Option<u32> {
        let census = &self.additions.census;
        let counted = match group {
            Field::Address => {
                let there = self.index.addresses.get(signal.address.as_ref()?.as_bytes());
                return Some(there.copied().unwrap_or(0) + self.may_follow(signal).unwrap_or(0));
            }
            Field::Source => census.sources.get(*self.index.sources.get(signal.source.as_ref()?)? as usize),
            Field::Region => census.regions.get(signal.source.as_ref()?.region()?),
            Field::Lot => census.lots.get(signal.lot.as_ref()?),
            Field::Reseller => census.resellers.get(signal.reseller.as_ref()?),
            _ => None,
        };
        counted.copied()
    }

    /// Devices that are still at the address which the signal's device has just left.
    fn may_follow(&self, signal: &Signal) -> Option<u32> {
        let device = signal.device.filter(|_| signal.new_address)?;
        let left = self.rows.get(self.slot_of(&device)?)?.places.just_left(self.stamp)?;
        self.index.addresses.get(left).map(|still_there| MAY_FOLLOW_MAX.min(*still_there))
    }

    fn fill_from_device(&self, slot: Slot, signal: &mut Signal) {
        let (Some(row), Some(record)) = (self.rows.get(slot), self.records.get(slot)) else { return };
        signal.lot = signal.lot.or(Some(record.factory.lot));
        signal.station = signal.station.or(Some(record.factory.station));
        if signal.source.is_none() && row.source != NO_SOURCE {
            signal.source = self.sources.get(row.source).map(|source| source.name.clone());
        }
        let license = record.license.and_then(|at| self.licenses.get(at));
        signal.licensed = license.is_some_and(|license| !license.has_ended());
        signal.answers = self.can_answer_challenge(slot);
        // These signals show that an identity is used twice, so a network that had it earlier is not blamed.
        let place = match (signal.kind, signal.detail) {
            (SignalKind::Fork | SignalKind::ChallengeFailed, _)
            | (SignalKind::Flag, Some(Detail::Flag(FlagKind::Clone))) => row.places.newer(self.stamp),
            _ => row.places.here(),
        };
        // A back-test does not track device moves. Its notes list the devices that just moved.
        if self.trial.is_none() {
            signal.new_address = row.places.has_just_moved(self.stamp);
        }
        let known = *place != Network::default();
        signal.address = signal.address.or(known.then(|| AddressDigest::from_bytes(*place)));
        if signal.batch.is_none() && signal.code.is_none() {
            let batch = license.and_then(|license| self.codes.get(license.code)).map(|code| code.batch);
            if let Some(batch) = batch.and_then(|at| self.code_batches.get(at)) {
                signal.batch = Some(batch.batch);
                signal.reseller = Some(batch.reseller.clone());
                signal.plan = license.and_then(|license| self.plan_of(license)).map(|plan| plan.name.clone());
            }
        }
    }
}

//! Completes signals with known facts about their device.

use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Detail, Field, GroupSizes, NetworkChangeKind, Signal, SignalKind};
use crate::state::handle::DeviceHandle;
use crate::state::networks::Network;
use crate::state::row::NO_SOURCE;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{AddressDigest, CustomerDigest};
use events::time::DAY_MILLIS;
use events::vocabulary::network::NetworkKind;
use events::vocabulary::shared::FlagKind;

/// When a site's address changes, the first terminals to move count at most this many others as likely to follow. This
/// limits how far copies of terminals from a large site can hide behind them.
const MAY_FOLLOW_MAX: u32 = 8;

impl Step<'_> {
    /// Records a signal. Rules evaluate it after the whole entry is applied.
    pub(crate) fn signal(&mut self, mut signal: Signal) {
        if signal.count == 0 || !self.state.listens_to(signal.kind) {
            return;
        }
        let is_doubtful = self.now < self.state.quiet_until
            || signal.device.is_some_and(|device| self.state.may_be_impersonated(&device));
        if is_doubtful && signal.kind != SignalKind::LicenseChanged {
            return;
        }
        if let Some(facts) = signal.address.and_then(|address| self.networks.get(&address)) {
            signal.facts.network = *facts;
        }
        let signal = self.state.fill(signal);
        self.signals.push(signal);
    }

    /// Adds the caller, if the entry is an API write.
    pub(crate) fn attributed(&self, signal: Signal) -> Signal {
        let Some(caller) = &self.caller else { return signal };
        let name = self.state.additions.accounts.names_of(&caller.name).into_iter().next();
        Signal { caller: name, role: Some(caller.role.clone()), ..signal }
    }
}

impl WorkingState {
    /// Whether signals of this kind are needed, which may not be the case before rules are adopted.
    pub(crate) fn listens_to(&self, kind: SignalKind) -> bool {
        self.keeps_signals || self.index.rules.as_ref().is_some_and(|set| set.listens_to(kind))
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
                    let handle = self.handle_of_record(&record);
                    signal.lot = signal.lot.or(handle.map(|handle| self.record(handle).factory.lot));
                }
                FlagSubject::Lot(lot) => signal.lot = signal.lot.or(Some(lot)),
                FlagSubject::Station(station) => signal.station = signal.station.or(Some(station)),
                FlagSubject::Address(address) => signal.address = signal.address.or(Some(address)),
                FlagSubject::Reseller(reseller) => signal.reseller = signal.reseller.or(Some(reseller)),
                FlagSubject::Batch(batch) => signal.batch = signal.batch.or(Some(batch)),
                FlagSubject::Code(code) => signal.code = signal.code.or(Some(code)),
                FlagSubject::License(license) => signal.facts.license = Some(license),
                FlagSubject::Customer(customer) => signal.facts.customer = Some(customer),
                FlagSubject::Plan(plan) => signal.plan = Some(plan),
                FlagSubject::Firmware(version) => signal.firmware = Some(version),
                FlagSubject::Country(country) => signal.facts.network.country = Some(country),
                FlagSubject::Asn(number) => signal.facts.network.asn = Some(number),
                FlagSubject::Region(_) | FlagSubject::Caller(_) => {}
            }
        }
        if let Some(handle) = signal.device.and_then(|device| self.handle_of(&device)) {
            self.fill_from_device(handle, &mut signal);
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

    /// Free MMDB files lack the kind of network. A change of provider or country then counts as one to a fixed line,
    /// unless it closely follows others.
    pub(super) fn with_inferred_line(
        &mut self,
        handle: DeviceHandle,
        is_return: bool,
        mut signal: Signal,
    ) -> Signal {
        use NetworkChangeKind::{Country, Provider};
        if matches!(signal.detail, Some(Detail::Network(Provider | Country)))
            && !legacy::infers_no_fixed_lines(self)
            && self.change_provider(handle, is_return)
        {
            signal.facts.network.kind = self.facts_at(handle).network.kind.or(Some(NetworkKind::Fixed));
        }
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
        let left = self.row(self.handle_of(&device)?).places.just_left(self.stamp)?;
        self.index.addresses.get(left).map(|still_there| MAY_FOLLOW_MAX.min(*still_there))
    }

    fn fill_from_device(&self, handle: DeviceHandle, signal: &mut Signal) {
        let row = self.row(handle);
        let record = self.record(handle);
        signal.lot = signal.lot.or(Some(record.factory.lot));
        signal.station = signal.station.or(Some(record.factory.station));
        if signal.source.is_none() && row.source != NO_SOURCE {
            signal.source = self.sources.get(row.source).map(|source| source.name.clone());
        }
        let license = record.license.and_then(|at| self.licenses.get(at));
        signal.licensed = license.is_some_and(|license| !license.has_ended());
        signal.answers = self.can_answer_challenge(handle);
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
        if let Some(at) = record.license.filter(|_| signal.batch.is_none() && signal.code.is_none()) {
            self.fill_from_sale(at, signal);
        }
        if let Some(trial) = &self.trial {
            if let Some(cause) = trial
                .cause
                .as_ref()
                .filter(|it| signal.kind == SignalKind::Flag && it.device == signal.device)
            {
                signal.facts = cause.facts;
                signal.firmware = cause.firmware;
                signal.plan.clone_from(&cause.plan);
            }
            return;
        }
        if let Some(at) = record.license.filter(|_| signal.facts.license.is_none()) {
            self.fill_from_license(at, signal);
        }
        signal.firmware = signal.firmware.or((row.heartbeats > 0).then_some(row.firmware));
        signal.facts.online_hours = Some(self.online_hours(handle));
        if signal.address.is_some_and(|address| address.as_bytes() == row.places.here()) {
            signal.facts.network = signal.facts.network.or(self.facts_at(handle).network);
        }
    }

    pub(super) fn fill_from_sale(&self, at: u32, signal: &mut Signal) {
        let Some((license, batch)) = self.licenses.get(at).and_then(|it| Some((it, self.batch_of(it)?)))
        else {
            return;
        };
        signal.batch = Some(batch.batch);
        signal.reseller = Some(batch.reseller.clone());
        signal.plan = self.plan_of(license).map(|plan| plan.name.clone());
    }

    pub(super) fn fill_from_license(&self, at: u32, signal: &mut Signal) {
        let days =
            self.licenses.get(at).map(|license| self.stamp.millis_since(license.created_at) / DAY_MILLIS);
        signal.facts.license = self.id_of_license(at);
        signal.facts.license_days = days.and_then(|days| days.try_into().ok());
        signal.facts.customer = self.customer_of(at);
    }

    pub(crate) fn customer_of(&self, license: u32) -> Option<CustomerDigest> {
        let key = self.additions.customer_key.or(self.unlogged_customer_key)?;
        Some(key.digest(self.additions.billing.customers.get(license)?))
    }
}

//! The extra state of a back-test: facts about the devices that appear in notes, and the size of the fleet.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::rule::{Rule, RuleSet};
use crate::rules::signal::{GroupSizes, Signal};
use crate::state::device::{FactoryData, Record};
use crate::state::handle::DeviceHandle;
use crate::state::index::Index;
use crate::state::license::{Code, CodeBatch, CodeStatus, License};
use crate::state::networks::RecentNetworks;
use crate::state::row::marks;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{FleetPart, LicenseState};
use events::ids::{
    AddressDigest, CodeBatchId, CodeDigest, DeviceId, LotId, RecordDigest, Slot, SourceId, StationId,
};
use events::time::Timestamp;
use events::vocabulary::DeviceProvisioned;
use events::vocabulary::license::Plan;
use events::vocabulary::shared::{FlagKind, Legitimacy, Wrapped};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The facts about a device that policies use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFacts {
    pub device: DeviceId,
    pub lot: LotId,
    pub station: StationId,
    pub source: Option<SourceId>,
    pub address: Option<AddressDigest>,
    /// The code batch that its license was sold in.
    pub batch: Option<CodeBatchId>,
    pub reseller: Option<String>,
    /// It has a license that has not ended.
    pub licensed: bool,
    /// It answers challenges.
    pub answers: bool,
}

/// The number of devices, in total and per lot and region, for the circuit breakers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fleet {
    pub devices: u32,
    pub(crate) lots: BTreeMap<LotId, u32>,
    pub(crate) regions: BTreeMap<String, u32>,
    /// NATS users shared by so many devices that automation does not ban them.
    pub(crate) shared: BTreeSet<SourceId>,
}

/// The signals that one rule counted, whether or not it raised a flag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = ScenarioTally))]
pub struct Tally {
    /// The number of signals that it counted.
    pub signals: u64,
    /// The highest count that any one bucket reached. `about` is the subject of that bucket.
    pub most: u64,
    pub about: Option<FlagSubject>,
    /// The signals that matched `where`, or lacked a fact that is needed to tell.
    #[serde(default)]
    pub candidates: u64,
    /// For each fact that the rule needs, the number of candidates that lacked it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub missing: BTreeMap<String, u64>,
}

impl Tally {
    pub(crate) fn count(&mut self, signals: u32, held: u64, group: &FlagSubject) {
        self.signals += u64::from(signals);
        if held > self.most {
            self.most = held;
            self.about = Some(group.clone());
        }
    }
}

/// The additional state of a back-test, which does not come from a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trial {
    /// True if rules were supplied for testing, so that adoptions in the log are ignored.
    pub rules_are_given: bool,
    /// Rules that are tested in addition to those adopted in the log.
    pub beside: Option<RuleSet>,
    pub policies_are_given: bool,
    pub fleet: Fleet,
    /// Devices that answer challenges.
    pub answers: BTreeSet<Slot>,
    /// Devices with a license, among those that rules counted.
    pub licensed: BTreeSet<DeviceId>,
    /// NATS users that a licensed terminal was using at the time of their last signal.
    pub licensed_sources: BTreeSet<SourceId>,
    /// Devices whose owner was proven.
    pub settled: BTreeSet<Slot>,
    /// Devices that the log shows as challenged for a flag of this kind, and that have not answered yet.
    pub challenged: BTreeMap<DeviceId, FlagKind>,
    /// The lots of records that notes name.
    pub lots: BTreeMap<RecordDigest, LotId>,
    /// The sizes of the groups of the last proof or counted signal, for the flag that it raises.
    pub sizes: GroupSizes,
    /// The last signal that raised a flag. The flag's own signal has the same facts about its device.
    pub cause: Option<Signal>,
    /// What each rule counted.
    pub tallies: BTreeMap<String, Tally>,
    /// The largest number of steps that were held at the same time because automation was stopped.
    pub held_most: usize,
}

impl Trial {
    pub(crate) fn tally(&mut self, rule: &Rule) -> &mut Tally {
        self.tallies.entry(rule.name.clone()).or_default()
    }

    pub(crate) fn note_missing_facts(&mut self, rules: &[&Rule], signal: &Signal) {
        for (rule, missing) in rules.iter().filter_map(|one| Some((one, one.missing_facts(signal)?))) {
            let tally = self.tally(rule);
            tally.candidates += 1;
            missing.into_iter().for_each(|field| *tally.missing.entry(field.to_string()).or_default() += 1);
        }
    }

    pub(crate) fn note_source(&mut self, signal: &Signal) {
        match &signal.source {
            Some(source) if signal.source_is_licensed => drop(self.licensed_sources.insert(source.clone())),
            Some(source) => drop(self.licensed_sources.remove(source)),
            None => {}
        }
    }

    /// Adds the lot of the record that a signal names. Nodes find it in the factory's data.
    pub(crate) fn fill_lot(&mut self, signal: &mut Signal) {
        match (signal.record, signal.lot) {
            (Some(record), Some(lot)) => drop(self.lots.entry(record).or_insert(lot)),
            (Some(record), None) => signal.lot = self.lots.get(&record).copied(),
            (None, _) => {}
        }
    }
}

impl DeviceFacts {
    /// The device of a signal, if its lot is known.
    pub(crate) fn from_signal(signal: &Signal) -> Option<DeviceFacts> {
        Some(DeviceFacts {
            device: signal.device?,
            lot: signal.lot?,
            station: signal.station?,
            source: signal.source.clone(),
            address: signal.address,
            batch: signal.batch,
            reseller: signal.reseller.clone(),
            licensed: signal.licensed,
            answers: signal.answers,
        })
    }
}

impl Fleet {
    pub(crate) fn shares(&self, source: &SourceId) -> bool {
        self.shared.contains(source)
    }

    pub(crate) fn part(&self, part: &FleetPart) -> u32 {
        let count = match part {
            FleetPart::Lot(lot) => self.lots.get(lot),
            FleetPart::Region(region) => self.regions.get(region),
        };
        count.copied().unwrap_or(0)
    }
}

impl Step<'_> {
    /// Records facts about a device from a note. Newer facts replace older ones.
    pub(crate) fn learn_device(&mut self, known: &DeviceFacts) {
        let handle = self.state.handle_of(&known.device).unwrap_or_else(|| self.add_known_device(known));
        if let Some(source) = &known.source {
            let source = self.source(source);
            self.state.row_mut(handle).source = source;
        }
        if let Some(address) = known.address {
            self.state.row_mut(handle).places = RecentNetworks::at(*address.as_bytes());
        }
        if let Some(trial) = &mut self.state.trial {
            match known.answers {
                true => trial.answers.insert(handle.slot()),
                false => trial.answers.remove(&handle.slot()),
            };
        }
        match self.state.record(handle).license {
            None if known.licensed => self.give_known_license(handle, known),
            Some(license) if !known.licensed => self.set_license_state(license, LicenseState::Expired),
            Some(_) | None => {}
        }
    }

    fn add_known_device(&mut self, known: &DeviceFacts) -> DeviceHandle {
        let (device, number) = (known.device, u32::try_from(self.state.rows.len()).unwrap_or(u32::MAX));
        // Other data of the factory is not used here.
        let factory = DeviceProvisioned {
            device,
            lot: known.lot,
            station: known.station,
            unit: number,
            public_key: Vec::new(),
            pre_shared_key: Wrapped { key: 0, salt: [0; 16], sealed: Vec::new() },
            nats_key: [0; 32],
            components: Vec::new(),
            record: RecordDigest::from_bytes(*device.as_bytes()),
            burned_at: Timestamp::ZERO,
        };
        let handle = self.state.add_device(Record::new(FactoryData::new(factory, self.index)));
        self.state.index.add_device(&self.state.stored.records, handle);
        Index::recount(&mut self.state.index.legitimacy, None, Legitimacy::Provisioned);
        handle
    }

    fn give_known_license(&mut self, handle: DeviceHandle, known: &DeviceFacts) {
        let batch = match known.batch.and_then(|batch| self.state.index.code_batches.get(&batch)) {
            Some(batch) => *batch,
            None => {
                let batch = known.batch.unwrap_or(CodeBatchId::from_bytes([0; CodeBatchId::BYTES]));
                let plan =
                    Plan { name: String::new(), entitlements: Vec::new(), term_seconds: 0, lease_seconds: 0 };
                let reseller = known.reseller.clone().unwrap_or_default();
                let at = self.state.code_batches.push(CodeBatch {
                    is_charged: false,
                    issued_at: None,
                    batch,
                    plan,
                    reseller,
                    issued: 0,
                    used: 0,
                    void: 0,
                    kind: Default::default(),
                });
                self.state.index.code_batches.insert(batch, at);
                at
            }
        };
        let license = u32::try_from(self.state.licenses.len()).unwrap_or(u32::MAX);
        let digest = CodeDigest::from_bytes(*known.device.as_bytes());
        let code = self.state.codes.push(Code { digest, batch, status: CodeStatus::Used(license) });
        self.state.index.add_code(&self.state.stored, code);
        self.state.licenses.push(License::new(code, handle.slot(), self.index, self.now));
        Index::recount(&mut self.state.index.licenses, None, LicenseState::Active);
        let (row, record) = self.state.device_mut(handle);
        record.license = Some(license);
        row.set(marks::LICENSED, true);
        if self.state.legitimacy_at(handle) == Legitimacy::Provisioned {
            self.set_legitimacy(handle, Legitimacy::Legitimate);
        }
    }
}

impl WorkingState {
    /// The size of the fleet, even if only some devices are known.
    pub(crate) fn fleet_size(&self) -> u32 {
        let here = || u32::try_from(self.rows.len()).unwrap_or(u32::MAX);
        self.trial.as_ref().map_or_else(here, |trial| trial.fleet.devices)
    }
}

//! The index of the state. It is derived, rebuilt when a snapshot is read, and neither stored nor compared.

use super::State;
use super::billing::catalog_key;
use super::command::Command;
use super::device::{FactoryData, Records};
use super::escalation::ReactionIndex;
use super::flag::Flag;
use super::handle::DeviceHandle;
use super::hash_index::{HashIndex, Key};
use super::keyed_writes::KnownWrites;
use super::license::{CodeStatus, LicenseChange, license_id};
use super::names::NameIndex;
use super::networks::Network;
use super::subscription::ChangeDetail;
use super::update::ActiveRollout;
use crate::parallel::DoAll;
use crate::rules::rule::RuleSet;
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{DirectiveView, LicenseMove, LicenseState};
use events::ids::{
    CodeBatchId, CodeDigest, DeviceId, FlagId, LicenseId, LogIndex, RecordDigest, RolloutId, Slot, SourceId,
    StationId,
};
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    pub devices: HashIndex<DeviceId, Slot>,
    pub records: HashIndex<RecordDigest, Slot>,
    pub units: HashIndex<(StationId, u32), Slot>,
    pub codes: HashIndex<CodeDigest>,
    pub labels: NameIndex<Slot>,
    pub references: NameIndex,
    pub customers: NameIndex,
    pub code_batches: BTreeMap<CodeBatchId, u32>,
    /// For each plan that the catalog lacks, the latest batch with entitlements, by name and by whether it has top-ups.
    pub sold_plans: BTreeMap<(String, bool), u32>,
    /// The serial numbers of each run of consecutive codes, by their batch and the first of them.
    pub serials: BTreeMap<(u32, u32), std::ops::Range<u32>>,
    /// How many codes of each batch were reissued. The stored counts include the additional codes.
    pub reissued: BTreeMap<u32, u32>,
    /// For each code that was voided since feature level 12, its last record.
    pub voided: BTreeMap<u32, u32>,
    pub sources: BTreeMap<SourceId, u32>,
    /// The number of devices whose latest connection came from each network.
    pub addresses: BTreeMap<Network, u32>,
    pub flags: BTreeMap<FlagId, u32>,
    pub flags_of: BTreeMap<FlagSubject, Vec<u32>>,
    pub open_flags: BTreeMap<(FlagClass, FlagSubject), u32>,
    pub open_flags_by_rule: BTreeMap<String, u32>,
    /// By log index and ordinal of the command.
    pub operations: BTreeMap<(LogIndex, u16), u32>,
    pub unsettled: BTreeSet<u32>,
    /// The number of incomplete commands of each kind.
    pub unsettled_count: BTreeMap<OperationKind, u32>,
    /// The commands issued for each device, in log order.
    pub operations_of: BTreeMap<DeviceId, Vec<u32>>,
    /// The number of commands by flag, because each kind is issued only once per flag.
    pub ordered_for: BTreeMap<(FlagId, OperationKind), u32>,
    pub legitimacy: BTreeMap<Legitimacy, u32>,
    pub licenses: BTreeMap<LicenseState, u32>,
    /// The changes of each license, in log order.
    pub moves_of: BTreeMap<LicenseId, Vec<u32>>,
    /// All add-ons that a license has had.
    pub add_ons: BTreeSet<String>,
    /// Former owners of licenses.
    pub owners_before: BTreeSet<(LicenseId, DeviceId)>,
    pub rollouts: BTreeMap<RolloutId, u32>,
    /// Rollouts that have not ended.
    pub active_rollouts: BTreeMap<u32, ActiveRollout>,
    /// The rules in force, parsed from the adopted text.
    pub rules: Option<Arc<RuleSet>>,
    pub keyed_writes: KnownWrites,
    pub reactions: ReactionIndex,
}

impl Index {
    /// Builds the index; equal to the one that is updated with each entry.
    pub(crate) fn of(state: &State, do_all: DoAll<'_>) -> Self {
        let (mut devices, mut records, mut units, mut codes, mut addresses) = Default::default();
        let (mut labels, mut references) = Default::default();
        let mut customers = NameIndex::default();
        let count = state.records.len();
        let factory = |slot| state.records.get(slot).map(|record| &record.factory);
        do_all(vec![
            Box::new(|| devices = HashIndex::of(count, |slot| factory(slot).map(|it| it.device))),
            Box::new(|| records = HashIndex::of(count, |slot| factory(slot).map(|it| it.record))),
            Box::new(|| units = HashIndex::of(count, |slot| factory(slot).map(|it| (it.station, it.unit)))),
            Box::new(|| codes = HashIndex::of(state.codes.len(), |at| state.code_digest_at(at))),
            Box::new(|| addresses = state.count_addresses()),
            Box::new(|| labels = NameIndex::of(&state.labels)),
            Box::new(|| references = NameIndex::of(&state.references)),
            Box::new(|| customers = NameIndex::of(&state.additions.billing.customers)),
        ]);
        let reactions = ReactionIndex::of(state);
        let mut index = Index {
            devices,
            records,
            units,
            codes,
            labels,
            references,
            customers,
            addresses,
            reactions,
            ..Index::default()
        };
        index.keyed_writes = state.keyed_writes.known();
        for row in state.rows.iter() {
            *index.legitimacy.entry(row.legitimacy).or_default() += 1;
        }
        state.code_batches.numbered().for_each(|(at, _)| index.add_code_batch(state, at));
        state.codes.numbered().for_each(|(at, _)| index.add_serial(state, at));
        index.sources.extend(state.sources.numbered().map(|(at, source)| (source.name.clone(), at)));
        for code in state.codes.iter().filter(|code| matches!(code.status, CodeStatus::Replaced(_))) {
            *index.reissued.entry(code.batch).or_default() += 1;
        }
        index
            .voided
            .extend(state.additions.code_history.voided.numbered().map(|(at, voided)| (voided.code, at)));
        for license in state.licenses.iter() {
            *index.licenses.entry(license.state).or_default() += 1;
        }
        for (at, flag) in state.flags.numbered() {
            index.add_flag(at, flag.id, &flag.subject);
            if flag.cleared.is_none() {
                index.open_flag(flag, at);
            }
        }
        for (at, operation) in state.operations.numbered() {
            index.add_operation(at, operation);
        }
        for (at, what) in state.moves.numbered() {
            index.add_move(at, what);
        }
        index.rules = state.read_rules();
        for (at, rollout) in state.rollouts.numbered() {
            index.rollouts.insert(rollout.id(), at);
            if let Some(offer) = rollout.offer().filter(|_| rollout.is_active()) {
                index.active_rollouts.insert(at, ActiveRollout::of(rollout, offer));
            }
        }
        index
    }

    pub(crate) fn add_device(&mut self, records: &Records, handle: DeviceHandle) {
        let slot = handle.slot();
        let factory = |slot| records.get(slot).map(|record| &record.factory);
        self.devices.insert(slot, |slot| factory(slot).map(|factory| factory.device));
        self.records.insert(slot, |slot| factory(slot).map(|factory| factory.record));
        self.units.insert(slot, |slot| factory(slot).map(|factory| (factory.station, factory.unit)));
    }

    pub(crate) fn add_code(&mut self, state: &State, at: u32) {
        self.codes.insert(at, |at| state.code_digest_at(at));
        self.add_serial(state, at);
    }

    fn add_serial(&mut self, state: &State, at: u32) {
        let is_sold = |batch: &u32| state.code_batches.get(*batch).is_some_and(|it| it.kind.is_sold());
        let Some(batch) = state.codes.get(at).map(|code| code.batch).filter(is_sold) else { return };
        match self.serials.range_mut((batch, 0)..(batch, at)).next_back() {
            Some((&(_, first), run)) if first + (run.end - run.start) == at => run.end += 1,
            last => {
                let next = last.map_or(1, |(_, run)| run.end);
                self.serials.insert((batch, at), next..next + 1);
            }
        }
    }

    pub(crate) fn add_code_batch(&mut self, state: &State, at: u32) {
        let Some(batch) = state.code_batches.get(at) else { return };
        self.code_batches.insert(batch.batch, at);
        let name = catalog_key(&batch.plan.name);
        if batch.kind.is_sold()
            && !batch.plan.entitlements.is_empty()
            && !state.additions.billing.catalog.contains_key(&name)
        {
            self.sold_plans.insert((name, batch.kind.is_top_up()), at);
        }
    }

    pub(crate) fn add_flag(&mut self, at: u32, id: FlagId, subject: &FlagSubject) {
        self.flags.insert(id, at);
        self.flags_of.entry(subject.clone()).or_default().push(at);
    }

    pub(crate) fn open_flag(&mut self, flag: &Flag, at: u32) {
        self.open_flags.insert((flag.class(), flag.subject.clone()), at);
        Index::recount(&mut self.open_flags_by_rule, None, Some(flag.rule().to_owned()));
    }

    pub(crate) fn close_flag(&mut self, flag: &Flag) {
        if self.open_flags.remove(&(flag.class(), flag.subject.clone())).is_some() {
            Index::recount(&mut self.open_flags_by_rule, Some(flag.rule().to_owned()), None);
        }
    }

    pub(crate) fn add_operation(&mut self, at: u32, operation: &Command) {
        let DirectiveView { id, kind, .. } = operation.directive;
        self.operations.insert((id.index, id.ordinal), at);
        self.operations_of.entry(operation.device).or_default().push(at);
        if operation.settled.is_none() {
            self.unsettled.insert(at);
            Index::recount(&mut self.unsettled_count, None, Some(kind));
        }
        if let Cause::Flag(flag) = operation.cause {
            Index::recount(&mut self.ordered_for, None, (flag, kind));
        }
    }

    pub(crate) fn add_move(&mut self, at: u32, done: &LicenseChange) {
        self.moves_of.entry(done.license).or_default().push(at);
        if let ChangeDetail::Plan { add_ons, .. } = &done.detail {
            self.add_ons.extend(add_ons.iter().cloned());
        }
        if let LicenseMove::Transferred { from, .. } = done.what {
            self.owners_before.insert((done.license, from));
        }
    }

    pub(crate) fn owned_before(&self, license: &LicenseId, device: &DeviceId) -> bool {
        self.owners_before.contains(&(*license, *device))
    }

    /// Marks an operation as complete. Returns true if it was incomplete until now.
    pub(crate) fn settle(&mut self, at: u32, kind: OperationKind) -> bool {
        let was_unsettled = self.unsettled.remove(&at);
        if was_unsettled {
            Index::recount(&mut self.unsettled_count, Some(kind), None);
        }
        was_unsettled
    }

    /// Moves one item from one count to another; zero counts are not kept.
    pub(crate) fn recount<K: Ord>(
        counts: &mut BTreeMap<K, u32>,
        from: impl Into<Option<K>>,
        to: impl Into<Option<K>>,
    ) {
        if let Some(from) = from.into()
            && let Some(count) = counts.get_mut(&from)
        {
            *count -= 1;
            if *count == 0 {
                counts.remove(&from);
            }
        }
        if let Some(to) = to.into() {
            *counts.entry(to).or_default() += 1;
        }
    }
}

impl State {
    /// Finds a device in one of the indices of factory data; `key_of` reads that index's key.
    pub(crate) fn find_device<K: Key>(
        &self,
        index: &HashIndex<K, Slot>,
        key: &K,
        key_of: impl Fn(&FactoryData) -> K,
    ) -> Option<DeviceHandle> {
        let key_at = |slot| self.records.get(slot).map(|record| key_of(&record.factory));
        self.handle(index.find(key, key_at)?)
    }

    pub(crate) fn code_digest_at(&self, at: u32) -> Option<CodeDigest> {
        self.codes.get(at).map(|code| code.digest)
    }

    /// The ID of the license at this index.
    pub(crate) fn id_of_license(&self, at: u32) -> Option<LicenseId> {
        self.codes.get(self.licenses.get(at)?.code).map(|code| license_id(&code.digest))
    }

    /// The code that was sold: for a reissued code the one that created the license, else the code itself.
    pub(crate) fn code_sold(&self, code: u32) -> u32 {
        match self.codes.get(code).map(|code| code.status) {
            Some(CodeStatus::Used(license) | CodeStatus::Replaced(license)) => {
                self.licenses.get(license).map_or(code, |license| license.code)
            }
            Some(CodeStatus::Unused | CodeStatus::Void | CodeStatus::ToppedUp(_)) | None => code,
        }
    }
}

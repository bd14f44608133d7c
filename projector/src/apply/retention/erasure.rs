//! Erases the text and the network digests that belong to a customer's licenses and devices. Service continues.

use super::legacy;
use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::audit::AuditRecord;
use crate::state::case::Case;
use crate::state::erasures::Owner;
use crate::state::handle::DeviceHandle;
use crate::state::index::Index;
use crate::state::ledger::{Origin, is_import};
use crate::state::license::{code_of, license_id};
use crate::state::networks::Network;
use crate::state::service_addresses::ServiceAddresses;
use crate::vocabulary::LicenseMove;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{AddressDigest, CodeDigest, CustomerDigest, DeviceId, LicenseId, LogIndex};
use events::vocabulary::CustomerErased;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::operation::Cause;
use events::vocabulary::retention::ReferenceKey;
use std::collections::BTreeSet;

pub(crate) const ERASED: &str = "(erased)";

impl WorkingState {
    /// The devices that have or had a license.
    pub(crate) fn devices_of_license(&self, at: u32) -> impl Iterator<Item = DeviceId> {
        let former = self.changes_of(at).filter_map(|change| match change.what {
            LicenseMove::Transferred { from, .. } => Some(from),
            _ => None,
        });
        former.chain(self.device_of_license(at))
    }

    /// The license's own code, and those that have changed it.
    fn codes_of_license(&self, at: u32) -> impl Iterator<Item = CodeDigest> {
        let others = self.changes_of(at).filter_map(|change| change.detail.code());
        others.chain(self.id_of_license(at).map(|id| code_of(&id)))
    }

    /// Makes a change of an erased license comparable with its ledger.
    pub(crate) fn conceal_reference(&self, at: u32, change: &mut LedgerChange) {
        self.conceal_former_reference(at, change);
        let key = self
            .additions
            .retention
            .reference_key
            .filter(|_| self.account(at).is_some_and(|it| it.is_erased));
        let reference = match change {
            LedgerChange::RecordPeriod(period) => &mut period.reference,
            LedgerChange::PayPeriod { reference, .. }
            | LedgerChange::AddCredit { reference, .. }
            | LedgerChange::Refund { reference }
            | LedgerChange::PlaceHold { reference: Some(reference), .. }
            | LedgerChange::LiftHold { reference: Some(reference), .. } => reference,
            _ => return,
        };
        // The references that the projector made up stay as they are.
        if let Some(key) = key
            && !self.ledger(at).facts().any(|fact| fact.payment_reference() == Some(reference))
        {
            conceal(&key, reference);
        }
    }
}

/// The projector finds the payments of codes and imports by their references, which name nobody.
pub(super) fn conceal(key: &ReferenceKey, reference: &mut String) {
    if !is_import(reference) && reference.parse::<LicenseId>().is_err() {
        key.conceal(reference);
    }
}

pub(crate) fn erase(text: &mut String) {
    if !text.is_empty() {
        *text = ERASED.to_owned();
    }
}

fn erase_cause(cause: Option<&mut Cause>) {
    if let Some(Cause::Operator { reason, .. }) = cause {
        erase(reason);
    }
}

pub(super) fn erase_reasons_of_case(case: &mut Case) {
    let approvals = case.ask.iter_mut().flat_map(|ask| &mut ask.given).map(|it| &mut it.reason);
    approvals.chain(case.decided.as_mut().map(|it| &mut it.reason)).for_each(erase);
}

/// A digest that no customer has, from the index of the erasure and a serial number.
pub(super) fn pseudonym(index: LogIndex, number: u128) -> CustomerDigest {
    let serial = (u128::from(index) << 16 | number).to_le_bytes();
    CustomerDigest::from_bytes(std::array::from_fn(|at| serial[at]))
}

/// The index in a [`pseudonym`]. For a real digest, it is far beyond the end of any log.
pub(super) fn erasure_of_pseudonym(digest: CustomerDigest) -> Option<LogIndex> {
    let serial = digest.as_bytes().iter().rfold(0, |serial: u128, byte| serial << 8 | u128::from(*byte));
    LogIndex::try_from(serial >> 16).ok()
}

/// Applies an erasure that is not the next entry, to a copy of the state that is only read.
pub(crate) fn erase_unlogged(state: &mut WorkingState, index: LogIndex, erasure: &CustomerErased) {
    let stamp = state.stamp;
    Step::begin(state, index, stamp).customer_erased(erasure);
}

impl Step<'_> {
    pub(crate) fn customer_erased(&mut self, event: &CustomerErased) -> Outcome {
        let retention = &mut self.state.additions.retention;
        let key = *retention.reference_key.get_or_insert(event.key);
        // The horizon must pass an erasure only at a segment boundary.
        if retention.boundaries.is_empty() {
            retention.boundaries.push_back((self.index, self.now));
        }
        let licenses =
            BTreeSet::from_iter(event.licenses.iter().filter_map(|id| self.state.license_by_id(id)));
        let named_tenures = event.licenses.iter().filter_map(|id| self.state.additions.tenures.get(id));
        let customers = licenses.iter().filter_map(|at| self.state.customer_of(*at));
        let customers = BTreeSet::from_iter(customers.chain(named_tenures.map(|it| it.customer)));
        let tenures = self.take_tenures(&customers);
        let with_former = &licenses | &tenures.iter().map(|it| it.license).collect();
        let mut devices = BTreeSet::from_iter(event.devices.iter().copied());
        devices.extend(with_former.iter().flat_map(|at| self.state.devices_of_license(*at)));
        let entries =
            with_former.iter().flat_map(|at| self.state.changes_of(*at)).map(|it| it.index).collect();
        let mut codes = BTreeSet::from_iter(event.licenses.iter().map(code_of));
        codes.extend(licenses.iter().flat_map(|at| self.state.codes_of_license(*at)));
        for code in Vec::from_iter(codes.iter().filter_map(|code| self.state.code_at(code))) {
            self.conceal_order_reference(code, &key);
        }
        codes.extend(tenures.iter().flat_map(|it| self.state.codes_of_license(it.license)));
        self.list_erasure(&customers, &codes, &devices);
        self.erase_from_rules(customers, &with_former, &devices);
        licenses.iter().for_each(|at| self.erase_license(*at, &key));
        tenures.iter().for_each(|tenure| self.erase_tenure(tenure, &key));
        for device in &devices {
            let Some(handle) = self.state.handle_of(device) else { continue };
            self.erase_device_reasons(*device, handle);
            // A terminal that was resold has its new owner's label and networks.
            let license = self.state.record(handle).license;
            if event.devices.contains(device) || license.is_none_or(|at| licenses.contains(&at)) {
                self.forget_label_and_networks(handle);
            }
        }
        let ids = with_former.iter().filter_map(|at| self.state.id_of_license(*at));
        let ids = event.licenses.iter().copied().chain(ids).map(|id| id.to_string());
        let names = ids.chain(codes.iter().map(ToString::to_string)).collect();
        self.erase_write_reasons(&devices, &names, entries);
        if !legacy::keeps_indirect_reasons(self.state) {
            self.state.erase_indirect_reasons();
        }
        Outcome::Accepted
    }

    /// A late webhook still finds its license by the digest.
    pub(super) fn conceal_order_reference(&mut self, code: u32, key: &ReferenceKey) {
        if let Some(mut reference) = self.state.references.get(code).map(str::to_owned) {
            key.conceal(&mut reference);
            self.refer(code, &reference);
        }
    }

    fn list_erasure(
        &mut self,
        customers: &BTreeSet<CustomerDigest>,
        codes: &BTreeSet<CodeDigest>,
        devices: &BTreeSet<DeviceId>,
    ) {
        let mut owners = Vec::from_iter(customers.iter().copied().map(Owner::customer));
        owners.extend(codes.iter().map(license_id).map(Owner::License));
        owners.extend(devices.iter().copied().map(Owner::Device));
        match legacy::unstored_erasures_mut(self.state) {
            Some(erasures) => erasures.add(self.index, owners),
            None => self.state.additions.erasures.add(self.index, owners),
        }
    }

    fn erase_license(&mut self, at: u32, key: &ReferenceKey) {
        let WorkingState { stored, index, .. } = &mut *self.state;
        index.customers.rename(&mut stored.additions.billing.customers, at, "");
        stored.change_account(at, |account| account.is_erased = true);
        self.erase_license_text(at, LogIndex::MAX, key);
    }

    /// Erases all reasons, and the references that the ledger has had since `until` or earlier.
    pub(super) fn erase_license_text(&mut self, at: u32, until: LogIndex, key: &ReferenceKey) {
        // The projector has made up the references of these pauses, and recognizes them by that.
        let holds = self.state.stored_ledger(at).map(|ledger| ledger.holds()).unwrap_or_default();
        let separate = holds.into_iter().filter(|hold| self.state.is_separate_pause(&hold.id));
        let mut own = BTreeSet::from_iter(separate.filter_map(|hold| hold.id.reference));
        let WorkingState { stored, index, .. } = &mut *self.state;
        for number in stored.id_of_license(at).and_then(|id| index.moves_of.get(&id)).into_iter().flatten() {
            if let Some(change) = stored.moves.get_mut(*number) {
                erase(&mut change.reason);
            }
        }
        if let Some(mut ledger) = stored.stored_ledger(at) {
            let derived = ledger.entries.iter().filter(|entry| entry.origin != Origin::Stated);
            own.extend(derived.filter_map(|entry| entry.fact.payment_reference().map(str::to_owned)));
            let early = ledger.entries.iter_mut().filter(|entry| entry.index <= until);
            let erased =
                &early.filter_map(|entry| entry.fact.reference_mut().cloned()).collect::<BTreeSet<_>>()
                    - &own;
            let references = ledger.entries.iter_mut().filter_map(|entry| entry.fact.reference_mut());
            references.filter(|it| erased.contains(*it)).for_each(|reference| conceal(key, reference));
            stored.change_account(at, |account| account.ledger = ledger.pack());
        }
        self.license_changed(at);
    }

    fn erase_device_reasons(&mut self, device: DeviceId, handle: DeviceHandle) {
        let WorkingState { stored, index, .. } = &mut *self.state;
        for at in index.operations_of.get(&device).into_iter().flatten() {
            erase_cause(stored.operations.get_mut(*at).map(|command| &mut command.cause));
        }
        let name = device.to_string();
        erase_cause(stored.bans.cause_at_gate_mut(&name));
        if stored.theft(handle).is_some()
            && let Some(theft) = stored.record_mut(handle).incidents.theft.as_mut()
        {
            erase(&mut theft.reason);
        }
        let source = stored.sources.get(stored.row(handle).source);
        let own_source = source
            .filter(|it| it.name.at_gate() == Some(&name))
            .map(|it| FlagSubject::Source(it.name.clone()));
        let record = FlagSubject::Record(stored.record(handle).factory.record);
        for subject in [Some(FlagSubject::Device(device)), own_source, Some(record)].iter().flatten() {
            if let Some(allowance) = stored.detection.allowed.get_mut(subject) {
                erase(&mut allowance.reason);
            }
            stored.detection.counts.values_mut().for_each(|groups| groups.empty(subject));
            for at in index.flags_of.get(subject).into_iter().flatten() {
                if let Some(case) = index.reactions.cases.get(at).and_then(|case| stored.cases.get_mut(*case))
                {
                    erase_reasons_of_case(case);
                }
                let Some(flag) = stored.flags.get_mut(*at) else { continue };
                let reviews = flag.cleared.iter_mut().chain(flag.confirmed.as_deref_mut());
                reviews
                    .filter(|it| it.by != crate::apply::decide::POLICY)
                    .for_each(|review| erase(&mut review.reason));
                if let Some(found) = &mut flag.found {
                    for network in found.members.extract_if(.., |it| it.who.parse::<AddressDigest>().is_ok())
                    {
                        found.says = found.says.replace(&network.who, ERASED);
                    }
                }
            }
        }
    }

    pub(super) fn forget_label_and_networks(&mut self, handle: DeviceHandle) {
        let WorkingState { stored, index, .. } = &mut *self.state;
        index.labels.rename(&mut stored.labels, handle.slot(), "");
        stored.set_network_facts(handle, Default::default());
        let (row, record) = stored.device_mut(handle);
        let network = *std::mem::take(&mut row.places).here();
        Index::recount(&mut index.addresses, (network != Network::default()).then_some(network), None);
        if record.incidents.service_addresses != ServiceAddresses::EMPTY
            || !record.incidents.dispute.holders.is_empty()
            || record.incidents.dispute.evidence.sighting.is_some()
        {
            record.incidents.service_addresses = ServiceAddresses::EMPTY;
            record.incidents.dispute.evidence.sighting = None;
            for holder in record.incidents.dispute.holders.iter_mut() {
                (holder.row.places, holder.evidence.sighting) = (row.places, None);
            }
        }
        self.device_changed(handle);
    }

    /// Erases the reasons of audit records and bulk changes.
    fn erase_write_reasons(
        &mut self,
        devices: &BTreeSet<DeviceId>,
        names: &BTreeSet<String>,
        mut entries: BTreeSet<LogIndex>,
    ) {
        let handles = devices.iter().filter_map(|device| self.state.handle_of(device));
        let slots = BTreeSet::from_iter(handles.map(DeviceHandle::slot));
        let matches = |record: &AuditRecord| {
            entries.contains(&record.index)
                || names.contains(&*record.about)
                || record.devices.iter().any(|device| devices.contains(device))
        };
        let additions = &mut self.state.additions;
        let audited = Vec::from_iter(
            additions.audit.logins.values_mut().flat_map(|login| login.replace_reasons(matches, ERASED)),
        );
        entries.extend(audited);
        for change in &mut additions.large_changes.all {
            if change.entries.iter().any(|index| entries.contains(index))
                || change.hits.named.iter().any(|slot| slots.contains(slot))
            {
                let signatures =
                    [&mut change.asked].into_iter().chain(&mut change.confirmed).chain(&mut change.ended);
                signatures.for_each(|signature| erase(&mut signature.reason));
            }
        }
    }
}

//! Decides which text of an earlier entry is erased, and removes it from the entry's events.
//!
//! An erasure covers what entries up to its own say about its licenses, codes, devices and customers. Later text stays.

use super::erasure::{ERASED, conceal, erase, erasure_of_pseudonym};
use super::legacy;
use crate::apply::working_state::WorkingState;
use crate::state::erasures::{Erasures, Owner};
use crate::state::license::license_id;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{AddressDigest, CustomerDigest, DeviceId, LogIndex};
use events::vocabulary::description::Subject;
use events::vocabulary::network::NetworkFacts;
use events::vocabulary::{
    AllowanceEnded, CodeReplaced, CodeRestored, CodeVoided, CustomerSet, Event, LargeChangeConfirmed,
    LargeChangeRejected, LargeChangeUndone, LedgerChanged, LicenseCreated, SubjectAllowed,
};
use std::collections::BTreeSet;

/// Takes the place of an erased network digest.
const NO_NETWORK: [u8; AddressDigest::BYTES] = [0; AddressDigest::BYTES];

impl WorkingState {
    pub(crate) fn erasures(&self) -> &Erasures {
        legacy::unstored_erasures(self).unwrap_or(&self.additions.erasures)
    }

    /// Removes the erased text from the events of the entry at `index`.
    pub(crate) fn conceal_events(&self, index: LogIndex, events: &mut [Event]) {
        if index > self.erasures().last {
            return;
        }
        let mut networks = BTreeSet::new();
        let mut has_erased_reason = false;
        for event in events.iter_mut() {
            self.conceal_per_device(index, event, &mut networks);
            self.conceal_former_customer(index, event);
            if self.is_event_erased(event, index) {
                has_erased_reason |= event.reason_mut().map(erase).is_some();
                self.conceal_names(index, event);
            }
        }
        // These events repeat the text of the ones that they accompany.
        for event in events {
            match event {
                Event::WriteGuarded(_) | Event::LargeChangeConfirmed(_) | Event::LargeChangeUndone(_)
                    if has_erased_reason =>
                {
                    event.reason_mut().into_iter().for_each(erase);
                }
                Event::NetworksDescribed(event) => {
                    for entry in event.entries.iter_mut().filter(|entry| networks.contains(&entry.address)) {
                        entry.address = AddressDigest::from_bytes(NO_NETWORK);
                        entry.facts = NetworkFacts::default();
                    }
                }
                _ => {}
            }
        }
    }

    /// Whether what the entry at `index` says about this subject is erased.
    pub(crate) fn is_erased(&self, subject: &FlagSubject, index: LogIndex) -> bool {
        let covers = |owner| self.erasures().covers(owner, index);
        match subject {
            FlagSubject::License(license) => covers(Owner::License(*license)),
            FlagSubject::Code(code) => {
                let license = self.resolve_license(Subject::Code(code)).and_then(|at| self.id_of_license(at));
                license.into_iter().chain([license_id(code)]).map(Owner::License).any(covers)
            }
            FlagSubject::Record(record) => {
                self.handle_of_record(record).is_some_and(|it| covers(Owner::Device(self.device_at(it))))
            }
            FlagSubject::Customer(customer) => self.is_customer_erased(*customer, index),
            other => other.device().map(Owner::Device).is_some_and(covers),
        }
    }

    pub(super) fn is_subject_erased(&self, subject: Subject<'_>, index: LogIndex) -> bool {
        let subject = match subject {
            Subject::Device(device) | Subject::Recipient(device) => Some(FlagSubject::Device(device)),
            Subject::License(license) => Some(FlagSubject::License(license)),
            Subject::Code(code) => Some(FlagSubject::Code(*code)),
            Subject::Flag(flag) => self.index.flags.get(&flag).and_then(|at| self.subject_of(*at)),
            Subject::Case(case) => self.cases.get(case).and_then(|case| self.subject_of(case.flag)),
            Subject::Source(source) => Some(FlagSubject::Source(source.clone())),
            Subject::OtpRecord(record) => Some(FlagSubject::Record(*record)),
        };
        subject.is_some_and(|subject| self.is_erased(&subject, index))
    }

    /// Replaces the subject of an exemption, if it is the digest of an erased customer.
    pub(super) fn conceal_customer(&self, subject: &mut String, index: LogIndex) {
        if matches!(subject.parse(), Ok(FlagSubject::Customer(it)) if self.is_customer_erased(it, index)) {
            *subject = format!("customer {ERASED}");
        }
    }

    fn is_customer_erased(&self, customer: CustomerDigest, index: LogIndex) -> bool {
        let erasures = self.erasures();
        let subject = FlagSubject::Customer(customer);
        // An erasure leaves neither flags nor an exemption under the digest.
        let is_in_use =
            self.index.flags_of.contains_key(&subject) || self.detection.allowed.contains_key(&subject);
        erasures.covers(Owner::customer(customer), index)
            || erasure_of_pseudonym(customer).is_some_and(|erased| (index..=erasures.last).contains(&erased))
            || (index <= erasures.last_of_unknown_customers && !is_in_use)
    }

    fn is_event_erased(&self, event: &Event, index: LogIndex) -> bool {
        // The descriptions of these events lack their subjects, which would change the audit log.
        match event {
            Event::CodeVoided(CodeVoided { code, .. }) | Event::CodeRestored(CodeRestored { code, .. }) => {
                self.is_subject_erased(Subject::Code(code), index)
            }
            Event::CodeReplaced(CodeReplaced { code, new, .. }) => {
                [code, new].into_iter().any(|code| self.is_subject_erased(Subject::Code(code), index))
            }
            Event::SubjectAllowed(SubjectAllowed { subject, .. })
            | Event::AllowanceEnded(AllowanceEnded { subject, .. }) => {
                subject.parse().is_ok_and(|subject| self.is_erased(&subject, index))
            }
            Event::LargeChangeConfirmed(LargeChangeConfirmed { large_change, .. })
            | Event::LargeChangeRejected(LargeChangeRejected { large_change, .. })
            | Event::LargeChangeUndone(LargeChangeUndone { large_change, .. }) => {
                let mut changes = self.additions.large_changes.all.iter();
                changes.any(|change| change.id == *large_change && change.asked.reason == ERASED)
            }
            _ => event.description().subjects.into_iter().any(|it| self.is_subject_erased(it, index)),
        }
    }

    /// The state has no record of the handovers before feature level 16, so their events are recognized by the name.
    fn conceal_former_customer(&self, index: LogIndex, event: &mut Event) {
        if let Event::LicenseCreated(LicenseCreated { customer, .. })
        | Event::CustomerSet(CustomerSet { customer, .. }) = event
            && let Some(key) = self.additions.customer_key.or(self.unlogged_customer_key)
            && self.erasures().covers(Owner::customer(key.digest(customer)), index)
            && self.index.customers.find(&self.additions.billing.customers, customer, 0).next().is_none()
        {
            erase(customer);
        }
    }

    /// Whether the event names the present customer of a license from which only a former one was erased.
    fn is_buyer(&self, event: &CustomerSet) -> bool {
        let at =
            self.license_by_id(&event.license).filter(|at| self.account(*at).is_some_and(|it| !it.is_erased));
        at.and_then(|at| self.additions.billing.customers.get(at)) == Some(&event.customer)
    }

    /// Replaces customers, and gives references the digests that the state has.
    fn conceal_names(&self, index: LogIndex, event: &mut Event) {
        let Some(key) = &self.additions.retention.reference_key else { return };
        match event {
            Event::CustomerSet(event) if !self.is_buyer(event) => erase(&mut event.customer),
            Event::ReferenceSet(event) if !event.reference.is_empty() => key.conceal(&mut event.reference),
            Event::LicenseCreated(event) => {
                erase(&mut event.customer);
                if !event.reference.is_empty() {
                    key.conceal(&mut event.reference);
                }
            }
            Event::LedgerChanged(LedgerChanged { license, change, .. }) => {
                let ledger = self.license_by_id(license).map(|at| self.ledger(at));
                // What the ledger still has was made up by the projector.
                let is_kept = |reference: &str| {
                    ledger.iter().any(|it| it.facts().any(|fact| fact.payment_reference() == Some(reference)))
                };
                if let Some(reference) = change.reference_mut().filter(|it| !is_kept(it)) {
                    conceal(key, reference);
                }
            }
            Event::SubjectAllowed(SubjectAllowed { subject, .. })
            | Event::AllowanceEnded(AllowanceEnded { subject, .. }) => self.conceal_customer(subject, index),
            _ => {}
        }
    }

    /// Handles the events that have a label or a network for each device. Adds the erased networks to `networks`.
    fn conceal_per_device(&self, index: LogIndex, event: &mut Event, networks: &mut BTreeSet<AddressDigest>) {
        let is_erased = |device: DeviceId| self.erasures().covers(Owner::Device(device), index);
        let mut conceal = |network: &mut AddressDigest| {
            networks.insert(std::mem::replace(network, AddressDigest::from_bytes(NO_NETWORK)));
        };
        match event {
            Event::UnitsLabelled(event) => {
                event.labels.iter_mut().filter(|it| is_erased(it.device)).for_each(|it| erase(&mut it.label));
            }
            Event::ConnectionSeen(event) if is_erased(event.device) => {
                conceal(&mut AddressDigest::from_bytes(event.network));
                event.network = NO_NETWORK;
            }
            Event::UsageReported(event) => {
                let erased = event.entries.iter_mut().filter(|it| is_erased(it.device));
                erased.for_each(|it| conceal(&mut it.address));
            }
            Event::ServiceAddressesSeen(event) => {
                let erased = event.entries.iter_mut().filter(|it| is_erased(it.device));
                erased.for_each(|it| conceal(&mut it.address));
            }
            _ => {}
        }
    }
}

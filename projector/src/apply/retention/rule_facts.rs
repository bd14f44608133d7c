//! Erases a customer's digest and network facts from buckets, flags and exemptions.

use super::erasure::{ERASED, erase, pseudonym};
use super::legacy;
use crate::apply::decide::POLICY;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Field, Value};
use crate::vocabulary::subject::FlagSubject;
use events::ids::{AddressDigest, CustomerDigest, DeviceId};
use events::vocabulary::network::{Country, NetworkKind};
use std::collections::BTreeSet;

impl Step<'_> {
    pub(super) fn erase_from_rules(
        &mut self,
        customers: BTreeSet<CustomerDigest>,
        licenses: &BTreeSet<u32>,
        devices: &BTreeSet<DeviceId>,
    ) {
        if legacy::erases_nothing_from_rules(self.state) {
            return;
        }
        let mut subjects = Vec::from_iter(
            licenses.iter().filter_map(|at| self.state.id_of_license(*at)).map(FlagSubject::License),
        );
        subjects.extend(devices.iter().copied().map(FlagSubject::Device));
        subjects.extend(customers.iter().copied().map(FlagSubject::Customer));
        subjects.iter().for_each(|subject| self.erase_facts_of(subject));
        let index = self.index;
        let mut pseudonyms = (0..).map(|number| pseudonym(index, number));
        for (customer, anonymous) in customers.into_iter().zip(&mut pseudonyms) {
            self.anonymize(customer, anonymous);
        }
        for (device, anonymous) in devices.iter().zip(pseudonyms) {
            self.erase_from_networks(*device, anonymous);
        }
    }

    /// Being a member of a network's bucket or flag shows where the terminal was.
    fn erase_from_networks(&mut self, device: DeviceId, anonymous: CustomerDigest) {
        if let Some(handle) = self.state.handle_of(&device) {
            self.state.forget_provider_changes(handle);
        }
        let WorkingState { stored, index, .. } = &mut *self.state;
        for rule in index.rules.iter().flat_map(|rules| rules.iter()) {
            if matches!(rule.group_by, Field::Address | Field::Country | Field::Asn)
                && let Some(groups) = stored.detection.counts.get_mut(&rule.name)
            {
                groups.anonymize_member(FlagSubject::Device(device), device.as_bytes(), anonymous);
            }
        }
        self.erase_member(&device.to_string(), |subject| {
            matches!(subject, FlagSubject::Address(_) | FlagSubject::Country(_) | FlagSubject::Asn(_))
        });
    }

    fn erase_facts_of(&mut self, subject: &FlagSubject) {
        let WorkingState { stored, index, .. } = &mut *self.state;
        stored.detection.forget(subject);
        stored.detection.allowed.get_mut(subject).into_iter().for_each(|it| erase(&mut it.reason));
        for at in index.flags_of.get(subject).into_iter().flatten() {
            let Some(flag) = stored.flags.get_mut(*at) else { continue };
            let reviews = flag.cleared.iter_mut().chain(flag.confirmed.as_deref_mut());
            reviews.filter(|it| it.by != POLICY).for_each(|review| erase(&mut review.reason));
            if let Some(found) = &mut flag.found {
                found.members.retain(|it| !is_network_fact(&it.who));
                found.observations.iter_mut().for_each(|it| (it.country, it.asn) = (None, None));
            }
        }
    }

    /// The customer's flags stay, under a digest that no reference has.
    fn anonymize(&mut self, customer: CustomerDigest, anonymous: CustomerDigest) {
        let [old, new] = [customer, anonymous].map(FlagSubject::Customer);
        self.forget_escalations(&old, None);
        let WorkingState { stored, index, .. } = &mut *self.state;
        stored.detection.allowed.remove(&old);
        stored.detection.counts.values_mut().for_each(|groups| groups.erase_customer(customer, anonymous));
        for awaited in stored.detection.awaited.values_mut() {
            awaited.pending.change_containing(customer.as_bytes(), |counted| match counted.group == old {
                true => counted.group = new.clone(),
                false => counted.distinct = Some(Value::Subject(new.clone())),
            });
        }
        for at in index.flags_of.remove(&old).unwrap_or_default() {
            let Some(flag) = stored.flags.get_mut(at) else { continue };
            let is_open = flag.cleared.is_none();
            if is_open {
                index.close_flag(flag);
            }
            flag.subject = new.clone();
            index.add_flag(at, flag.id, &new);
            if is_open {
                index.open_flag(flag, at);
            }
        }
        self.erase_member(&old.name(), |_| true);
    }

    fn erase_member(&mut self, name: &str, from: fn(&FlagSubject) -> bool) {
        let stored = &mut self.state.stored;
        for at in Vec::from_iter(
            stored
                .flags
                .numbered_from(0)
                .filter(|(_, flag)| from(&flag.subject) && flag.names(name))
                .map(|(at, _)| at),
        ) {
            let Some(flag) = stored.flags.get_mut(at) else { continue };
            let Some(found) = flag.found.as_deref_mut() else { continue };
            for member in found.members.iter_mut().filter(|it| it.who == name) {
                // The same index in the device's history would identify the member.
                flag.evidence.retain(|index| *index != member.index || *index == flag.raised);
                found.observations.retain(|it| it.index != member.index);
                member.index = flag.raised;
                member.who = ERASED.to_owned();
            }
        }
    }
}

pub(crate) fn is_network_fact(text: &str) -> bool {
    text.parse::<AddressDigest>().is_ok()
        || text.parse::<NetworkKind>().is_ok()
        || text.parse::<Country>().is_ok_and(|country| country.as_str() == text)
        || text.strip_prefix("AS").is_some_and(|number| number.parse::<u32>().is_ok())
}

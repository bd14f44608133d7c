//! Finds the facts that a rule needs and a signal or a cluster lacks, so that a back-test can say what it could not test,
//! and the list of rules which of them cannot fire.

use super::{Conditions, Rule};
use crate::rules::signal::{Field, NetworkChangeKind, Signal, SignalKind, Value};
use events::vocabulary::network::{NetworkFacts, NetworkKind};
use std::collections::BTreeSet;

/// The facts about networks that a cluster can learn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AvailableFacts {
    /// The addresses of NATS logins, which only the auth callout reports.
    pub login_addresses: bool,
    pub countries: bool,
    pub asns: bool,
    pub kinds: BTreeSet<NetworkKind>,
}

impl AvailableFacts {
    /// Adds the facts that are known about one network.
    pub fn add(&mut self, facts: NetworkFacts) {
        self.countries |= facts.country.is_some();
        self.asns |= facts.asn.is_some();
        self.kinds.extend(facts.kind);
    }

    /// The fact without which this field of a signal never has this value, or any value.
    fn lacks(&self, signal: SignalKind, field: Field, value: Option<&Value>) -> Option<Field> {
        let field = value.and_then(|value| implied_by(field, value)).unwrap_or(field);
        let is_wanted = |kind: &NetworkKind| value.is_none_or(|it| *it == Value::Word(kind.to_string()));
        // The projector infers fixed lines from changes of provider or country.
        let is_inferred = signal == SignalKind::NetworkChanged;
        let is_available = match field {
            Field::Country => self.countries,
            Field::Asn => self.asns,
            Field::Network if is_inferred && is_wanted(&NetworkKind::Fixed) => self.countries || self.asns,
            Field::Network => self.kinds.iter().any(is_wanted),
            _ => true,
        };
        let needs_login = match signal {
            SignalKind::NetworkChanged => true,
            // These can have the address that an authorizer has reported.
            _ if signal.is_usage() || signal == SignalKind::Flag => false,
            _ => field == Field::Address || field.is_network_fact(),
        };
        if needs_login && !self.login_addresses {
            Some(Field::Address)
        } else {
            (!is_available).then_some(field)
        }
    }
}

impl Rule {
    /// The facts whose absence keeps the rule from ever raising a flag.
    #[must_use]
    pub fn unavailable_facts(&self, available: &AvailableFacts) -> BTreeSet<Field> {
        let fields = self.except.iter().map(|(field, _)| *field).filter(|field| field.is_network_fact());
        let fields = fields.chain(self.distinct).chain(self.keys());
        let mut missing = BTreeSet::from_iter(fields.filter_map(|it| available.lacks(self.on, it, None)));
        let after = self.after.iter().map(|it| (it.signal, &it.conditions));
        for (signal, conditions) in after.chain([(self.on, &self.conditions)]) {
            for (field, values) in conditions {
                // One possible value satisfies a condition.
                let lacking = values.iter().map(|value| available.lacks(signal, *field, Some(value)));
                missing.extend(lacking.collect::<Option<Vec<_>>>().unwrap_or_default());
            }
        }
        missing
    }

    pub(crate) fn reads_network_facts(&self) -> bool {
        self.conditions.iter().flat_map(needs).chain(self.fields_named()).any(Field::is_network_fact)
    }

    /// Returns `None` if the known facts already show that the signal is irrelevant.
    pub(crate) fn missing_facts(&self, signal: &Signal) -> Option<BTreeSet<Field>> {
        let is_missing = |field: &Field| is_optional(*field) && signal.value(*field).is_none();
        let mut uses = [(self.on, &self.conditions)]
            .into_iter()
            .chain(self.others().map(|it| (it.signal, &it.conditions)));
        let may_match = |conditions: &Conditions| {
            conditions.iter().all(|it| self.holds(it, signal) || needs(it).any(|field| is_missing(&field)))
        };
        let (_, conditions) =
            uses.find(|(kind, conditions)| *kind == signal.kind && may_match(conditions))?;
        let used = self.fields_used().filter(|(kind, _)| *kind == signal.kind).map(|(_, field)| field);
        Some(used.chain(conditions.iter().flat_map(needs)).filter(is_missing).collect())
    }
}

/// Whether the fact depends on the version and the setup of the cluster that wrote the history.
const fn is_optional(field: Field) -> bool {
    field.is_network_fact() || matches!(field, Field::Address | Field::Customer | Field::Caller | Field::Role)
}

fn needs((field, values): &(Field, Vec<Value>)) -> impl Iterator<Item = Field> {
    values.iter().filter_map(|value| implied_by(*field, value)).chain([*field])
}

/// The network fact from which this value is derived.
fn implied_by(field: Field, value: &Value) -> Option<Field> {
    let (Field::Change, Value::Word(word)) = (field, value) else { return None };
    match NetworkChangeKind::named(word)? {
        NetworkChangeKind::Provider => Some(Field::Asn),
        NetworkChangeKind::Country => Some(Field::Country),
        NetworkChangeKind::First | NetworkChangeKind::Address => None,
    }
}

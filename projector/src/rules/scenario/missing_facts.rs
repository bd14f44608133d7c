//! Finds the facts that a rule needs and a signal lacks, so that a back-test can say what it could not test.

use super::{Conditions, Scenario};
use crate::rules::signal::{Field, NetworkChangeKind, Signal, Value};
use std::collections::BTreeSet;

impl Scenario {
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
    let implied = values.iter().filter(|_| *field == Field::Change).filter_map(|value| {
        let Value::Word(word) = value else { return None };
        match NetworkChangeKind::named(word)? {
            NetworkChangeKind::Provider => Some(Field::Asn),
            NetworkChangeKind::Country => Some(Field::Country),
            NetworkChangeKind::First | NetworkChangeKind::Address => None,
        }
    });
    implied.chain([*field])
}

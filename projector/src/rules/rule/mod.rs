//! Rules: detection rules as data. Each has a leaky bucket over signals for every group.
//!
//! ```text
//!   TOML ─read─▶ RuleSet ─text─▶ ScenariosAdopted ─▶ every node reads the same text at the same index
//!   signal ─▶ each rule: on? where? after? without? ─▶ its group's bucket ─▶ overflow ─▶ flag
//! ```
//!
//! Every rule sees every signal, in any order. Its memory is bounded, see [`limits`].

pub(crate) mod alteration;
pub mod cases;
pub(crate) mod compare;
mod legacy;
mod loops;
mod missing_facts;
mod read;
pub(crate) mod set;
pub(crate) mod shipped;
mod text;
pub(crate) mod titles;

pub use compare::OtherSignal;
pub use missing_facts::AvailableFacts;

use super::signal::{Field, Signal, SignalKind, Value};
use crate::vocabulary::FlagClass;
use events::vocabulary::shared::FlagKind;
use serde::Serialize;
use std::collections::BTreeMap;

/// Limits on rules, which bound their memory and processing time.
pub mod limits {
    /// Rules of one set.
    pub const RULES_MAX: usize = 128;
    /// Rules with `raises`. Released command lines read no more than this.
    pub const RELEASED_RULES_MAX: usize = 64;
    /// The text of one set, in bytes.
    pub const TEXT_BYTES_MAX: usize = events::limits::RULES_BYTES_MAX;
    /// The capacity of a bucket.
    pub const CAPACITY_MAX: u32 = 1_000_000;
    /// The capacity of a bucket that counts distinct values.
    pub const DISTINCT_MAX: u32 = 256;
    /// Memory slots of a rule whose groups are not bounded by the fleet. Each group uses one, plus one for each
    /// further value that it stores.
    pub const PLACES_MAX: usize = 8_192;
    /// The bucket capacity per active device.
    pub const PER_DEVICE_MAX: u32 = 1_000;
    /// From one second to a year.
    pub const LEAK_MILLIS_MIN: u64 = 1_000;
    pub const LEAK_MILLIS_MAX: u64 = 366 * 86_400_000;
    /// The maximum number of fields in one `where`, and of values in one field. The latter is enough to list the
    /// terminals of a stolen pallet.
    pub const CONDITIONS_MAX: usize = 8;
    pub const VALUES_MAX: usize = 1_000;
    /// Characters of a name, and of a rule's descriptive texts.
    pub const NAME_CHARS_MAX: usize = 64;
    pub const WORDS_CHARS_MAX: usize = 200;
    /// Characters of a `title`.
    pub const TITLE_CHARS_MAX: usize = 60;
    /// Legitimate causes that a rule lists in `honest`.
    pub const HONEST_MAX: usize = 8;
}

/// Whether policies may act on a rule's flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize, strum::IntoStaticStr)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = ScenarioStatus))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Status {
    /// It only reports.
    Experimental,
    Stable,
}

impl Status {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }
}

/// The stored kind of the flags of a rule without `raises`.
pub(crate) const DEFAULT_KIND: FlagKind = FlagKind::CodeReuse;

/// Fields of a signal, each with the values that it may have.
pub type Conditions = Vec<(Field, Vec<Value>)>;

/// One validated detection rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Rule {
    pub name: String,
    pub version: u32,
    pub status: Status,
    /// A short name for people, if the rule's text has one. See [`Rule::shown_title`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// What the rule detects, if its text says so. See [`Rule::shown_summary`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// The flag's description; `{count}` and the `group_by` field in braces are filled in.
    pub says: String,
    /// The reason shown verbatim to the customer; empty if the rule has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub tell_customer: String,
    pub on: SignalKind,
    /// All must match; each matches if the signal has one of the values.
    #[serde(rename = "where")]
    pub conditions: Conditions,
    /// A signal that matches any of these does not count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub except: Conditions,
    /// A signal counts only if this one came before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<OtherSignal>,
    /// A signal counts only when this one did not follow it in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without: Option<OtherSignal>,
    /// How far `hour` and `weekday` are ahead of UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utc_offset_minutes: Option<i32>,
    pub group_by: Field,
    pub distinct: Option<Field>,
    /// The bucket's capacity. One more signal raises the flag.
    pub capacity: u32,
    /// The bucket's capacity as a share of the group's active devices, used if it exceeds `capacity`. In hundredths of
    /// a percent; `per_device = 2` is 200 %.
    #[serde(rename = "share_of_10000", skip_serializing_if = "Option::is_none")]
    pub share: Option<u32>,
    pub leak_every_millis: u64,
    pub raises: FlagKind,
    /// The file has no `raises`. Its flags are never merged with those of other rules, and only a policy that names the
    /// rule responds to them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_flags: bool,
    /// Legitimate causes of the same signals.
    pub honest: Vec<String>,
}

impl Rule {
    /// Whether the rule counts a signal.
    #[must_use]
    pub fn is_about(&self, signal: &Signal) -> bool {
        let holds = |condition| self.holds(condition, signal);
        // Without a database, `except = { country = "DE" }` must not match the whole fleet.
        let is_unknown = |field: Field| field.is_network_fact() && signal.value(field).is_none();
        self.on == signal.kind
            && self.conditions.iter().all(holds)
            && !self.except.iter().any(|it| holds(it) || is_unknown(it.0))
    }

    pub(crate) fn flag_class(&self) -> FlagClass {
        FlagClass { kind: self.raises, rule: self.has_own_flags.then(|| self.name.as_str().into()) }
    }

    /// Each field that it reads, with the kind of signal.
    pub(crate) fn fields_used(&self) -> impl Iterator<Item = (SignalKind, Field)> + '_ {
        let counted = self
            .conditions
            .iter()
            .chain(&self.except)
            .map(|(field, _)| *field)
            .chain(self.distinct)
            .chain(self.keys());
        let others = self.others().flat_map(|other| {
            other
                .conditions
                .iter()
                .map(|(field, _)| *field)
                .chain([other.same])
                .map(|field| (other.signal, field))
        });
        counted.map(|field| (self.on, field)).chain(others)
    }

    /// The fields by which it stores buckets and waiting signals.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Field> + '_ {
        self.others().map(|other| other.same).chain([self.group_by])
    }

    /// The kinds of signals that it needs.
    pub fn signals(&self) -> impl Iterator<Item = SignalKind> + '_ {
        std::iter::once(self.on).chain(self.others().map(|other| other.signal))
    }

    /// Whether a signal is the one that its `after` or `without` names.
    pub(crate) fn is_other(&self, other: &OtherSignal, signal: &Signal) -> bool {
        other.signal == signal.kind && other.conditions.iter().all(|condition| self.holds(condition, signal))
    }

    /// The value of a field, in the rule's local time.
    pub(crate) fn value(&self, signal: &Signal, field: Field) -> Option<Value> {
        signal.local_value(field, self.utc_offset_minutes.unwrap_or(0))
    }

    /// All its lists of conditions, each with its TOML key.
    pub(crate) fn all_conditions(&self) -> impl Iterator<Item = (&'static str, &Conditions)> {
        let after = self.after.as_ref().map(|other| ("after", &other.conditions));
        let without = self.without.as_ref().map(|other| ("without", &other.conditions));
        [("where", &self.conditions), ("except", &self.except)].into_iter().chain(after).chain(without)
    }

    /// The fields of its conditions, and `distinct`.
    pub(crate) fn fields_named(&self) -> impl Iterator<Item = Field> + '_ {
        self.all_conditions().flat_map(|(_, all)| all).map(|(field, _)| *field).chain(self.distinct)
    }

    fn others(&self) -> impl Iterator<Item = &OtherSignal> {
        self.after.iter().chain(&self.without)
    }

    fn holds(&self, (field, wanted): &(Field, Vec<Value>), signal: &Signal) -> bool {
        if *field == Field::Role {
            // A user may have several.
            let mut roles = signal.role.iter().flat_map(|roles| roles.split(", "));
            return roles.any(|role| wanted.contains(&Value::Word(role.to_owned())));
        }
        self.value(signal, *field).is_some_and(|value| wanted.iter().any(|wanted| wanted.takes(&value)))
    }
}

/// The rules in force, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct RuleSet {
    #[serde(rename = "scenarios")]
    pub(crate) rules: BTreeMap<String, Rule>,
}

impl RuleSet {
    pub fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.rules.values()
    }

    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Rule> {
        self.rules.get(name)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.rules.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// These rules plus those of `other`, which replace any with the same name.
    #[must_use]
    pub fn with(&self, other: &RuleSet) -> RuleSet {
        let mut rules = self.rules.clone();
        rules.extend(other.rules.iter().map(|(name, rule)| (name.clone(), rule.clone())));
        RuleSet { rules }
    }

    /// These rules without the named ones.
    #[must_use]
    pub fn without(&self, names: &[String]) -> RuleSet {
        let mut rules = self.rules.clone();
        rules.retain(|name, _| !names.contains(name));
        RuleSet { rules }
    }

    pub(crate) fn listens_to(&self, kind: SignalKind) -> bool {
        self.listening_to(kind).next().is_some()
    }

    pub(crate) fn listening_to(&self, kind: SignalKind) -> impl Iterator<Item = &Rule> {
        self.iter().filter(move |rule| rule.signals().any(|needed| needed == kind))
    }
}

//! Rules for readers of feature level 11 or later: members and command lines of earlier releases. They reject a whole
//! text that names an unknown signal or field, so they get a placeholder for each such rule.

use crate::features;
use crate::rules::rule::limits::{CAPACITY_MAX, LEAK_MILLIS_MIN, RELEASED_RULES_MAX};
use crate::rules::rule::{Rule, RuleSet, Status};
use crate::rules::signal::{Field, LicenseChangeKind, SignalKind, Value};

impl Rule {
    /// Whether it uses a signal of authorizers.
    #[must_use]
    pub fn needs_level_12(&self) -> bool {
        self.signals().any(SignalKind::is_usage)
    }

    pub(crate) fn is_newer_than(&self, level: u16) -> bool {
        self.signals().any(|signal| !signal.is_known_at(level))
            || level < features::BUSINESS_RULES && self.has_newer_fields()
            || level < features::IMPORT_SIGNALS && self.names_imports()
    }

    fn names_imports(&self) -> bool {
        let imported = Value::Word(LicenseChangeKind::Imported.to_string());
        let mut conditions = self.all_conditions().flat_map(|(_, all)| all);
        conditions.any(|(field, values)| *field == Field::Change && values.contains(&imported))
    }

    fn has_newer_fields(&self) -> bool {
        let mut values = self.all_conditions().flat_map(|(_, all)| all).flat_map(|(_, values)| values);
        self.has_own_flags
            || self.fields_used().any(|(signal, field)| !signal.own_fields().contains(&field))
            || self.keys().any(|field| matches!(field, Field::Plan | Field::Firmware))
            || values.any(|value| matches!(value, Value::Subject(subject) if !subject.is_released()))
    }

    /// A placeholder raises no flags. It keeps the name, flag kind and subject, so that policies that name it pass the
    /// reader's checks.
    pub(super) fn for_level(&self, level: u16) -> Rule {
        if !self.is_newer_than(level) {
            return self.with_titles_of_level(level);
        }
        let on = SignalKind::RateExceeded;
        Rule {
            status: Status::Experimental,
            says: "a rule that only a newer version of muster can show".to_owned(),
            tell_customer: String::new(),
            on,
            conditions: Vec::new(),
            except: Vec::new(),
            after: None,
            without: None,
            utc_offset_minutes: None,
            group_by: if on.own_fields().contains(&self.group_by) { self.group_by } else { Field::Source },
            distinct: None,
            capacity: CAPACITY_MAX,
            share: None,
            has_own_flags: false,
            leak_every_millis: LEAK_MILLIS_MIN,
            ..self.with_titles_of_level(level)
        }
    }

    /// Before feature level 15, a rule has no `title` and no `summary`.
    fn with_titles_of_level(&self, level: u16) -> Rule {
        match level < features::RULE_TITLES {
            true => Rule { title: None, summary: None, ..self.clone() },
            false => self.clone(),
        }
    }
}

impl RuleSet {
    /// This set with a placeholder for each rule whose signals a reader of this level does not know.
    #[must_use]
    pub fn for_level(&self, level: u16) -> RuleSet {
        let shown = self.iter().filter(|one| !self.is_hidden(one, level));
        RuleSet { rules: shown.map(|one| (one.name.clone(), one.for_level(level))).collect() }
    }

    /// Whether the rule gets no placeholder, because the reader would reject so many.
    fn is_hidden(&self, rule: &Rule, level: u16) -> bool {
        rule.has_own_flags && level < features::BUSINESS_RULES && self.len() >= RELEASED_RULES_MAX
    }

    /// Whether it has a signal or a field that a reader of this level does not know.
    #[must_use]
    pub fn is_newer_than(&self, level: u16) -> bool {
        self.iter().any(|one| one.is_newer_than(level) || *one != one.with_titles_of_level(level))
    }

    /// Whether it uses a signal of authorizers.
    #[must_use]
    pub fn needs_level_12(&self) -> bool {
        self.iter().any(Rule::needs_level_12)
    }
}

//! Downgrades rules for readers at feature level 10: nodes and command lines of release `8917827`. They reject a
//! whole text if it has a field that they do not know.

use crate::rules::rule::limits::{CAPACITY_MAX, LEAK_MILLIS_MIN};
use crate::rules::rule::{Rule, RuleSet, Status};
use crate::rules::signal::{Field, SignalKind};

impl Rule {
    /// This rule without the features of later levels.
    fn for_level_10(&self) -> Rule {
        if self.is_newer_than(11) {
            return self.for_level(11);
        }
        let mut older = Rule { tell_customer: String::new(), share: None, ..self.clone() };
        for conditions in [&mut older.conditions, &mut older.except] {
            conditions.retain(|(field, _)| !matches!(field, Field::Known | Field::Elsewhere));
        }
        let is_new = |field| {
            matches!(field, Field::Known | Field::Elsewhere | Field::Plan | Field::Weekday | Field::Part)
        };
        // Without its share, a rule about routine signals may flag every device, and a level 10 reader rejects such a
        // rule.
        let counts_otherwise = self.share.is_some() && self.on.comes_with_each_start()
            || self.after.is_some()
            || self.without.is_some()
            || self.utc_offset_minutes.is_some()
            || self.on == SignalKind::PartExchanged
            || older.fields_named().any(is_new);
        if counts_otherwise { older.placeholder() } else { older }
    }

    /// A placeholder raises no flags. It keeps this rule's name, so that a level 10 reader can keep or remove it.
    fn placeholder(self) -> Rule {
        Rule {
            status: Status::Experimental,
            says: "a rule that only a newer version of muster can show".to_owned(),
            on: SignalKind::Malformed,
            conditions: Vec::new(),
            except: Vec::new(),
            after: None,
            without: None,
            utc_offset_minutes: None,
            group_by: Field::Source,
            distinct: None,
            capacity: CAPACITY_MAX,
            leak_every_millis: LEAK_MILLIS_MIN,
            ..self
        }
    }
}

impl RuleSet {
    /// This set without the features of level 11.
    #[must_use]
    pub fn for_level_10(&self) -> RuleSet {
        RuleSet {
            rules: self.for_level(11).iter().map(|one| (one.name.clone(), one.for_level_10())).collect(),
        }
    }

    /// Whether a reader of level 10 would refuse its text.
    #[must_use]
    pub fn needs_level_11(&self) -> bool {
        self.iter().any(|one| *one != one.for_level_10())
    }
}

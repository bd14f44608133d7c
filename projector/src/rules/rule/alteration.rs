//! Classifies how a rule differs from its previous version, to decide whether it needs a back-test.

use super::{Conditions, Rule, Status};
use crate::rules::signal::{Field, Value};
use serde::Serialize;

/// How a new set changes one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Alteration {
    New,
    /// It detects something different than before.
    CountsOtherwise,
    /// It detects the same as before, and policies now respond to its flags.
    Armed,
    /// It detects no more than before: it was demoted, counts less, or was reworded.
    Eased,
    Removed,
}

impl Alteration {
    /// Compares a rule with its previous version. Returns `None` if they are equal.
    #[must_use]
    pub fn between(before: Option<&Rule>, now: Option<&Rule>) -> Option<Alteration> {
        match (before, now) {
            (None, None) => None,
            (None, Some(_)) => Some(Alteration::New),
            (Some(_), None) => Some(Alteration::Removed),
            (Some(before), Some(now)) if before == now => None,
            (Some(before), Some(now)) if !now.finds_no_more_than(before) => Some(Alteration::CountsOtherwise),
            (Some(before), Some(now)) => Some(match (before.status, now.status) {
                (Status::Experimental, Status::Stable) => Alteration::Armed,
                _ => Alteration::Eased,
            }),
        }
    }

    /// Whether the rule's detections are still untested.
    #[must_use]
    pub fn is_untried(self) -> bool {
        matches!(self, Alteration::New | Alteration::CountsOtherwise)
    }

    /// Whether the change can cause a flag or a reaction that did not occur before.
    #[must_use]
    pub fn may_do_more(self) -> bool {
        self.is_untried() || self == Alteration::Armed
    }
}

impl Rule {
    /// Whether its buckets have the same contents as those of `other` after the same signals. `capacity` and `share`
    /// only determine when a bucket is full.
    pub(crate) fn counts_as(&self, other: &Rule) -> bool {
        self.selects_as(other)
            && (&self.except, self.leak_every_millis) == (&other.except, other.leak_every_millis)
    }

    /// Whether it puts the same signals into the same buckets, ignoring `except`.
    fn selects_as(&self, other: &Rule) -> bool {
        (self.on, &self.conditions, self.group_by, self.distinct)
            == (other.on, &other.conditions, other.group_by, other.distinct)
            && (&self.after, &self.without, self.utc_offset_minutes)
                == (&other.after, &other.without, other.utc_offset_minutes)
    }

    /// Whether `other` would also raise each of its flags: it counts the same signals or fewer, in a bucket that is at
    /// least as large and leaks at least as fast.
    fn finds_no_more_than(&self, other: &Rule) -> bool {
        // With a larger `capacity`, the bucket of a large group leaks more slowly.
        let holds_more = if other.share.is_some() {
            self.capacity == other.capacity
        } else {
            self.capacity >= other.capacity
        };
        (&self.name, self.flag_class()) == (&other.name, other.flag_class())
            && self.selects_as(other)
            && holds_more
            && self.share >= other.share
            && self.leak_every_millis <= other.leak_every_millis
            && other.except.iter().all(|(field, values)| names_all(&self.except, *field, values))
    }
}

/// Whether the conditions have all these values of a field.
fn names_all(conditions: &Conditions, field: Field, values: &[Value]) -> bool {
    let own = conditions.iter().find(|(own, _)| *own == field);
    own.is_some_and(|(_, own)| values.iter().all(|value| own.contains(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule::RuleSet;

    const RULE: &str = "[scenario.a]\nstatus = \"stable\"\non = \"code_refused\"\ngroup_by = \"source\"\ndistinct = \"device\"\n\
                        capacity = 5\nleak_every = \"2h\"\nraises = \"code_bruteforce\"\nexcept = { source = \"eu.bench\" }\n";

    fn rule(text: &str) -> Rule {
        RuleSet::read(text).unwrap().get("a").unwrap().clone()
    }

    #[test]
    fn a_change_that_cannot_raise_more_flags_is_classified_as_eased_and_any_other_as_untried() {
        let before = rule(RULE);
        let now = |from: &str, to: &str| {
            assert!(RULE.contains(from), "{from}");
            Alteration::between(Some(&before), Some(&rule(&RULE.replace(from, to))))
        };
        assert_eq!(now("stable", "stable"), None);
        for (from, to) in [
            ("\"stable\"", "\"experimental\""),
            ("capacity = 5", "capacity = 50"),
            ("capacity = 5", "capacity = 5\nshare = \"10%\""),
            ("\"2h\"", "\"10m\""),
            ("\"eu.bench\"", "[\"eu.bench\", \"eu.shop-7\"]"),
            ("\"eu.bench\" }", "\"eu.bench\" }\nsays = \"{count} codes\"\nversion = 2"),
        ] {
            assert_eq!(now(from, to), Some(Alteration::Eased), "{to}");
        }
        for (from, to) in [
            ("capacity = 5", "capacity = 4"),
            ("\"2h\"", "\"3h\""),
            ("distinct = \"device\"\n", ""),
            ("except = { source = \"eu.bench\" }\n", ""),
            ("\"eu.bench\"", "\"eu.shop-7\""),
            ("\"code_bruteforce\"", "\"simulator\""),
        ] {
            assert_eq!(now(from, to), Some(Alteration::CountsOtherwise), "{to}");
        }
    }

    #[test]
    fn a_promoted_experimental_rule_is_classified_as_armed_and_a_deleted_one_as_removed() {
        let (stable, trial) = (rule(RULE), rule(&RULE.replace("stable", "experimental")));
        assert_eq!(Alteration::between(Some(&trial), Some(&stable)), Some(Alteration::Armed));
        assert_eq!(Alteration::between(None, Some(&stable)), Some(Alteration::New));
        assert_eq!(Alteration::between(Some(&stable), None), Some(Alteration::Removed));
        assert!(Alteration::Armed.may_do_more() && !Alteration::Armed.is_untried());
        assert!(!Alteration::Removed.may_do_more() && !Alteration::Eased.may_do_more());
    }
}

//! Detects cycles. A rule may count the flags of other rules, but a flag must not raise itself.

use super::{Conditions, Rule, RuleSet};
use crate::rules::signal::{Field, SignalKind, Value};
use events::vocabulary::shared::FlagKind;

/// Finds a cycle of rules, in which each counts the flags of the previous one, and the first counts those of the
/// last.
pub(crate) fn find(set: &RuleSet) -> Option<Vec<&Rule>> {
    set.iter().find_map(|first| {
        let mut chains = vec![vec![first]];
        let (mut reached, mut next) = (vec![first.raises], 0);
        while let Some(chain) = chains.get(next).cloned() {
            next += 1;
            let Some(last) = chain.last() else { continue };
            for follower in set.iter().filter(|follower| counts(follower, last.raises)) {
                if follower.name == first.name {
                    return Some(chain);
                }
                if !reached.contains(&follower.raises) {
                    reached.push(follower.raises);
                    chains.push(chain.iter().copied().chain([follower]).collect());
                }
            }
        }
        None
    })
}

fn counts(rule: &Rule, kind: FlagKind) -> bool {
    let kinds = |conditions: &Conditions| {
        let of_kind = conditions.iter().find(|(field, _)| *field == Field::Kind);
        of_kind.map(|(_, values)| values.iter().any(|value| is_kind(value, kind)))
    };
    rule.on == SignalKind::Flag
        && kinds(&rule.conditions).unwrap_or(true)
        && !kinds(&rule.except).unwrap_or(false)
}

fn is_kind(value: &Value, kind: FlagKind) -> bool {
    matches!(value, Value::Word(word) if word == kind.as_str())
}

//! Measures the threshold of each detection rule with the projector itself. An attacker who knows the rules can stay
//! just below a threshold indefinitely.

use super::{attacks, gains, service};
use anyhow::{Result, anyhow};
use events::vocabulary::shared::FlagKind;
use projector::rule::cases::{self, Case};
use projector::rule::{Conditions, Rule, RuleSet, Status};
use projector::signal::{Field, Value};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The number of additional signals, each sent as soon as the rule's counter allows it.
const STEADY: u32 = 100;

/// The threshold of a rule.
#[derive(Serialize, Debug, Clone)]
pub struct Threshold {
    pub rule: String,
    pub raises: FlagKind,
    pub status: Status,
    /// What is counted, and by which subject.
    pub counts: String,
    pub at_once: u32,
    pub then_one_every: String,
    /// The burst that the rule tolerates per active device in a large group, or `None` if group size does not matter.
    pub per_device: Option<f64>,
    /// The maximum number of undetected signals on the first day.
    pub a_day: u64,
    /// The maximum number of undetected signals on each later day.
    pub later_a_day: f64,
    /// What an attacker gains by staying just below the threshold.
    pub gains: String,
    /// Other rules that detect such an attacker anyway.
    pub also_found_by: BTreeSet<String>,
    /// The attacks that `redteam run` or `redteam service` runs just below the threshold.
    pub played_by: Vec<&'static str>,
    /// The projector confirms this threshold.
    pub holds: bool,
}

/// Measures the thresholds of all rules in a set, in order of name.
pub fn thresholds(set: &RuleSet) -> Result<Vec<Threshold>> {
    set.iter().map(|rule| threshold(rule, set)).collect()
}

/// Evaluates this rule in isolation, because another one may raise the same flag earlier.
fn threshold(rule: &Rule, all: &RuleSet) -> Result<Threshold> {
    let alone = RuleSet::read(&rule.text()).map_err(|error| anyhow!("{}: {error}", rule.name))?;
    let (capacity, leak) = (rule.capacity, rule.leak_every_millis);
    let found_by = |set: &RuleSet, signals: &str| -> Result<BTreeSet<String>> {
        let tried = case(&format!("{}{signals}", prelude(rule)))?
            .run(set)
            .map_err(|why| anyhow!("{}: {why}", rule.name))?;
        Ok(tried.flags.iter().filter_map(|flag| Some(flag.found.as_ref()?.rule.clone())).collect())
    };
    let one = facts(rule);
    let steady = format!("{{ {one}, after = \"{leak}ms\", every = \"{leak}ms\", times = {STEADY} }}");
    let just_below = format!("{{ {one}, times = {capacity} }}, {steady}");
    let (below, also_found_by) = match capacity {
        0 => (true, BTreeSet::new()),
        _ => (found_by(&alone, &just_below)?.is_empty(), found_by(all, &just_below)?),
    };
    let above = !found_by(&alone, &format!("{{ {one}, times = {} }}", u64::from(capacity) + 1))?.is_empty();
    let plays = plays().filter(|(_, below)| below.contains(&rule.name.as_str()));
    Ok(Threshold {
        rule: rule.name.clone(),
        raises: rule.raises,
        status: rule.status,
        counts: counts(rule),
        at_once: capacity,
        then_one_every: events::span::millis_in_words(leak),
        per_device: rule.share.map(|share| f64::from(share) / 10_000.0),
        a_day: gains::first_day(rule),
        later_a_day: gains::later_day(rule),
        gains: gains::in_words(rule),
        also_found_by,
        played_by: plays.map(|(name, _)| name).collect(),
        holds: below && above,
    })
}

/// The name of each attack, and the rules whose thresholds it stays below.
fn plays() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    let on_cluster = attacks().iter().map(|attack| (attack.name, attack.below));
    on_cluster.chain(service::CASES.iter().map(|case| (case.name, case.below)))
}

fn counts(rule: &Rule) -> String {
    let what = match rule.distinct {
        Some(field) => format!("different {field}s with `{}`", rule.on),
        None => format!("`{}`", rule.on),
    };
    format!("{what} by {}", rule.group_by)
}

/// Builds a signal that the rule counts. It always has the same group, and a new value for a field whose values
/// must be distinct.
fn facts(rule: &Rule) -> String {
    let mut facts = format!("signal = \"{}\", {} = \"somebody\"", rule.on, rule.group_by);
    if let Some(distinct) = rule.distinct {
        let _ = write!(facts, ", {distinct} = \"*\"");
    }
    // A rule that excepts some kinds of network counts only the signals whose network is known.
    let is_network = |(field, _): &&(Field, Vec<Value>)| *field == Field::Network;
    if !rule.conditions.iter().any(|it| is_network(&it))
        && let Some((_, excepted)) = rule.except.iter().find(is_network)
        && let Some(kind) = ["fixed", "mobile", "hosting"]
            .into_iter()
            .find(|kind| excepted.iter().all(|value| value.to_string() != *kind))
    {
        let _ = write!(facts, ", network = \"{kind}\"");
    }
    facts + &meeting(&rule.conditions)
}

/// The signal that must come first, if the rule has `after`.
fn prelude(rule: &Rule) -> String {
    rule.after.as_ref().map_or_else(String::new, |first| {
        let facts = meeting(&first.conditions);
        format!("{{ signal = \"{}\", {} = \"somebody\"{facts} }}, ", first.signal, first.same)
    })
}

/// Fields with values that just meet the conditions.
fn meeting(conditions: &Conditions) -> String {
    let mut facts = String::new();
    for (field, values) in conditions {
        let value = match values.first() {
            Some(Value::Above(limit)) => Value::Number(limit.saturating_add(1)),
            Some(Value::Below(limit)) => Value::Number(limit.saturating_sub(1)),
            Some(value) => value.clone(),
            None => continue,
        };
        let _ = write!(facts, ", {field} = \"{value}\"");
    }
    facts
}

/// Builds a test case with the smallest group size, for which a rule's threshold is lowest.
fn case(signals: &str) -> Result<Case> {
    let text = format!(
        "[[case]]\nname = \"a threshold\"\nraises = \"nothing\"\nactive = 1\nsignals = [{signals}]\n"
    );
    let cases = cases::read(&text).map_err(|error| anyhow!("{error}"))?;
    cases.into_iter().next().ok_or_else(|| anyhow!("the generated test case is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shipped() -> Vec<Threshold> {
        thresholds(&crate::redteam::rules().unwrap()).unwrap()
    }

    #[test]
    fn every_shipped_rule_triggers_exactly_at_its_stated_threshold() {
        let thresholds = shipped();
        let wrong: Vec<_> = thresholds.iter().filter(|threshold| !threshold.holds).collect();
        assert!(!thresholds.is_empty() && wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn every_shipped_threshold_that_tolerates_activity_has_an_attack_that_stays_below_it() {
        let thresholds = shipped();
        // `muster-bench frauds` plays the rules about billing and networks, which take months.
        let rules = crate::redteam::rules().unwrap();
        let lets_pass =
            thresholds.iter().filter(|it| it.at_once > 0 && !rules.get(&it.rule).unwrap().has_own_flags);
        let missing: Vec<_> = lets_pass.filter(|one| one.played_by.is_empty()).map(|one| &one.rule).collect();
        assert!(missing.is_empty(), "no attack is played below {missing:?}");
        let is_shipped = |name: &&str| thresholds.iter().any(|one| one.rule == **name && one.at_once > 0);
        let named = plays().flat_map(|(_, below)| below);
        let unknown: Vec<_> = named.filter(|name| !is_shipped(name)).collect();
        assert!(unknown.is_empty(), "these have no threshold: {unknown:?}");
    }

    #[test]
    fn no_shipped_rule_lets_a_whole_attack_pass() {
        let set = crate::redteam::rules().unwrap();
        for attack in attacks() {
            for rule in attack.below.iter().map(|name| set.get(name).unwrap()) {
                assert!(rule.capacity < attack.size, "`{}` misses {}", rule.name, attack.name);
            }
        }
    }

    #[test]
    fn a_slow_guesser_below_one_threshold_is_detected_by_another() {
        let thresholds = shipped();
        let one = thresholds.iter().find(|one| one.rule == "code-guessing-source").unwrap();
        assert!(one.also_found_by.contains("code-guessing-slow"), "{:?}", one.also_found_by);
        assert_eq!((one.a_day, one.later_a_day), (4_331, 4_320.0));
    }
}

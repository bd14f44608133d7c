//! Golden tests for rule and policy texts that a log may contain. Nodes parse them again at every start, so each
//! later version must accept them and give them the same meaning.
//!
//! `adopted/*/NAME.toml` is a text as an operator writes it, and `NAME.json` is its parsed meaning. A log stores
//! rules in their canonical form, `NAME.logged.toml`. `MUSTER_WRITE_GOLDEN=1 cargo nextest run -p projector
//! adopted` writes missing files and never changes an existing one.

#![allow(clippy::disallowed_methods, reason = "a test that keeps texts; the library touches no file")]

use events::vocabulary::shared::FlagKind;
use projector::policy::{self, EscalationStep, Policy};
use projector::rule::{Conditions, Rule, RuleSet};
use projector::signal::{self, Field};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The source texts, with their paths.
fn written(what: &str) -> Vec<(PathBuf, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/adopted").join(what);
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_written = |path: &PathBuf| {
        let name = path.to_string_lossy();
        name.ends_with(".toml") && !name.ends_with(".logged.toml")
    };
    let texts: Vec<_> =
        paths.filter(is_written).map(|path| (path.clone(), std::fs::read_to_string(path).unwrap())).collect();
    assert!(!texts.is_empty(), "{what}");
    texts
}

/// Reads a golden file. If it is missing and `MUSTER_WRITE_GOLDEN` is set, it is written first.
fn kept(path: &Path, today: impl Fn() -> String) -> String {
    if !path.exists() && std::env::var_os("MUSTER_WRITE_GOLDEN").is_some() {
        std::fs::write(path, today()).unwrap();
    }
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn assert_meaning(path: &Path, now: &Value) {
    let path = path.with_extension("json");
    let meant: Value = serde_json::from_str(&kept(&path, || format!("{now:#}\n"))).unwrap();
    assert!(meant == *now, "{} says\n{meant:#}\nand this version reads\n{now:#}", path.display());
}

fn of_conditions(conditions: &Conditions) -> Value {
    let condition = |(field, values): &(Field, Vec<signal::Value>)| {
        (field.to_string(), values.iter().map(ToString::to_string).collect())
    };
    Value::Object(conditions.iter().map(condition).collect())
}

fn of_rule(rule: &Rule) -> Value {
    let mut meaning = json!({
        "name": rule.name,
        "version": rule.version,
        "status": rule.status.as_str(),
        "says": rule.says,
        "on": rule.on.as_str(),
        "where": of_conditions(&rule.conditions),
        "except": of_conditions(&rule.except),
        "group_by": rule.group_by.as_str(),
        "distinct": rule.distinct.map(|field| field.as_str()),
        "capacity": rule.capacity,
        "leak_every_millis": rule.leak_every_millis,
        "raises": rule.raises.as_str(),
        "honest": rule.honest,
    });
    if !rule.tell_customer.is_empty() {
        meaning["tell_customer"] = json!(rule.tell_customer);
    }
    for (key, other) in [("after", &rule.after), ("without", &rule.without)] {
        if let Some(other) = other {
            meaning[key] = json!({
                "signal": other.signal.as_str(),
                "where": of_conditions(&other.conditions),
                "same": other.same.as_str(),
                "within_millis": other.within_millis,
            });
        }
    }
    for (key, text) in [("title", &rule.title), ("summary", &rule.summary)] {
        if let Some(text) = text {
            meaning[key] = json!(text);
        }
    }
    if rule.has_own_flags {
        meaning["has_own_flags"] = json!(true);
    }
    if let Some(share) = rule.share {
        meaning["share_of_10000"] = json!(share);
    }
    if let Some(minutes) = rule.utc_offset_minutes {
        meaning["utc_offset_minutes"] = json!(minutes);
    }
    meaning
}

fn of_policy(policy: &Policy) -> Value {
    let step = |rung: &EscalationStep| {
        json!({
            "kind": rung.name(),
            "lasts_ms": rung.lasts_ms,
            "doubles": rung.doubles,
            "most_ms": rung.most_ms,
            "approvals": rung.approvals,
            "factors": rung.factors,
            "interval_ms": rung.interval_ms,
        })
    };
    // `all` includes kinds added in later versions.
    let flags = match policy.flags == FlagKind::ALL {
        true => json!("all"),
        false => policy.flags.iter().map(|kind| kind.as_str()).collect(),
    };
    json!({
        "name": policy.name,
        "flags": flags,
        "scenarios": policy.rules,
        "lots": policy.lots,
        "ladder": policy.ladder.iter().map(step).collect::<Vec<_>>(),
        "quiet_ms": policy.quiet_ms,
        "simulate": policy.simulate,
    })
}

fn read_rules(path: &Path, text: &str) -> RuleSet {
    RuleSet::read_adopted(text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn every_version_reads_the_same_rules_from_an_adopted_text() {
    for (path, text) in written("rules") {
        let logged = kept(&path.with_extension("logged.toml"), || read_rules(&path, &text).text());
        for text in [&text, &text.replace('\n', "\r\n"), &logged] {
            let rules = read_rules(&path, text);
            assert_meaning(&path, &rules.iter().map(of_rule).collect());
        }
    }
}

#[test]
fn every_version_reads_the_same_policies_from_an_adopted_text() {
    for (path, text) in written("policies") {
        for text in [&text, &text.replace('\n', "\r\n")] {
            let policies =
                policy::read_adopted(text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            assert_meaning(&path, &policies.iter().map(of_policy).collect());
        }
    }
}

/// The test uses literals instead of the limits' constants, so that lowering a limit fails it.
#[test]
fn every_version_accepts_the_rule_counts_and_text_sizes_that_the_first_version_did() {
    let one = |at: usize, filler: usize| {
        format!(
            "[scenario.s{at:02}]\non = \"replayed\"\ngroup_by = \"source\"\ncapacity = 1\nleak_every = \"1h\"\n\
             raises = \"replay\"\nhonest = [\"{0}\", \"{0}\", \"{1}\", \"{2}\"]\n",
            "x".repeat(200),
            "x".repeat(100),
            "x".repeat(filler)
        )
    };
    // An empty line separates two rules.
    let filler = 49_152 / 64 - 1 - RuleSet::read_adopted(&one(0, 0)).unwrap().text().len();
    let rules: String = (0..64).map(|at| one(at, filler + usize::from(at == 0))).collect();
    let rules = RuleSet::read_adopted(&rules).unwrap();
    assert_eq!((rules.len(), rules.text().len()), (64, 49_152));

    let one =
        |at| format!("[policy.p{at}]\nwhen = {{ scenario = \"s{at}\" }}\nladder = [{{ notify = true }}]\n");
    let policies: String = (0..64).map(one).collect();
    let comment = "#".repeat(65_536 - policies.len());
    assert_eq!(policy::read_adopted(&(policies + &comment)).unwrap().len(), 64);
}

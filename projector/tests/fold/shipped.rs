//! The shipped rules: each detects what its test cases specify, and raises no false positives on the legitimate
//! cases.

use projector::rule::{RuleSet, SHIPPED, cases, shipped};
use projector::view::FlagView;
use std::collections::BTreeSet;

#[test]
fn the_shipped_rules_parse_and_round_trip() {
    let set = shipped();
    assert_eq!(RuleSet::read(&set.text()), Ok(set.clone()));
    assert_eq!(RuleSet::read(&set.text()).unwrap().text(), set.text());
}

#[test]
fn every_file_in_the_folder_is_shipped() {
    #[allow(clippy::disallowed_methods, reason = "a test looks at the folder; the library touches no file")]
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/rules")).unwrap();
    assert_eq!(files.count(), 2 * SHIPPED.len());
}

/// Runs all rules together: a case that one file lists as legitimate must not be flagged by another.
#[test]
fn each_shipped_rule_passes_its_test_cases_and_flags_no_legitimate_device() {
    let set = shipped();
    let (mut raised, mut wrong) = (BTreeSet::new(), Vec::new());
    for file in SHIPPED {
        let (mut fired, mut honest) = (0, 0);
        for case in cases::read(file.cases).unwrap() {
            let tried = case.run(&set).unwrap();
            if !tried.passed {
                wrong.push(format!("{}: {}: {}", file.name, tried.name, tried.why));
            }
            let found = |flag: &FlagView| flag.found.as_ref().map(|found| found.rule.clone());
            raised.extend(tried.flags.iter().filter_map(found));
            if tried.flags.is_empty() { honest += 1 } else { fired += 1 }
        }
        assert!(fired > 0 && honest > 0, "{} lacks a case that fires, or an honest one", file.name);
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let silent: Vec<_> = set.iter().map(|one| &one.name).filter(|name| !raised.contains(*name)).collect();
    assert!(silent.is_empty(), "no case shows these: {silent:?}");
}

#[test]
fn each_documented_rule_detects_its_fraud_and_no_rule_flags_the_legitimate_counterpart() {
    check_examples(
        include_str!("../../../docs/examples/rules/rules.toml"),
        include_str!("../../../docs/examples/rules/rules.cases.toml"),
    );
    check_examples(
        include_str!("../../../docs/examples/rules/noisy.toml"),
        include_str!("../../../docs/examples/rules/noisy.cases.toml"),
    );
}

fn check_examples(rules: &str, cases: &str) {
    let documented = RuleSet::read(&projector::with_released_names(rules)).unwrap();
    let all = shipped().with(&documented);
    let (mut raised, mut honest) = (BTreeSet::new(), 0);
    for case in cases::read(cases).unwrap() {
        let tried = case.run(&all).unwrap();
        assert!(tried.passed, "{}: {}", tried.name, tried.why);
        honest += usize::from(tried.flags.is_empty());
        raised.extend(tried.flags.into_iter().filter_map(|flag| Some(flag.found?.rule)));
    }
    assert_eq!(raised, documented.iter().map(|one| one.name.clone()).collect());
    assert!(honest >= documented.len());
}

/// If this fails because a rule has improved, move the case to the shipped ones.
#[test]
fn each_known_miss_is_missed_by_all_stable_rules_and_is_documented() {
    let misses = cases::read(include_str!("../../../docs/examples/rules/known-misses.cases.toml")).unwrap();
    for case in &misses {
        let tried = case.run(&shipped()).unwrap();
        let is_reported_only = |flag: &FlagView| flag.found.as_ref().is_some_and(|found| found.reports_only);
        assert!(tried.flags.iter().all(is_reported_only), "{}: {:#?}", case.name, tried.flags);
        assert!(include_str!("../../../docs/internals/simulations.md").contains(&case.name), "{}", case.name);
    }
}

pub(crate) fn with_noisy_examples() -> RuleSet {
    shipped().with(
        &RuleSet::read(&projector::with_released_names(include_str!(
            "../../../docs/examples/rules/noisy.toml"
        )))
        .unwrap(),
    )
}

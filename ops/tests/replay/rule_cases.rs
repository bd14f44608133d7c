//! Tests `muster rule test`, which runs the test cases of detection rules, and `muster rule show`.

use crate::{muster, muster_json, path};

const RULE: &str = "[scenario.forks]\non = \"fork\"\ngroup_by = \"device\"\ncapacity = 2\nleak_every = \"2h\"\n\
                    raises = \"simulator\"\n";

#[test]
fn the_summary_counts_the_failed_cases() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("forks.toml"), RULE).unwrap();
    let case = |forks: u32| {
        format!(
            "[[case]]\nname = \"{forks} forks\"\nraises = \"simulator\"\n\
             signals = [{{ signal = \"fork\", times = {forks}, every = \"1m\", device = \"box\" }}]\n"
        )
    };
    for (cases, code, summary) in [
        (case(5), 0, "1 case, 0 failed"),
        (case(1), 5, "1 case, 1 failed; no case triggers forks"),
        (case(5) + &case(1), 5, "2 cases, 1 failed"),
    ] {
        std::fs::write(dir.path().join("forks.cases.toml"), cases).unwrap();
        let ran = muster(&["rule", "test", path(dir.path())]);
        assert_eq!((ran.code, ran.stdout.lines().last()), (code, Some(summary)), "{}", ran.stderr);
    }
}

#[test]
fn every_default_rule_of_a_release_can_be_shown() {
    let released = include_str!("../../../projector/src/rules/released-defaults.txt");
    let lines = released.lines().filter_map(|line| line.strip_prefix("rule "));
    let names = std::collections::BTreeSet::from_iter(lines.filter_map(|line| line.split(' ').next()));
    assert!(names.contains("part-exchanged"));
    for name in names {
        let shown = muster_json(&["rule", "show", name, "--shipped"]);
        assert_eq!((shown.as_array().unwrap().len(), shown[0]["name"].as_str()), (1, Some(name)));
    }
    assert!(!muster(&["rule", "show", "--shipped"]).stdout.contains("part-exchanged"));
    assert_eq!(muster(&["rule", "show", "no-such-rule", "--shipped"]).code, 2);
}

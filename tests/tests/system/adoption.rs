//! Tests that the command to adopt rules first reports which devices they would affect.

use crate::support::muster;
use serde_json::Value;
use tests::attacked::AttackedCluster;

const EACH_NEW_CUSTOMER: &str = "[scenario.new]\nstatus = \"stable\"\non = \"activated\"\nwhere = { first = true }\n\
    group_by = \"device\"\ncapacity = 0\nleak_every = \"1d\"\nraises = \"simulator\"\n";
const RESTRICT: &str = "[policy.new]\nwhen = { scenario = \"new\" }\nladder = [{ restrict = \"1d\" }]\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_with_no_immediate_effect_shows_false_positives_on_history_and_the_legitimate_fleet() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 40, 12).await.unwrap();
    let context = cluster.context_file.display().to_string();
    let run = |line: &str| -> Value {
        let arguments: Vec<_> = line.split(' ').chain(["--json", "--context", &context]).collect();
        let ran = muster(dir.path(), &arguments);
        assert_eq!(ran.code, 0, "{line}: {}{}", ran.stdout, ran.stderr);
        serde_json::from_str(&ran.stdout).unwrap()
    };
    std::fs::write(dir.path().join("new.toml"), EACH_NEW_CUSTOMER).unwrap();
    std::fs::write(dir.path().join("strict.toml"), RESTRICT).unwrap();
    assert!(run("rule add new.toml --skip-tests").get("honest_fleet").is_none());

    let plan = run("policy adopt strict.toml --reason tried --since 1d");
    let fleet = &plan["honest_fleet"];
    assert_eq!(plan["preview"]["devices"], 0, "{plan}");
    assert!(plan["back_test"]["reactions"]["paying"]["more"].as_u64() > Some(0), "{plan}");
    assert!(fleet["rules"]["new"]["steps"]["restrict"].as_u64() >= Some(10), "{plan}");
    assert_eq!(fleet["hit"], fleet["rules"]["new"]["findings"], "{plan}");
    assert!(plan["adopted"].is_object(), "a script goes on: {plan}");
}

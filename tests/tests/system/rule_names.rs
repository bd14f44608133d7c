//! Tests that every interface names a flag by its rule and its real subject.

use crate::support::muster;
use events::ids::{AddressDigest, CodeDigest, CustomerDigest};
use events::vocabulary::shared::FlagKind;
use nodes_api::{FlagQuery, PastEventQuery, endpoints};
use projector::view::{FlagSubject, FlagView};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const COUNT_CREDITS: &str = "status = \"stable\"\non = \"license_changed\"\nwhere = { change = \"credited\" }\n\
    capacity = 0\nleak_every = \"1d\"\n";
const NOTIFY: &str = "[policy.staff]\nwhen = { scenario = \"gifts-given\" }\nladder = [{ notify = true }]\n";
const RESTRICT: &str =
    "[policy.customers]\nwhen = { scenario = \"gifts-taken\" }\nladder = [{ restrict = \"1d\" }]\n";

#[tokio::test(flavor = "multi_thread")]
async fn rules_without_a_kind_appear_under_their_own_names() {
    let staged = tests::staged_on(1, &tests::programs(), 3).await;
    let dir = staged.dir.path();
    let api = &staged.stage.cluster.api;
    let context = staged.stage.context_file.display().to_string();
    let output = |line: &str| {
        let ran = muster(dir, &line.split(' ').chain(["--context", &context]).collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{line}: {}{}", ran.stdout, ran.stderr);
        ran
    };
    let run =
        |line: &str| -> Value { serde_json::from_str(&output(&format!("{line} --json")).stdout).unwrap() };
    let metrics = async || api.follow(endpoints::METRICS).await.unwrap().text().await.unwrap();
    let taken = format!("[rule.gifts-taken]\ngroup_by = \"device\"\n{COUNT_CREDITS}");
    let given = format!("[rule.gifts-given]\ngroup_by = \"caller\"\n{COUNT_CREDITS}");
    std::fs::write(dir.join("rules.toml"), given + &taken).unwrap();
    std::fs::write(dir.join("policies.toml"), [NOTIFY, RESTRICT].concat()).unwrap();
    run("rule add rules.toml --skip-tests --reason test");
    run("policy adopt policies.toml --skip-tests --reason test");
    let license = tests::wait::until("a license", || run("license list").get(0).cloned()).await;
    let device = &license["device"];
    run(&format!(
        "license pay {} --reference gift --credit 7d --reason gift",
        license["license"].as_str().unwrap()
    ));

    let flags = run("flag list --rule gifts-given");
    let flag = &flags[0];
    assert_eq!(flags.as_array().unwrap().len(), 1, "{flags}");
    assert_eq!([&flag["rule_name"], &flag["about"]["type"]], ["gifts-given", "caller"]);
    assert_eq!(flag.get("raises"), Some(&Value::Null));
    assert_eq!([flag.get("kind"), flag.get("subject")], [None, None]);
    let query = FlagQuery { rule: Some("Gifts-Taken".to_owned()), ..Default::default() };
    assert_eq!(api.get(endpoints::FLAGS.with(&query)).await.unwrap().flags.len(), 1);
    assert_eq!(output("flag list --rule clone").stderr, "", "a protocol check is a known rule");
    assert_eq!(run("device list --rule gifts-taken")[0]["device"], *device);
    assert_eq!(run("device list --rule gifts-given"), json!([]));

    let case = tests::wait::until("a case", || run("case list --rule gifts-taken").get(0).cloned()).await;
    let number = case["case"].as_str().unwrap();
    let about_device = json!({ "type": "device", "id": device });
    assert_eq!([&case["rule_name"], &case["about"]], [&json!("gifts-taken"), &about_device]);
    assert_eq!(run(&format!("case show {number}"))["ladders"][0]["rule_name"], "gifts-taken");
    assert_eq!(run("case list --kind code_reuse"), json!([]), "the rule has no `raises`");
    let explain = format!("device explain {}", device.as_str().unwrap());
    for line in ["flag list", "case list", "flag report", "rule list", &explain] {
        let text = output(line).stdout;
        assert!(text.contains("gifts-taken") && !text.contains("code_reuse"), "{line}: {text}");
        assert!(!text.contains("(caller)"), "{line}: {text}");
    }

    let finding: Value =
        serde_json::from_str(&output("flag export --ocsf --rule gifts-given").stdout).unwrap();
    assert_eq!(finding["unmapped"], json!({ "rule_name": "gifts-given", "about": flag["about"] }));
    let report = run("flag report");
    assert_eq!(report["found_by_rule"].as_array().unwrap().len(), 2, "{report}");
    let text = metrics().await;
    for series in ["{rule=\"gifts-given\"} 1\n", "{rule=\"gifts-taken\"} 1\n", "{rule=\"clone\"} 0\n"] {
        assert!(text.contains(&format!("muster_flags_open_by_rule{series}")), "{series}: {text}");
    }

    // Webhooks carry the same changes as the event stream.
    run(&format!("case decide {number} --reverse --reason test"));
    let query = PastEventQuery { after: 0, limit: Some(1_000) };
    let page = serde_json::to_value(api.get(endpoints::PAST_EVENTS.with(&query)).await.unwrap()).unwrap();
    let changes = page["events"].as_array().unwrap().iter().filter_map(|event| event["changes"].as_array());
    let mut seen = BTreeSet::new();
    for change in changes.flatten().filter(|change| change["about"].is_object()) {
        let about = if change["rule_name"] == "gifts-given" { &flag["about"] } else { &about_device };
        assert!(change["rule_name"].is_string() && change["about"] == *about, "{change}");
        assert!(change.get("subject").is_none() && change["kind"] != "code_reuse", "{change}");
        seen.insert(change["change"].as_str().unwrap());
    }
    let expected = ["flag_raised", "flag_notified", "case_opened", "case_decided", "flag_cleared"];
    assert!(seen.is_superset(&expected.into()), "{seen:?}");

    // Removed rules share one label, but the filter still finds their flags.
    std::fs::write(dir.join("policies.toml"), RESTRICT).unwrap();
    run("policy adopt policies.toml --skip-tests --reason test");
    run("rule remove gifts-given --reason test");
    let text = metrics().await;
    assert!(text.contains("by_rule{rule=\"(removed)\"} 1\n") && !text.contains("gifts-given"), "{text}");
    assert_eq!(run("flag list --rule gifts-given")[0]["id"], flag["id"]);
}

#[test]
fn every_type_of_subject_survives_json() {
    let named = [
        "device dev_7ba5v10yxf8bhyv0jfqhks9xx4",
        "source eu.shop-7",
        "record rec_0c00002e9s74wkje9s74wkje9r",
        "lot lot_g40r40g",
        "station sta_a400000",
        "region eu",
        "batch cba_nsd7ktq5hyykw",
        "license lic_996bdxwhskdvgyx6qavqzvhb1c",
        "caller shop",
        "plan Gold HD",
        "firmware 7",
        "country FR",
        "asn 64500",
    ];
    let others = [
        FlagSubject::Reseller(" (caller) shop".to_owned()),
        FlagSubject::Address(AddressDigest::from_bytes([1; AddressDigest::BYTES])),
        FlagSubject::Code(CodeDigest::from_bytes([1; CodeDigest::BYTES])),
        FlagSubject::Customer(CustomerDigest::from_bytes([0; CustomerDigest::BYTES])),
    ];
    for subject in named.map(|text| text.parse().unwrap()).into_iter().chain(others) {
        let sent = json!({ "type": subject.what(), "id": subject.name() });
        assert_eq!(json!(subject), sent);
        assert_eq!(serde_json::from_value::<FlagSubject>(sent).unwrap(), subject);
    }
}

#[test]
fn a_flag_from_a_node_of_0_5_0_has_its_rule_subject_and_kind() {
    let flag: FlagView = serde_json::from_value(json!({
        "id": "fla_jp8e730s4krmw", "rule_name": "card-farm", "about": { "type": "country", "id": "FR" }, "kind": "simulator",
        "subject": { "reseller": "(country) FR" }, "raised": 9, "raised_at": 1, "evidence": [9], "count": 1, "cleared": null,
    }))
    .unwrap();
    assert_eq!((flag.rule(), flag.raises), ("card-farm", Some(FlagKind::Simulator)));
    assert_eq!(flag.subject.to_string(), "country FR");
}

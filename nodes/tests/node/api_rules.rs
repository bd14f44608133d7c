//! Tests detection rules and policies over the API: validation, adoption previews, and false positive statistics.

use crate::api_large_changes::fleet;
use crate::support::device::Device;
use crate::support::served::{Served, served, served_under, served_with};
use events::ids::{DeviceId, LogIndex};
use events::vocabulary::LevelRaised;
use events::vocabulary::shared::FlagKind;
use nodes_api::{Done, FlagPage, RefusalCode, RuleReport, RuleStanding, RulesInForce};
use projector::rule::Status;
use reqwest::StatusCode;
use serde_json::{Value, json};

const RULE: &str = "on = \"code_refused\"\ngroup_by = \"source\"\ncapacity = 5\nleak_every = \"2h\"\n\
                    raises = \"code_bruteforce\"\n";

fn rule_text(name: &str, status: &str) -> String {
    format!("[scenario.{name}]\nstatus = \"{status}\"\n{RULE}")
}

fn signed(text: &str) -> Value {
    json!({ "text": text, "by": "kim", "reason": "a test" })
}

/// Has a device convicted of being cloned.
async fn cloned(served: &Served) -> DeviceId {
    let device = Device::for_a_year();
    for event in device.life_of_a_clone() {
        served.members.core(1).proposer().propose_events(&[event]).await.unwrap();
    }
    device.id()
}

async fn proof_of_clones(served: &Served) -> RuleStanding {
    let said: RulesInForce = served.get("/v1/scenarios").await;
    said.proven.into_iter().find(|proof| proof.raises == FlagKind::Clone).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_names_the_facts_without_which_a_rule_cannot_fire() {
    for (has_callout, expected) in [(false, &["address"][..]), (true, &["country", "network"])] {
        let served = served_under(1, |config| config.nats.gate = has_callout).await;
        fleet(&served, 1).await;
        let _: Done = served.done("/v1/scenarios", &signed(&projector::rule::shipped().text())).await;
        let rules = served.get::<RulesInForce>("/v1/scenarios").await.rules;
        let missing = |name| rules.iter().find(|rule| rule.name == name).unwrap().missing_facts.clone();
        assert_eq!(missing("country-hopping"), expected);
        assert!(missing("long-grants").is_empty() && missing("service-simulator").is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_for_an_inactive_rule_is_refused_with_the_line_and_a_suggested_name() {
    let served = served().await;
    let _: Done = served.done("/v1/scenarios", &signed(&rule_text("card-farm", "stable"))).await;
    let own = |name: &str| {
        format!("[policy.own]\nladder = [{{ notify = true }}]\nwhen = {{ scenario = \"{name}\" }}\n")
    };
    let text = |name: &str| json!({ "text": own(name) });
    for (path, wrong) in [
        ("/v1/policies", signed(&own("card-fram"))),
        ("/v1/policies/check", text("card-fram")),
        ("/v1/scenarios/back-test", json!({ "policies": own("card-fram") })),
    ] {
        let (status, refusal) = served.refused(path, &wrong).await;
        assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
        let message = refusal.message;
        assert!(message.contains("line 3") && message.contains("did you mean `card-farm`?"), "{message}");
    }
    let _: Done = served.done("/v1/policies", &signed(&own("card-farm"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_a_user_agent_reads_the_whole_rules_and_adds_one() {
    let mut served = served().await;
    let projector = served.members.core(1).projector().clone();
    let _: Done = served.done("/v1/scenarios", &signed(&rule_text("old", "stable"))).await;
    served.members.core(1).proposer().propose_events(&[LevelRaised { level: 11 }.into()]).await.unwrap();
    let status: nodes_api::Status = served.get("/v1/status").await;
    assert!(status.harmful_rules[0].starts_with("rule old counts voided"), "{:?}", status.harmful_rules);

    let guesses = rule_text("guesses", "stable") + "except = { known = true }\n";
    let _: Done = served.done("/v1/scenarios", &signed(&guesses)).await;
    let text = |said: RulesInForce| said.adopted.unwrap().text;
    assert!(text(served.get("/v1/scenarios").await).contains("known"));

    let root = reqwest::Certificate::from_pem(served.authority.certificate().as_bytes()).unwrap();
    let nameless = reqwest::Client::builder().tls_backend_rustls().tls_certs_only([root]).no_proxy();
    served.http = nameless.build().unwrap();
    let read = text(served.get("/v1/scenarios").await);
    assert!(read.contains("[scenario.guesses]") && read.contains("known"), "{read}");
    let _: Done = served.done("/v1/scenarios", &signed(&(read + &rule_text("more", "experimental")))).await;
    let in_force = projector.read(|fold| fold.adoption().unwrap().text);
    assert!(in_force.contains("[scenario.more]") && in_force.contains("known = [true]"), "{in_force}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_check_lists_the_matching_policies_and_those_that_would_match_nothing() {
    let served = served().await;
    let both = rule_text("a", "experimental") + &rule_text("b", "stable");
    let _: Done = served.done("/v1/scenarios", &signed(&both)).await;
    let policies = "[policy.own]\nwhen = { scenario = \"b\" }\nladder = [{ notify = true }]\n\
                    [policy.all]\nwhen = { flag = \"code_bruteforce\" }\nladder = [{ notify = true }]\n";
    let _: Done = served.done("/v1/policies", &signed(policies)).await;
    let text = json!({ "text": rule_text("a", "stable") });
    let report: RuleReport = served.done("/v1/scenarios/check", &text).await;
    assert_eq!(report.answered_by, [("a".to_owned(), vec!["all".to_owned()])].into());
    assert_eq!((report.idle_policies, report.preview.devices), (vec!["own".to_owned()], 0));
    let said: RulesInForce = served.get("/v1/scenarios").await;
    assert_eq!((said.rules.len(), said.rules[0].status), (2, Status::Experimental), "nothing changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_name_is_reported_before_a_rule_or_an_exception_silently_matches_nothing() {
    let served = served().await;
    cloned(&served).await;
    let lots: Value = served.get("/v1/lots").await;
    let known = lots["lots"][0]["lot"].as_str().unwrap();
    let rule = |lot: &str| {
        let rule = rule_text("a", "stable").replace("\"source\"", "\"lot\"");
        json!({ "text": format!("{rule}where = {{ lot = \"{lot}\" }}\n") })
    };
    let report: RuleReport = served.done("/v1/scenarios/check", &rule(known)).await;
    assert!(report.unknown_names.is_empty());
    let report: RuleReport = served.done("/v1/scenarios/check", &rule("lot_g40r40g")).await;
    assert_eq!(report.unknown_names["a"], ["the cluster knows no lot lot_g40r40g"]);

    let allow = |subject: &str, until: Value| json!({ "subject": subject, "until": until, "by": "kim", "reason": "our bench" });
    let late = || json!(4_000_000_000_000_u64);
    for (subject, says) in
        [("region atlantis", "knows no region atlantis"), ("reseller nobody", "knows no reseller nobody")]
    {
        let (status, refusal) = served.refused("/v1/allowances", &allow(subject, late())).await;
        assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
        assert!(refusal.message.contains(says), "{}", refusal.message);
    }
    let _: Done = served.done("/v1/allowances", &allow(&format!("lot {known}"), late())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clone_flags_that_operators_reversed_lower_the_precision_of_protocol_proofs() {
    let served = served().await;
    assert_eq!(proof_of_clones(&served).await.answered_by, ["built in"], "no policies are adopted");
    let policy = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ notify = true }]\n";
    let _: Done = served.done("/v1/policies", &signed(policy)).await;
    let device = cloned(&served).await;
    let proof = proof_of_clones(&served).await;
    assert_eq!((proof.name.as_str(), proof.open, proof.devices, proof.licensed), ("clone", 1, 1, 1));
    assert_eq!((proof.precision, proof.answered_by), (None, vec!["clone".to_owned()]));
    let flags: FlagPage = served.get(&format!("/v1/flags?device={device}")).await;
    let why = json!({ "by": "kim", "reason": "receipt" });
    let _: Done = served.done(&format!("/v1/flags/{}/clear", flags.flags[0].id), &why).await;
    let proof = proof_of_clones(&served).await;
    assert_eq!((proof.cleared, proof.precision), (1, Some(0.0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_since_a_log_index_are_those_changed_since_then_and_show_which_were_correct() {
    let served = served().await;
    cloned(&served).await;
    let page =
        async |since: LogIndex| served.get::<FlagPage>(&format!("/v1/flags?since_index={since}")).await;
    let first = page(0).await;
    let through = first.through.unwrap();
    assert!(first.flags.len() == 1 && first.right.is_empty() && through >= first.flags[0].raised);
    assert_eq!(page(through + 1).await.flags, [], "nothing happened since");
    let flag = first.flags[0].id;
    let why = json!({ "by": "kim", "reason": "receipt" });
    let closed: Done = served.done(&format!("/v1/flags/{flag}/clear"), &why).await;
    let then = page(through + 1).await;
    assert_eq!(then.flags[0].cleared.as_ref().unwrap().index, closed.index);
    assert_eq!(then.right, [(flag, false)].into());
    let late = "/v1/flags?since=4000000000000";
    assert_eq!(served.get::<FlagPage>(late).await.flags, [], "a time, in milliseconds");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_back_test_refused_for_too_many_devices_lists_the_alternatives() {
    let served = served_with(|api| api.limits.whole_story_devices = 0).await;
    cloned(&served).await;
    let text = json!({ "text": rule_text("a", "stable") });
    let (status, refusal) = served.refused("/v1/scenarios/back-test", &text).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    for way in ["--data DIR", "--skip-tests", "experimental"] {
        assert!(refusal.what_to_do.contains(way), "{refusal:?}");
    }
    let _: Done = served.done("/v1/scenarios", &signed(&rule_text("a", "stable"))).await;
}

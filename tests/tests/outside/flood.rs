//! Tests a bulk decision on more cases than fit on one page. The cluster runs on a generated log with cloned devices.

use crate::browser::Browser;
use crate::console::{console_with, faults_of_the_page, picture};
use nodes_api::Done;
use projector::view::FlagGroups;
use serde_json::json;
use std::time::Duration;
use tests::attacked::AttackedCluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn a_flood_of_cases_shows_what_they_have_in_common_and_is_decided_in_bulk() {
    let dir = tempfile::tempdir().unwrap();
    // A source has 1,000 devices, so most of this fleet does not use that of the clones.
    let cluster = AttackedCluster::start(dir.path(), 2_200, 90).await.unwrap();
    let address = console_with(cluster.api.clone()).await;
    let origin = address.split("/enter").next().unwrap();
    let mut browser = Browser::open();
    browser.go(&address);
    for (filter, has_items) in [("rule=clone", true), ("rule=trial-chain", false)] {
        browser.go(&format!("{origin}/cases?{filter}"));
        assert_eq!(browser.ask("document.querySelector('.cases tbody tr') !== null"), has_items, "{filter}");
    }
    browser.go(&format!("{origin}/cases"));
    assert!(browser.ask("document.documentElement.scrollHeight").as_u64().unwrap() < 1_500);
    browser.follow("a.casenumber");
    assert_eq!(faults_of_the_page(&mut browser, "case"), [""; 0]);
    browser.fill("#decide input[name=reason]", "sold on a market");
    browser.follow("#decide button[value=upheld]");
    assert!(browser.text().contains("sold on a market"), "{}", browser.text());
    browser.go(&format!("{origin}/cases?rule=clone&all=findings"));
    let said = browser.text();
    assert!(said.contains("What sets these devices apart") && said.contains("1–50 of "), "{said}");
    assert_eq!(faults_of_the_page(&mut browser, "cases-of-a-rule"), [""; 0]);
    // A case that is deselected after selecting all must stay undecided.
    browser.ask("document.querySelector('#findings input[name=flag]').click()");
    browser.type_into("#findings input[name=reason]", "all but one");
    browser.click("#findings button");
    let refused = browser.text();
    assert!(refused.contains("Nothing was decided") && refused.contains("Other open flags"), "{refused}");
    browser.go(&format!("{origin}/cases?all=findings"));
    browser.type_into("#findings input[name=reason]", "copies of a test");
    browser.click("#findings button");
    let done = browser.text();
    assert!(done.contains(" decided."), "{done}");
    assert_eq!(browser.ask("document.querySelector('#findings .big').textContent"), "0", "{done}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn a_stopped_rule_has_one_form_that_one_click_settles() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 200, 90).await.unwrap();
    let text = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"1h\" }]\n";
    let policies = json!({ "text": text, "beyond_breaker": true, "by": "ada", "reason": "a test" });
    let _: Done = cluster.api.post("/v1/policies", &policies).await.unwrap();
    let _: Done =
        cluster.api.post("/v1/breaker/reset", &json!({ "by": "ada", "reason": "a test" })).await.unwrap();
    let group = async || Ok(cluster.api.get::<FlagGroups>("/v1/flag-groups").await?.groups.pop());
    ops_demo::wait::answer("the rule trips", Duration::from_mins(1), group).await.unwrap();
    let mut browser = Browser::open();
    browser.go(&console_with(cluster.api.clone()).await);
    browser.follow("#attacks a[href='/cases?rule=clone']");
    let rows = "document.querySelectorAll('#rule-clone').length";
    assert_eq!(browser.ask(rows), 1, "{}", browser.text());
    browser.photograph(&picture("rule.png"));
    browser.type_into("#rule-clone input[name=reason]", "copies of a test");
    browser.click("#rule-clone button[value=reversed]");
    assert_eq!(browser.ask(rows), 0, "{}", browser.text());
}

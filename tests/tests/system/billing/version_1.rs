//! The commands of API version 1 on a license that version 2 has changed, and misspelled names.

use super::Business;
use crate::lists::in_a_terminal;
use serde_json::{Value, json};

impl Business {
    /// Returns the exit status after the answer "no" in an interactive shell, and the screen.
    fn decline(&self, line: &str) -> (Option<i32>, String) {
        in_a_terminal(
            self.staged.dir.path(),
            &Vec::from_iter(line.split(' ').chain(["--context", "context.json"])),
            "n",
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_keep_what_they_do_not_name_or_say_what_they_take() {
    let business = Business::start(&tests::programs().agent).await;
    assert_eq!(
        business.import("customer,plan,ends,device,reference\nK-1,basic,2040-01-01,BOX-1,order-1\n", "").code,
        0
    );
    let before = business.licenses_of("K-1").await[0].take();
    let [license, device] = ["license", "device"].map(|name| before[name].as_str().unwrap());
    let line = |words: &str| format!("license {} --reason call", words.replace('%', license));
    let change = |words: &str| business.json(&line(words));
    let warns = |done: Value, names: &[&str]| {
        assert!(names.iter().all(|it| done["warning"].as_str().unwrap().contains(it)), "{done}")
    };

    let (status, screen) = business.decline(&line("add-ons % --entitlement fotball"));
    assert!(status == Some(1) && screen.contains("`football`"), "{screen}");
    change("add-ons % --entitlement kids");
    warns(change("add-ons % --entitlement kisd --until 2020-01-01"), &["`kids`"]);
    assert_eq!(
        change("change-plan % --plan sports")["license"]["plan"]["entitlements"],
        json!(["tv", "football", "kids"])
    );
    change("change --reference order-1 --action change-plan --plan basic");
    business.terminal_says(json!({ "entitlements": ["tv", "kids"] })).await;

    change("hold % pause --from 2039-03-01 --until 2039-04-01");
    assert_eq!(change("hold % pause --until 10d")["license"]["holds"].as_array().unwrap().len(), 2);
    change("hold % fraud");
    assert_eq!(business.decline(&line("resume %")).0, Some(1));
    warns(change("resume %"), &["pause", "fraud"]);

    change("detach %");
    for words in [
        "renew % --days 30",
        "pause % --until 5d",
        "resume %",
        "suspend %",
        "resume %",
        "change-plan % --plan sports",
        "cancel % --on 20d",
        "reissue % --out new.csv",
    ] {
        let done = change(words);
        assert!(done["duplicate"] == false && done["license"]["unassigned"] == true, "{words}: {done}");
    }
    for list in ["code list --order", "license list --reference"] {
        assert_eq!(business.json(&format!("{list} order-1"))[0]["license"], license);
    }
    change(&format!("transfer % --to {device}"));
    business.terminal_says(json!({ "play": true, "plan": "sports" })).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn codes_get_the_lease_of_the_catalog_and_a_misspelled_plan_is_refused() {
    let mut business = Business::start(&tests::programs().agent).await;
    let typo = "code issue --count 1 --plan sprots --out typo.csv";
    assert_eq!(business.decline(typo).0, Some(1));
    let refused = business.run(typo);
    assert!(refused.code == 4 && refused.stderr.contains("`sports`"), "{}", refused.stderr);
    assert!(!business.staged.dir.path().join("typo.csv").exists());

    assert_ne!(business.run("plan set sports --entitlement tv --grace 31d --reason new").code, 0);
    business.json("plan set sports --entitlement tv --lease 5h --reason new");
    business.staged.stage.cluster.kill(1).unwrap();
    assert_ne!(business.run("code issue --count 1 --plan sports --out offline.csv").code, 0);
    business.staged.stage.cluster.launch().await.unwrap();
    for is_repeated in [false, true] {
        let done = business.json("code issue --resume offline.csv");
        assert_eq!(done["duplicate"], is_repeated);
        let codes = business.json(&format!("code list --batch {}", done["batch"].as_str().unwrap()));
        assert_eq!(codes[0]["plan"]["lease_seconds"], 5 * 3_600);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_by_days_does_not_count_a_later_period() {
    let business = Business::start(&tests::programs().agent).await;
    assert_eq!(business.import("customer,plan,ends,reference\nK-1,basic,2040-01-01,order-1\n", "").code, 0);
    let before = business.licenses_of("K-1").await[0].take();
    let license = before["license"].as_str().unwrap();
    business
        .json(&format!("license pay {license} --reference later --from 2040-01-10 --for 30d --reason paid"));
    let renewed = business.json(&format!("license renew {license} --days 20 --reason paid"));
    let added = renewed["license"]["expires"].as_u64().unwrap() - before["term"]["ends"].as_u64().unwrap();
    assert_eq!(added, 50 * events::time::DAY_MILLIS);
}

//! Pairs of billing operations: API version 2 keeps the paid time, and version 1 warns.

use crate::api_large_changes::post;
use crate::api_shop::customer;
use crate::support::in_time;
use crate::support::served::{Served, served, token_of, token_of_job};
use nodes_api::roles::{AccessRole, Job};
use serde_json::{Value, json};

const DAY: u64 = 86_400_000;

/// A shop with one customer, who has activated a code for a year.
struct Shop {
    served: Served,
    license: String,
    now: u64,
}

impl Shop {
    async fn open() -> Self {
        let served = served().await;
        let projector = served.members.core(1).projector();
        let mut applied = projector.applied();
        in_time("the level", applied.wait_for(|_| projector.read(|fold| fold.has_level(13))))
            .await
            .map(drop)
            .unwrap();
        let (_, license) = customer(&served).await;
        let now = projector.read(|fold| fold.stamp()).as_millis();
        Shop { served, license, now }
    }

    fn day(&self, days: u64) -> u64 {
        self.now + days * DAY
    }

    fn path(&self, version: u8, route: &str) -> String {
        format!("/v{version}/licenses/{}/{route}", self.license)
    }

    async fn send(&self, path: &str, mut body: Value) -> (u16, Value) {
        body["reason"] = "an order".into();
        post(&self.served, &token_of(AccessRole::Shop), path, None, &body).await
    }

    async fn done(&self, path: &str, body: Value) -> Value {
        let (status, response) = self.send(path, body).await;
        assert_eq!(status, if path.ends_with("dry_run=true") { 202 } else { 200 }, "{path}: {response}");
        response
    }

    async fn v1(&self, route: &str, body: Value) -> Value {
        self.done(&self.path(1, route), body).await
    }

    /// Returns the license.
    async fn v2(&self, route: &str, body: Value) -> Value {
        self.done(&self.path(2, route), body).await["license"].take()
    }

    async fn pay_until(&self, day: u64) -> Value {
        self.v2("payments", json!({ "reference": format!("in-{day}"), "until": self.day(day) })).await
    }

    async fn define(&self, name: &str, entitlements: &[&str]) {
        let _: Value = self
            .served
            .done("/v2/plans", &json!({ "name": name, "entitlements": entitlements, "reason": "new" }))
            .await;
    }

    /// A code for 14 days of `basic`, with the reference `card`.
    async fn sell(&self, entitlements: &[&str], top_up: Option<&str>) -> Value {
        let plan = json!({ "name": "basic", "entitlements": entitlements, "term_seconds": 14 * 86_400, "lease_seconds": 3600 });
        let order =
            json!({ "count": 1, "reseller": "north", "reference": "card", "plan": plan, "top_up": top_up });
        self.served.done::<Value>("/v1/codes", &order).await["codes"][0].take()
    }
}

#[track_caller]
fn assert_warns(response: &Value) {
    assert!(response["warning"].is_string(), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_during_a_pause_keeps_its_date() {
    let shop = Shop::open().await;
    shop.v2("holds", json!({ "name": "pause", "until": shop.day(60) })).await;
    shop.pay_until(700).await;
    let ends = shop.v2("holds/lift", json!({ "name": "pause" })).await["term"]["ends"].as_u64().unwrap();
    // The year of the first code waits for the period.
    assert_eq!((ends + 60_000 - shop.day(0)) / DAY, 700 + 365);
}

#[tokio::test(flavor = "multi_thread")]
async fn refunding_a_card_keeps_a_later_period() {
    let shop = Shop::open().await;
    let topped_up = shop.v2("top-up", json!({ "code": shop.sell(&[], Some("any_plan")).await })).await;
    // The year of the first code waits for the period.
    let days =
        |license: &Value| (license["term"]["ends"].as_u64().unwrap() + 60_000 - shop.day(0)) / 86_400_000;
    assert_eq!(days(&shop.pay_until(500).await), 500 + 365 + 14);
    let refunded = shop.v2("refunds", json!({ "reference": topped_up["payments"][1]["reference"] })).await;
    assert_eq!(days(&refunded), 500 + 365);
}

#[tokio::test(flavor = "multi_thread")]
async fn refunding_the_first_order_keeps_the_renewal() {
    let shop = Shop::open().await;
    shop.pay_until(730).await;
    assert_warns(&shop.done("/v1/sales/void?dry_run=true", json!({ "reference": "order 1" })).await);
    let term = shop.v2("refunds", json!({ "reference": shop.license })).await["term"].take();
    assert_eq!((&term["status"], &term["ends"]), (&json!("active"), &json!(shop.day(730))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_does_not_revive_a_sold_terminal() {
    let shop = Shop::open().await;
    let device = shop.pay_until(400).await["device"].take();
    shop.v2("detach", json!({})).await;
    assert_eq!(shop.pay_until(500).await["device"], Value::Null);
    for (query, count) in
        [("", 1), ("?changed_since=0", 1), ("?include_unassigned=true", 1), ("?include_unassigned=false", 0)]
    {
        let page: Value = shop.served.get(&format!("/v1/licenses{query}")).await;
        let unassigned = page["licenses"].as_array().unwrap().iter().map(|it| &it["unassigned"]);
        assert_eq!(Vec::from_iter(unassigned), vec![&json!(true); count], "{query}");
    }
    let sold: Value = shop.served.get(&format!("/v1/devices/{}", device.as_str().unwrap())).await;
    assert_eq!(sold["summary"]["service"]["reason"], "no_license");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_for_a_converted_license_names_its_successor() {
    let shop = Shop::open().await;
    shop.v1("convert-to-code", json!({})).await;
    let license: Value = shop.served.get(&format!("/v2/licenses/{}", shop.license)).await;
    let (status, refusal) =
        shop.send(&shop.path(2, "payments"), json!({ "reference": "in-1", "endless": true })).await;
    assert_eq!((status, &refusal["reason"]), (409, &json!("license_converted")));
    assert!(refusal.to_string().contains(license["successor"].as_str().unwrap()), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_and_then_paid_invoice_keeps_a_pause() {
    let shop = Shop::open().await;
    shop.v2("holds", json!({ "name": "pause", "until": shop.day(60) })).await;
    assert_eq!(shop.v2("holds", json!({ "name": "unpaid" })).await["term"]["status"], "on_hold");
    shop.pay_until(500).await;
    assert_eq!(shop.v2("holds/lift", json!({ "name": "unpaid" })).await["term"]["status"], "paused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shop_lifts_only_its_own_holds_through_any_route() {
    let shop = Shop::open().await;
    shop.v2("holds", json!({ "name": "unpaid" })).await;
    assert_eq!(shop.v2("holds/lift", json!({ "name": "unpaid" })).await["term"]["status"], "active");

    let (operator, fraud) =
        (token_of_job(Job::Operator), json!({ "name": "fraud", "reason": "a chargeback" }));
    let (_, placed) = post(&shop.served, &operator, &shop.path(2, "holds"), None, &fraud).await;
    let undo = json!({ "change": placed["index"] });
    for (route, body) in [("detach", json!({})), ("holds/lift", fraud.clone()), ("undo", undo)] {
        let (status, response) = shop.send(&shop.path(2, route), body).await;
        assert!([403, 409].contains(&status), "{route}: {response}");
    }
    let list = json!({ "changes": [{ "license": shop.license, "action": "resume" }], "hold": "fraud" });
    assert_eq!(
        shop.done("/v1/license-changes", list).await["rows"][0]["refused"]["reason"],
        "hold_not_owned"
    );
    assert_eq!(shop.pay_until(500).await["term"]["status"], "on_hold");
    let (_, lifted) = post(&shop.served, &operator, &shop.path(2, "holds/lift"), None, &fraud).await;
    assert_eq!(lifted["license"]["term"]["status"], "active");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_resumes_the_present_pause_and_keeps_a_later_one() {
    let shop = Shop::open().await;
    shop.v2("holds", json!({ "name": "pause", "starts": shop.day(50), "until": shop.day(60) })).await;
    let list =
        |action, ends| json!({ "changes": [{ "license": shop.license, "action": action, "ends": ends }] });
    shop.done("/v1/license-changes", list("pause", Some(shop.day(9)))).await;
    shop.done("/v1/license-changes", list("resume", None)).await;

    let license = shop.pay_until(500).await;
    assert_eq!(license["term"]["status"], "active");
    assert!(license["holds"].as_array().unwrap().iter().any(|it| it["status"] == "scheduled"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_condition_is_honored() {
    let shop = Shop::open().await;
    shop.define("sports", &["football"]).await;
    let stale = shop.pay_until(400).await["version"].to_string();
    let mut current = shop.pay_until(500).await["version"].to_string();
    for (route, mut body) in [
        ("holds", json!({ "name": "unpaid" })),
        ("holds/lift", json!({ "name": "unpaid" })),
        ("plan", json!({ "plan": "sports" })),
        ("cancellation", json!({})),
    ] {
        body["reason"] = "an order".into();
        let send = async |version: &str| {
            let request = shop.served.http.post(format!("{}{}", shop.served.url, shop.path(2, route)));
            let request =
                request.bearer_auth(token_of(AccessRole::Shop)).header("Muster-Unchanged-Since", version);
            request.json(&body).send().await.unwrap().json::<Value>().await.unwrap()
        };
        assert_eq!(send(&stale).await["reason"], "changed_meanwhile", "{route}");
        current = send(&current).await["license"]["version"].as_u64().unwrap().to_string();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_moves_and_is_withdrawn_independently_of_the_plan() {
    let shop = Shop::open().await;
    shop.define("sports", &["football"]).await;
    shop.v2("cancellation", json!({ "ends": shop.day(10) })).await;
    assert_eq!(shop.v2("cancellation", json!({ "ends": shop.day(11) })).await["term"]["ends"], shop.day(11));
    shop.v2("plan", json!({ "plan": "sports" })).await;
    assert_warns(
        &shop.done(&shop.path(2, "payments"), json!({ "reference": "in-1", "until": shop.day(500) })).await,
    );
    let license = shop.v2("cancellation/withdraw", json!({})).await;
    let days = (license["term"]["ends"].as_u64().unwrap() + 60_000 - shop.day(0)) / 86_400_000;
    assert_eq!((&license["plan"], days), (&json!("sports"), 500 + 365));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_add_on_keeps_a_scheduled_downgrade() {
    let shop = Shop::open().await;
    shop.define("small", &["news"]).await;
    shop.v2("plan", json!({ "plan": "small", "starts": shop.day(30) })).await;
    let license = shop.v2("add-ons", json!({ "add_ons": ["4k"] })).await;
    assert_eq!(license["next_plan"]["entitlements"], json!(["news", "4k"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_catalog_defines_a_plan_for_changes_and_top_up_codes() {
    let shop = Shop::open().await;
    shop.define("basic", &["news"]).await;
    shop.sell(&[], Some("any_plan")).await;
    shop.sell(&["adult", "4k"], None).await;
    shop.define("other", &[]).await;
    shop.v2("plan", json!({ "plan": "other" })).await;
    assert_eq!(shop.v2("plan", json!({ "plan": "basic" })).await["entitlements"], json!(["news"]));
    let batches = shop.served.get::<Value>("/v1/codes?descending=true").await["batches"].take();
    assert_eq!(
        [0, 1].map(|at| batches[at]["plan"]["entitlements"].clone()),
        [json!(["adult", "4k"]), json!(["news"])]
    );

    let edit = json!({ "name": "basic", "entitlements": ["films"], "reason": "new" });
    let (_, preview) = shop.served.post("/v2/plans?dry_run=true", &edit).await;
    assert_eq!(preview["count"], 1, "{preview}");
    assert_eq!(shop.pay_until(400).await["entitlements"], json!(["news"]));
    shop.define("basic", &["films"]).await;
    assert_eq!(shop.pay_until(500).await["entitlements"], json!(["films"]));
}

//! Subscriptions through the API: what a shop may do, warnings about paid time, and what webhooks and streams get.

use crate::api_large_changes::post;
use crate::api_shop::customer;
use crate::support::in_time;
use crate::support::listener::{Listener, Mood};
use crate::support::members::Members;
use crate::support::served::{Served, TOKEN, served, served_by, token_of, token_of_job};
use nodes_api::roles::{AccessRole, Job};
use serde_json::{Value, json};

const DAY: u64 = 86_400_000;

async fn wait_for_levels(served: &Served) {
    let projector = served.members.core(1).projector();
    let mut applied = projector.applied();
    in_time("the level", applied.wait_for(|_| projector.read(|fold| fold.has_level(15))))
        .await
        .map(drop)
        .unwrap();
}

/// The answer to a write with a reason, by a shop.
async fn shop(served: &Served, path: &str, mut body: Value) -> (u16, Value) {
    body["reason"] = "an order".into();
    post(served, &token_of(AccessRole::Shop), path, None, &body).await
}

fn path(license: impl std::fmt::Display, verb: &str) -> String {
    format!("/v{}/licenses/{license}/{verb}", if verb == "convert-to-code" { 1 } else { 2 })
}

async fn sell(served: &Served, name: &str, reference: &str) -> Value {
    let plan = json!({ "name": name, "entitlements": ["football"], "term_seconds": 2_592_000, "lease_seconds": 3600 });
    let order = json!({ "count": 1, "reseller": "north", "reference": reference, "plan": plan, "top_up": "any_plan" });
    post(served, &token_of(AccessRole::Shop), "/v1/codes", None, &order).await.1["codes"][0].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn paid_time_is_never_lost_silently() {
    let served = served().await;
    wait_for_levels(&served).await;
    let (_, license) = customer(&served).await;
    let paid = served.get::<Value>(&format!("/v1/licenses/{license}")).await["expires"].as_u64().unwrap();

    let card = json!({ "code": sell(&served, "sports", "order 2").await });
    let (_, topped) = shop(&served, &path(&license, "top-up"), card).await;
    assert_eq!(topped["license"]["term"]["ends"], paid + 30 * DAY);
    let (_, dry) = shop(&served, "/v1/sales/void?dry_run=true", json!({ "reference": "order 1" })).await;
    assert!(dry["warning"].is_string(), "{dry}");
    let (_, refund) = shop(&served, "/v1/sales/void", json!({ "reference": "order 1" })).await;
    assert_eq!(refund["licenses"], 0, "the top-up of order 2 remains: {refund}");
    assert_eq!(served.get::<Value>(&format!("/v1/licenses/{license}")).await["state"], "active");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shop_cannot_control_devices_and_only_an_operator_lifts_a_stolen_mark() {
    let served = served().await;
    wait_for_levels(&served).await;
    let (device, license) = customer(&served).await;
    let transfer = json!({ "device": events::ids::DeviceId::from_bytes([9; 16]) });
    assert_eq!(shop(&served, &path(&license, "device"), transfer).await.0, 403);

    let (orders, support) = (format!("/v1/devices/{device}/operations"), token_of_job(Job::Support));
    let order = |kind| json!({ "kind": kind, "by": "kim", "reason": "a copy" });
    let _: Value = served.done(&orders, &order("suspend-license")).await;
    let (_, lifted) = shop(&served, &path(&license, "holds/lift"), json!({ "name": "suspension" })).await;
    assert_eq!(lifted["reason"], "hold_not_owned");

    let signed = json!({ "reason": "a police report" });
    let mark = async |token: &str, verb| {
        post(&served, token, &format!("/v1/devices/{device}/{verb}"), None, &signed).await.0
    };
    assert_eq!([mark(&support, "stolen").await, mark(&support, "found").await], [200, 403]);
    assert_eq!(
        post(&served, &support, &orders, None, &order("reinstate")).await.1["reason"],
        "device_stolen"
    );
    let listed: Value = served.get("/v1/devices?reason=stolen").await;
    assert_eq!(
        (&listed["devices"][0]["device"], &served.get::<Value>("/v1/charts").await["service"]),
        (&json!(device), &json!({ "stolen": 1 }))
    );
    assert_eq!(mark(&token_of_job(Job::Operator), "found").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_operations_reach_webhook_receivers_as_kinds_that_they_know() {
    let (all, codes) = (Listener::start(Mood::Takes).await, Listener::start(Mood::Takes).await);
    let members =
        Members::telling(1, vec![all.webhook("all", &[]), codes.webhook("codes", &["code.*"])]).await;
    let served = served_by(members, |_| {}).await;
    wait_for_levels(&served).await;
    let (device, license) = customer(&served).await;
    let (spare, card) = (sell(&served, "sports", "order 2").await, sell(&served, "sports", "order 3").await);
    assert_eq!(shop(&served, "/v1/codes/void", json!({ "code": spare })).await.0, 200);
    assert_eq!(shop(&served, "/v1/codes/restore", json!({ "code": spare })).await.0, 200);
    let until = served.members.core(1).projector().read(|fold| fold.stamp()).plus_millis(DAY);
    let steps = [
        ("plan", json!({ "plan": "SPORTS" })),
        ("top-up", json!({ "code": card })),
        ("holds", json!({ "name": "pause", "until": until })),
        ("convert-to-code", json!({})),
    ];
    for (verb, body) in steps {
        let (status, done) = shop(&served, &path(&license, verb), body).await;
        let entitlements =
            served.get::<Value>(&format!("/v2/licenses/{license}")).await["entitlements"].take();
        assert_eq!((status, entitlements), (200, json!(["football"])), "{verb}: {done}");
    }
    let _: Value = served.done(&format!("/v1/devices/{device}/stolen"), &json!({ "reason": "gone" })).await;

    let taken =
        all.until("the theft", |taken| taken.iter().any(|it| it.event["data"]["stolen"] == true)).await;
    let operations: Vec<_> = taken.iter().filter_map(|it| it.event["data"]["operation"].as_str()).collect();
    assert_eq!(operations, ["plan_changed", "topped_up", "hold_placed", "converted_to_code"]);
    assert_eq!(taken.iter().filter(|it| it.field("type").starts_with("code.")).count(), 2);
    let taken = codes.until("both", |taken| taken.len() == 2).await;
    assert_eq!(Vec::from_iter(taken.iter().map(|it| it.field("type"))), ["code.voided", "code.restored"]);
    assert!(served.asked(TOKEN, "/v1/events/past?after=0").await.1.contains("is_void"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_top_up_does_not_redefine_a_plan_and_its_refund_names_the_code_that_has_its_time() {
    let served = served().await;
    wait_for_levels(&served).await;
    let (_, license) = customer(&served).await;
    let path = |verb: &str| path(&license, verb);
    let plan = served.get::<Value>(&format!("/v1/licenses/{license}")).await["plan"].take();
    let card = sell(&served, plan["name"].as_str().unwrap(), "order 2").await;
    let (_, same) = shop(&served, &path("plan"), json!({ "plan": plan["name"] })).await;
    assert_eq!(same["license"]["entitlements"], plan["entitlements"]);

    shop(&served, &path("top-up"), json!({ "code": card })).await;
    let (_, converted) = shop(&served, &path("convert-to-code"), json!({})).await;
    let rest = converted["license"]["moves"].as_array().unwrap().last().unwrap()["code"].as_str().unwrap();
    let (_, refund) = shop(&served, "/v1/sales/void", json!({ "reference": "order 2" })).await;
    assert!(refund["warning"].as_str().unwrap().contains(rest), "{refund}");
    assert_eq!(refund["top_ups"], 0);
    let (_, refund) = shop(&served, "/v1/sales/void", json!({ "reference": "order 1" })).await;
    assert_eq!(refund["licenses"], 0, "it had ended with the conversion: {refund}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refund_counts_the_top_ups_that_it_removes() {
    let served = served().await;
    wait_for_levels(&served).await;
    let (_, license) = customer(&served).await;
    let card = sell(&served, "sports", "order 2").await;
    shop(&served, &path(&license, "top-up"), json!({ "code": card })).await;
    let (_, refund) = shop(&served, "/v1/sales/void", json!({ "reference": "order 2" })).await;
    assert_eq!((&refund["top_ups"], &refund["licenses"]), (&json!(1), &json!(0)));
}

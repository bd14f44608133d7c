//! What a shop and an app do over the API: sell, cancel, refund, and read what changed.

use crate::support::device::{Device, burned};
use crate::support::in_time;
use crate::support::listener::{Listener, Mood};
use crate::support::members::Members;
use crate::support::served::{Served, TOKEN, served, served_by};
use events::ids::DeviceId;
use nodes_api::{DevicePage, Done};
use serde_json::{Value, json};

async fn at_level_11(served: Served) -> Served {
    let projector = served.members.core(1).projector();
    let mut applied = projector.applied();
    in_time("the level", applied.wait_for(|_| projector.read(|fold| fold.has_level(11))))
        .await
        .map(drop)
        .unwrap();
    served
}

/// A device that has sent a heartbeat, and the id of its license, whose reference is `order 1`.
pub(crate) async fn customer(served: &Served) -> (DeviceId, String) {
    let device = Device::for_a_year();
    served.members.core(1).proposer().propose_events(&device.life_of_a_clone()[..6]).await.unwrap();
    let page: Value = served.get("/v1/licenses").await;
    let license = page["licenses"][0]["license"].as_str().unwrap().to_owned();
    let _: Done =
        served.done(&format!("/v1/licenses/{license}/reference"), &json!({ "reference": "order 1" })).await;
    (device.id(), license)
}

async fn sell(served: &Served, count: u32, reference: &str) -> Value {
    let plan = json!({ "name": "tv", "entitlements": [], "term_seconds": 0, "lease_seconds": 3600 });
    let order = json!({ "count": count, "reseller": "north", "reference": reference, "plan": plan });
    served.done::<Value>("/v1/codes", &order).await["codes"].take()
}

async fn fates(served: &Served, reference: &str) -> Vec<Value> {
    let page: Value = served.get(&format!("/v1/sales?reference={reference}")).await;
    page["codes"].as_array().unwrap().iter().map(|code| code["fate"].clone()).collect()
}

/// The status, the reason and the rows of a refusal.
async fn refused(served: &Served, path: &str, body: Value) -> (u16, String, Vec<usize>) {
    let (status, refusal) = served.refused(path, &body).await;
    (status.as_u16(), refusal.reason, refusal.rows)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shop_cancels_and_refunds_and_is_notified_with_its_reference() {
    let listener = Listener::start(Mood::Takes).await;
    let members = Members::telling(1, vec![listener.webhook("shop", &["license.*"])]).await;
    let served = at_level_11(served_by(members, |_| {}).await).await;
    let (device, license) = customer(&served).await;
    let service =
        async || served.get::<Value>(&format!("/v1/devices/{device}")).await["summary"]["service"].take();
    let term_ends = service().await["until"].as_u64().unwrap();
    let cancel = format!("/v2/licenses/{license}/cancellation");
    for ends in [0, term_ends / 1_000] {
        let body = json!({ "ends": ends, "reason": "moves" });
        assert_eq!(refused(&served, &cancel, body).await, (422, "malformed".into(), vec![]));
    }
    let done: Value = served.done(&cancel, &json!({ "ends": term_ends - 1, "reason": "moves" })).await;
    assert_eq!(done["license"]["term"]["paid_until"], term_ends);
    assert_eq!(
        (&service().await["may_play"], &service().await["until"]),
        (&json!(true), &json!(term_ends - 1))
    );

    sell(&served, 2, "Order 1").await;
    sell(&served, 1, "order 11").await;
    let void = |reference| json!({ "reference": reference, "reason": "refund" });
    assert_eq!(refused(&served, "/v1/sales/void", void("order")).await.1, "unknown_reference");
    for duplicate in [false, true] {
        let done: Value = served.done("/v1/sales/void", &void("ORDER 1")).await;
        assert_eq!(
            [&done["codes"], &done["licenses"], &done["duplicate"]],
            [&json!(2), &json!(1), &json!(duplicate)]
        );
    }
    assert_eq!(fates(&served, "order 1").await, ["used", "void", "void"]);
    assert_eq!(fates(&served, "order 11").await, ["unused"]);
    let now = service().await;
    assert_eq!(
        [&now["may_play"], &now["reason"], &now["action"]],
        [&json!(false), &json!("cancelled"), &json!("renew")]
    );

    let taken =
        listener.until("the end", |taken| taken.iter().any(|it| it.field("type") == "license.expired")).await;
    let told: Vec<_> = taken.iter().rev().take(2).map(|delivery| &delivery.event["data"]).collect();
    assert!(
        told.iter().all(|data| data["reference"] == "order 1") && told[1]["cancelled"] == true,
        "{told:?}"
    );
    let mut stream =
        served.http.get(format!("{}/v1/events?after=0", served.url)).bearer_auth(TOKEN).send().await.unwrap();
    let mut text = String::new();
    while !text.contains(r#""to":"expired","reference":"order 1""#) {
        text += str::from_utf8(&in_time("the end", stream.chunk()).await.unwrap().unwrap()).unwrap();
    }
    let past = async || served.asked(TOKEN, "/v1/events/past?after=0").await.1;
    assert!(past().await.contains("order 1"));
    let _: Done = served.done(&format!("/v1/licenses/{license}/reference"), &json!({})).await;
    assert!(!past().await.contains("order 1"), "an erased reference is in no answer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_card_gets_one_new_code_however_often_the_request_is_repeated() {
    let served = at_level_11(served().await).await;
    let lost = sell(&served, 1, "order 2").await[0].take();
    let body = json!({ "license": served.get::<Value>("/v1/sales?reference=order 2").await["codes"][0]["license"], "reason": "lost" });
    let replace = async || {
        let request =
            served.http.post(format!("{}/v1/codes/replace", served.url)).header("Idempotency-Key", "call 1");
        request.bearer_auth(TOKEN).json(&body).send().await.unwrap().json::<Value>().await.unwrap()["code"]
            .take()
    };
    let new = replace().await;
    assert_eq!(replace().await, new);
    assert_eq!(refused(&served, "/v1/codes/replace", body.clone()).await.1, "code_void");
    for (code, fate) in [(lost, "void"), (new, "unused")] {
        let found: Value = served.done("/v1/codes/find", &json!({ "code": code })).await;
        assert_eq!([&found["fate"], &found["reference"]], [fate, "order 2"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_row_of_a_list_has_its_result_and_a_refusal_names_the_row_at_fault() {
    let served = at_level_11(served().await).await;
    let ((device, license), codes) = (customer(&served).await, sell(&served, 2, "order 2").await);
    let stranger = events::ids::LicenseId::from_bytes([200; 16]);
    let reasons = async |path: &str, body: Value| -> Value {
        let done: Value = served.done(path, &body).await;
        done["rows"].as_array().unwrap().iter().map(|row| row["refused"]["reason"].clone()).collect()
    };
    let rows = json!([{ "code": codes[0], "reference": "a" }, { "license": stranger }, { "license": license, "reference": "b" }]);
    assert_eq!(
        reasons("/v1/references", json!({ "references": rows })).await,
        json!([null, "unknown_code", null])
    );
    assert_eq!([fates(&served, "a").await, fates(&served, "b").await], [["unused"], ["used"]]);
    let rows = json!([{ "code": codes[0], "reason": "stolen" }, { "code": codes[1], "reason": "stolen" }]);
    assert_eq!(reasons("/v1/codes/void-many", json!({ "codes": rows })).await, json!([null, null]));
    assert_eq!(fates(&served, "a").await, ["void"]);
    let changes = |rows: Value| json!({ "changes": rows, "reason": "unpaid" });
    for (action, ends, reason, state) in [
        ("suspend", Value::Null, Value::Null, "suspended"),
        ("resume", Value::Null, Value::Null, "active"),
        ("renew", json!(0), Value::Null, "active"),
        ("cancel", Value::Null, Value::Null, "expired"),
    ] {
        let rows = [json!(stranger), json!(license)]
            .map(|id| json!({ "license": id, "action": action, "ends": ends }));
        assert_eq!(
            reasons("/v1/license-changes", changes(json!(rows))).await,
            json!(["unknown_license", reason])
        );
        assert_eq!(served.get::<Value>(&format!("/v1/licenses/{license}")).await["state"], state);
    }

    let (good, unit) = (json!({ "license": license, "action": "resume" }), json!({ "device": device }));
    for (path, body, reason) in [
        ("/v1/license-changes", changes(json!([good, good])), "malformed"),
        (
            "/v1/license-changes",
            changes(json!([good, { "license": stranger, "action": "pause" }, good])),
            "malformed",
        ),
        ("/v1/license-changes", changes(json!([good, { "license": stranger }, good])), "malformed"),
        ("/v1/labels", json!({ "labels": [unit, { "device": "dev_1" }, unit] }), "malformed"),
        (
            "/v1/labels",
            json!({ "labels": [unit, { "device": device, "label": "x".repeat(65) }] }),
            "malformed",
        ),
        (
            "/v1/labels",
            json!({ "labels": [unit, { "device": DeviceId::from_bytes([1; 16]) }] }),
            "unknown_device",
        ),
        ("/v1/codes/reference", json!({ "codes": [codes[0], "12345"] }), "not_a_code"),
        ("/v1/codes/reference", json!({ "codes": [codes[0], 7, codes[1]] }), "malformed"),
    ] {
        let (_, why, rows) = refused(&served, path, body.clone()).await;
        assert_eq!((why.as_str(), rows), (reason, vec![1]), "{body}");
    }
}

/// The slots of all pages of three, and `as_of` of the last one.
async fn slots(served: &Served, query: &str) -> (Vec<u32>, u64) {
    let (mut slots, mut after) = (Vec::new(), String::new());
    loop {
        let page: DevicePage = served.get(&format!("/v1/devices?limit=3&{query}{after}")).await;
        slots.extend(page.devices.iter().map(|device| device.slot.0));
        match page.next {
            Some(next) => after = format!("&after={}", next.0),
            None => return (slots, page.as_of.map_or(0, |as_of| as_of.as_millis())),
        }
    }
}

/// Returns when the log's time has gone on.
async fn let_time_pass(served: &Served) {
    let core = served.members.core(1);
    let now = || core.projector().read(|fold| fold.stamp());
    let before = now();
    while now() == before {
        core.proposer().propose_events(&[events::vocabulary::Tick {}.into()]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_are_filtered_and_sorted_and_a_nightly_job_reads_only_what_changed() {
    let served = at_level_11(served().await).await;
    let (_, license) = customer(&served).await;
    let (others, events) = burned(7);
    served.members.core(1).proposer().propose_events(&events).await.unwrap();
    let label = async |slot: usize, label: &str| {
        let _: Done = served
            .done("/v1/labels", &json!({ "labels": [{ "device": others[slot - 1], "label": label }] }))
            .await;
        let_time_pass(&served).await;
    };
    let_time_pass(&served).await;
    let (all, night) = slots(&served, "changed_since=0").await;
    assert_eq!(all, [0, 1, 2, 3, 4, 5, 6, 7]);
    for (slot, text) in [(5, "SN 5"), (2, "SN 2"), (7, "sn 5"), (3, "SN 55")] {
        label(slot, text).await;
    }
    for (query, expected) in [
        (format!("changed_since={night}").as_str(), &[2, 3, 5, 7][..]),
        ("descending=true", &[7, 6, 5, 4, 3, 2, 1, 0]),
        ("order=changed", &[0, 1, 4, 6, 5, 2, 7, 3]),
        ("order=firmware&descending=true", &[0, 7, 6, 5, 4, 3, 2, 1]),
        ("label=SN 5&descending=true", &[7, 5]),
        ("reference=order 1", &[0]),
        ("reference=order 1&label=SN 5", &[]),
        ("firmware=1", &[0]),
        ("firmware_below=2", &[0]),
        ("firmware_below=1", &[]),
        ("may_play=true", &[0]),
    ] {
        assert_eq!(slots(&served, query).await.0, expected, "{query}");
    }

    // A device of the first page changes while the job reads the second.
    let first: DevicePage = served.get("/v1/devices?changed_since=0&limit=4").await;
    label(1, "SN 1").await;
    let last: DevicePage =
        served.get(&format!("/v1/devices?changed_since=0&after={}", first.next.unwrap().0)).await;
    let night = last.as_of.unwrap().as_millis();
    assert_eq!(slots(&served, &format!("changed_since={night}")).await.0, [1]);

    let licenses = async |query: &str| {
        served.get::<Value>(&format!("/v1/licenses?{query}")).await["licenses"].as_array().unwrap().len()
    };
    let changed = format!("changed_since={night}&order=expires");
    assert_eq!([licenses(&changed).await, licenses("cancelled=true").await], [0, 0]);
    let _: Value =
        served.done(&format!("/v2/licenses/{license}/cancellation"), &json!({ "reason": "moves" })).await;
    assert_eq!([licenses(&changed).await, licenses("cancelled=true").await], [1, 1]);
}

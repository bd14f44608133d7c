//! Live changes as server-sent events.

use crate::support::factory::Factory;
use crate::support::in_time;
use crate::support::served::{Served, TOKEN, served, served_with};
use nodes_api::{DevicePage, Done, ImportReport, LiveEvent, PastEventPage, Refusal, RefusalCode};
use reqwest::{Response, StatusCode};
use serde_json::json;

async fn watch(served: &Served, last: Option<&str>) -> Response {
    let mut request = served.http.get(format!("{}/v1/events", served.url)).bearer_auth(TOKEN);
    if let Some(last) = last {
        request = request.header("Last-Event-ID", last);
    }
    request.send().await.unwrap()
}

/// Reads until what was read holds `what`.
async fn read_until(stream: &mut Response, what: &str) -> String {
    let mut text = String::new();
    in_time(what, async {
        while !text.contains(what) {
            let chunk = stream.chunk().await.unwrap().expect("the stream goes on");
            text.push_str(std::str::from_utf8(&chunk).unwrap());
        }
    })
    .await;
    text
}

async fn restrict_one(served: &Served) {
    let manifest = Factory::new().manifest(&served.members.keyring().public(), 1..=1);
    let _: ImportReport = served.done("/v1/manifests", &manifest).await;
    let page: DevicePage = served.get("/v1/devices").await;
    let path = format!("/v1/devices/{}/operations", page.devices[0].device);
    let order = json!({ "kind": "restrict", "by": "kim", "reason": "stolen" });
    assert_eq!(served.post(&path, &order).await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restriction_is_sent_live_and_again_to_a_client_that_reconnects_with_an_older_index() {
    let served = served().await;
    let mut live = watch(&served, None).await;
    assert_eq!(live.headers()["content-type"], "text/event-stream");
    assert_eq!(live.headers()["x-accel-buffering"], "no");
    restrict_one(&served).await;
    let told = read_until(&mut live, "\"to\":\"restricted\"").await;
    assert!(told.contains("event: changes") && told.contains("id: "), "{told}");
    drop(live);
    let mut again = watch(&served, Some("0")).await;
    let told = read_until(&mut again, "\"to\":\"restricted\"").await;
    assert!(told.contains("operation_ordered"), "{told}");
}

/// The id of the last event in this text.
fn last_id(text: &str) -> &str {
    text.lines().rev().find_map(|line| line.strip_prefix("id: ")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_with_an_id_from_before_a_restore_gets_a_reset_even_after_the_log_passes_it() {
    let served = served().await;
    restrict_one(&served).await;
    let page: DevicePage = served.get("/v1/devices").await;
    let notify = async || {
        let order = json!({ "kind": "notify", "by": "kim", "reason": "Åre 🧾" });
        let _: serde_json::Value =
            served.done(&format!("/v1/devices/{}/operations", page.devices[0].device), &order).await;
    };
    let mut live = watch(&served, None).await;
    let mut id = last_id(&read_until(&mut live, "\n\n").await).to_owned();
    for _ in 0..2 {
        let _: Done = served.done("/v1/restored", &json!({})).await;
        let told = read_until(&mut live, "event: reset").await;
        notify().await;
        let again = read_until(&mut watch(&served, Some(&id)).await, "notified").await;
        assert!(again.starts_with("event: reset") && again.contains("restored_at"), "{again}");
        let past: PastEventPage = served.get(&format!("/v1/events/past?after={id}")).await;
        assert!(past.restored_at.is_some());
        assert_eq!(matches!(past.events[..], [LiveEvent::Reset { .. }]), id.len() > 12, "{past:?}");

        id = last_id(&told).to_owned();
        let told = read_until(&mut watch(&served, Some(&id)).await, "notified").await;
        assert!(!told.contains("reset"), "an id of this history is believed: {told}");
        assert!(told.is_ascii() && told.contains("\\u00c5re \\ud83e\\uddfe"), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_started_before_a_restore_cannot_be_continued() {
    let served = served().await;
    let manifest = Factory::new().manifest(&served.members.keyring().public(), 1..=2);
    let _: ImportReport = served.done("/v1/manifests", &manifest).await;
    let second_page = async || {
        let first: DevicePage = served.get("/v1/devices?limit=1").await;
        format!("/v1/devices?limit=1&after={}", first.next.unwrap().0)
    };
    let before = second_page().await;
    let _: Done = served.done("/v1/restored", &json!({})).await;
    assert_eq!(served.asked(TOKEN, &before).await.0, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(served.asked(TOKEN, &second_page().await).await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_watchers_is_limited_and_a_malformed_index_is_refused() {
    let served = served_with(|api| api.limits.watchers = 1).await;
    let refused = watch(&served, Some("soon")).await;
    assert_eq!(refused.json::<Refusal>().await.unwrap().code, RefusalCode::Malformed);
    let first = watch(&served, None).await;
    let second = watch(&served, None).await;
    assert_eq!(second.status(), StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(second.json::<Refusal>().await.unwrap().code, RefusalCode::Busy);
    drop(first);
}

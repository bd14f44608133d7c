//! Tests personal identities: who may act for a person, role permissions, the audit log, and revoked logins.

use crate::support::device::{Device, burned};
use crate::support::in_time;
use crate::support::served::{Served, TOKEN, client, served, token_of, token_of_job};
use events::ids::DeviceId;
use nodes::api::{FEW_DEVICES_AN_HOUR, FEW_DEVICES_AT_ONCE};
use nodes_api::roles::{AccessRole, Job};
use nodes_api::{AuditPage, Done, Identity, LicensePage, PERSON_HEADER, RefusalCode};
use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Value, json};

/// A node whose level is raised, with one licensed device.
async fn with_device() -> (Served, DeviceId) {
    let (served, device) = (served().await, Device::for_a_year());
    let core = served.members.core(1);
    for event in device.life() {
        core.proposer().propose_events(&[event]).await.unwrap();
    }
    let mut applied = core.projector().applied();
    in_time("level 11", async {
        while !core.projector().read(|fold| fold.has_level(11)) {
            applied.changed().await.unwrap();
        }
    })
    .await;
    (served, device.id())
}

fn post(served: &Served, token: &str, path: &str, body: &Value) -> RequestBuilder {
    served.http.post(format!("{}{path}", served.url)).bearer_auth(token).json(body)
}

async fn status(request: RequestBuilder) -> StatusCode {
    request.send().await.unwrap().status()
}

async fn authors(served: &Served, query: &str) -> Vec<String> {
    let page: AuditPage = served.get(&format!("/v1/audit?{query}")).await;
    page.changes.iter().map(|change| format!("{}: {}", change.name, change.what())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_console_may_name_a_person_and_a_person_cannot_claim_another_name() {
    let (served, device) = with_device().await;
    let (path, order) = (
        format!("/v1/devices/{device}/operations"),
        json!({ "kind": "restrict", "by": "lee", "reason": "stolen" }),
    );
    let as_person =
        |token: &str, person: &str| post(&served, token, &path, &order).header(PERSON_HEADER, person);
    for token in [TOKEN.to_owned(), token_of(AccessRole::Operator), token_of_job(Job::Admin)] {
        assert_eq!(status(as_person(&token, "kim operator")).await, StatusCode::FORBIDDEN);
    }
    let console = token_of(AccessRole::Console);
    assert_eq!(
        status(post(&served, &console, &path, &order)).await,
        StatusCode::FORBIDDEN,
        "it has no right of its own"
    );
    for malformed in ["kim", "kim ", " admin", "kim boss", "kim (admin) admin"] {
        assert_eq!(
            status(as_person(&console, malformed)).await,
            StatusCode::UNPROCESSABLE_ENTITY,
            "{malformed}"
        );
    }
    assert_eq!(status(as_person(&console, "kim support,billing")).await, StatusCode::FORBIDDEN);
    assert_eq!(status(as_person(&console, "Kim support,operator")).await, StatusCode::OK);
    let orders: Value = served.get("/v1/operations").await;
    assert!(orders.to_string().contains("\"kim (support, operator)\""), "{orders}");
    assert_eq!(authors(&served, "").await, ["kim: command ordered"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn support_changes_a_few_devices_but_cannot_revoke_or_process_a_long_list() {
    let (served, device) = with_device().await;
    let (support, path) = (token_of_job(Job::Support), format!("/v1/devices/{device}/operations"));
    for kind in ["revoke", "restrict", "throttle", "suspend-license", "ban-source"] {
        let order = json!({ "kind": kind, "by": "kim", "reason": "a call" });
        assert_eq!(status(post(&served, &support, &path, &order)).await, StatusCode::FORBIDDEN, "{kind}");
    }
    let label = |text: String| {
        post(&served, &support, "/v1/labels", &json!({ "labels": [{ "device": device, "label": text }] }))
    };
    for round in 0..FEW_DEVICES_AN_HOUR {
        assert_eq!(status(label(format!("box {round}"))).await, StatusCode::OK);
    }
    assert_eq!(status(label("one more".to_owned())).await, StatusCode::FORBIDDEN);

    let (devices, events) = burned(FEW_DEVICES_AT_ONCE as u32 + 1);
    served.members.core(1).proposer().propose_events(&events).await.unwrap();
    let labels: Vec<_> = devices
        .iter()
        .enumerate()
        .map(|(at, unit)| json!({ "device": unit, "label": format!("unit {at}") }))
        .collect();
    let as_lee = |labels: &[Value]| {
        post(&served, &token_of(AccessRole::Console), "/v1/labels", &json!({ "labels": labels }))
            .header(PERSON_HEADER, "lee support")
    };
    assert_eq!(status(as_lee(&labels)).await, StatusCode::FORBIDDEN);
    assert_eq!(status(as_lee(&labels[1..])).await, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_has_each_change_once_and_filters_by_name_time_and_device() {
    let (served, device) = with_device().await;
    let license = served.get::<LicensePage>("/v1/licenses").await.licenses[0].license;
    let (billing, signed) = (token_of_job(Job::Billing), json!({ "by": "kim", "reason": "unpaid" }));
    let cancel = || post(&served, &billing, &format!("/v2/licenses/{license}/cancellation"), &signed);
    for request in
        [cancel().header("idempotency-key", "1"), cancel().header("idempotency-key", "1"), cancel()]
    {
        assert_eq!(status(request).await, StatusCode::OK);
    }
    let _: Done = served.done("/v1/breaker/trip", &signed).await;
    let declined = json!({ "change": 1, "reason": "no such change" });
    assert!(served.post(&format!("/v2/licenses/{license}/undo"), &declined).await.0.is_client_error());

    let first: AuditPage = served.get("/v1/audit?limit=1").await;
    let (tripped, canceled) =
        (format!("{}: breaker tripped", first.changes[0].name), "billing@example.com: ledger changed");
    assert_eq!(authors(&served, "").await, [&tripped, canceled]);
    assert_eq!(authors(&served, &format!("limit=1&after={}", first.next.unwrap().0)).await, [canceled]);
    assert_eq!(authors(&served, "name=Billing@example.com").await, [canceled]);
    assert_eq!(authors(&served, &format!("device={device}")).await, [canceled]);
    let last = first.changes[0].stamp;
    assert_eq!(authors(&served, &format!("since={last}&limit=1")).await, [tripped.as_str()]);
    assert!(!authors(&served, &format!("before={last}")).await.contains(&tripped));
    assert!(authors(&served, &format!("since={}", last.plus_millis(1))).await.is_empty());
    let misspelled: AuditPage = served.get("/v1/audit?name=biling@example.com").await;
    assert!(misspelled.warning.unwrap().contains("billing@example.com"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_name_is_refused_as_token_certificate_and_person_and_its_stream_ends() {
    let (served, _) = with_device().await;
    let get = |token: &str, path: &str| served.http.get(format!("{}{path}", served.url)).bearer_auth(token);
    let with_certificate = client(&served.authority, Some("backoffice"));
    let of_console = || get(&token_of(AccessRole::Console), "/v1/events").header(PERSON_HEADER, "kim reader");
    let callers: [(&str, &dyn Fn() -> RequestBuilder); 4] = [
        ("a viewer", &|| get(&token_of(AccessRole::Viewer), "/v1/events")),
        ("backoffice", &|| with_certificate.get(format!("{}/v1/events", served.url))),
        ("KIM", &of_console),
        ("a console", &of_console),
    ];
    for (name, watch) in callers {
        let (stream, login) = (watch().send().await.unwrap(), json!({ "name": name, "reason": "lost" }));
        assert_eq!(stream.status(), StatusCode::OK, "{name}");
        let _: Done = served.done("/v1/logins/revoke", &login).await;
        assert_eq!(status(watch()).await, StatusCode::UNAUTHORIZED, "{name}");
        stream.text().await.unwrap();
        let _: Done = served.done("/v1/logins/restore", &login).await;
        assert_eq!(status(watch()).await, StatusCode::OK, "{name}");
    }
    let own: Identity = served.get("/v1/me").await;
    let (_, refusal) =
        served.refused("/v1/logins/revoke", &json!({ "name": own.name, "reason": "a slip" })).await;
    assert_eq!(refusal.code, RefusalCode::Declined);
}

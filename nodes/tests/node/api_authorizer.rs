//! Usage reports over the API, and the service rules as released command lines see them.

use crate::api_large_changes::fleet;
use crate::support::device::{Device, activations};
use crate::support::served::{Served, served, token_of};
use events::ids::DeviceId;
use events::vocabulary::{ConnectionSeen, Event, LevelRaised};
use nodes_api::roles::AccessRole;
use nodes_api::{Done, Policies, RulesInForce};
use projector::rule::shipped;
use projector::{Projector, policy};
use reqwest::StatusCode;
use serde_json::{Value, json};

async fn at_level_12() -> Served {
    let served = served().await;
    served.members.core(1).proposer().propose_events(&[LevelRaised { level: 12 }.into()]).await.unwrap();
    served
}

async fn report(served: &Served, body: &Value) -> (StatusCode, Value) {
    let request = served.http.post(format!("{}/v1/authorizer/usage", served.url)).json(body);
    let response = request.bearer_auth(token_of(AccessRole::Authorizer)).send().await.unwrap();
    (response.status(), response.json().await.unwrap())
}

fn flood(device: DeviceId, violations: usize) -> Value {
    let violation = json!({ "device": device, "limit": "requests", "amount": 5_000, "lease": 1 });
    json!({ "instance": "edge", "window_seconds": 30, "violations": vec![violation; violations] })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_beyond_the_limits_is_refused_with_the_field() {
    let (served, device) = (at_level_12().await, Device::new().id());
    let changed = |field: &str, value: Value| {
        let mut body = flood(device, 1);
        body[field] = value;
        body
    };
    for (body, named) in [
        (flood(device, 3_001), "violations"),
        (changed("window_seconds", json!(0)), "window_seconds"),
        (changed("window_seconds", json!(301)), "window_seconds"),
        (changed("instance", json!("a".repeat(65))), "instance"),
        (changed("url", json!("/films/1")), "url"),
    ] {
        let (status, refusal) = report(&served, &body).await;
        assert!(status.is_client_error() && refusal.to_string().contains(named), "{status} {refusal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_devices_are_not_logged_and_repeated_reports_use_up_the_budget() {
    let (served, device) = (at_level_12().await, Device::for_a_year());
    assert_eq!(report(&served, &flood(device.id(), 10)).await.1["logged"], 0);

    served.members.core(1).proposer().propose_events(&device.life()).await.unwrap();
    let mut logged = Vec::new();
    for _ in 0..10 {
        let (status, receipt) = report(&served, &flood(device.id(), 1_000)).await;
        assert_eq!(status, StatusCode::OK, "{receipt}");
        let count = |field: &str| receipt[field].as_u64().unwrap();
        assert_eq!(count("logged") + count("dropped"), 1_000);
        logged.push(count("logged"));
    }
    // The burst holds about 1,600 entries, and the budget grows by 7 a second.
    assert!(logged[0] > 0 && logged.iter().sum::<u64>() < 3_000, "{logged:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_service_address_is_logged_without_counting_as_an_anomaly() {
    let (served, device) = (served().await, Device::for_a_year());
    let core = served.members.core(1);
    let events = [vec![LevelRaised { level: 13 }.into()], device.life(), device.resume().to_vec()].concat();
    core.proposer().propose_events(&events).await.unwrap();
    let lease = core.projector().read(|fold| fold.license_numbered(0).unwrap().leases);
    let session = json!({ "device": device.id(), "address": "2001:db8::1", "lease": lease,
        "age_seconds": 5, "renewed_seconds_ago": 5 });
    let body = json!({ "instance": "edge", "window_seconds": 30, "sessions": [session] });
    let parsed = serde_json::from_value(body.clone()).unwrap();
    let unknown = || nodes::api::usage_entries(core.projector(), served.members.keyring(), &parsed).1.len();
    assert_eq!(unknown(), 1);
    assert_eq!(report(&served, &body).await.1["logged"], 0);
    assert_eq!(unknown(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_flooding_terminal_is_flagged_even_beyond_the_log_budget() {
    let rules = shipped().without(&["service-flood-continues".to_owned()]);
    for size in [30, 1_200] {
        let served = served().await;
        let devices = fleet(&served, size).await;
        served.members.core(1).proposer().propose_events(&activations(&devices)).await.unwrap();
        let _: Done = served
            .done("/v1/scenarios", &json!({ "text": rules.text(), "by": "kim", "reason": "a test" }))
            .await;
        let violations =
            Vec::from_iter(devices.iter().map(|device| flood(*device, 1)["violations"][0].clone()));
        let body = json!({ "instance": "edge", "window_seconds": 1, "violations": violations });
        for _ in 0..3 {
            let (status, receipt) = report(&served, &body).await;
            assert_eq!(status, StatusCode::OK, "{receipt}");
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        assert_eq!(served.members.core(1).projector().read(Projector::flag_count), size);
        assert!(
            report(&served, &body).await.1["logged"].as_u64().unwrap() <= 512,
            "flagged devices use no reserve"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_report_is_a_health_issue_only_if_an_authorizer_sent_it() {
    let (served, body) = (at_level_12().await, json!({ "instance": "edge", "window_seconds": "30" }));
    let has_issue = async || {
        served.get::<Value>("/v1/status").await["troubles"].to_string().contains("USAGE_REPORTS_REFUSED")
    };
    served.refused("/v1/authorizer/usage", &body).await;
    assert_eq!(report(&served, &flood(Device::new().id(), 1)).await.0, StatusCode::OK);
    assert!(!has_issue().await);
    assert!(report(&served, &body).await.0.is_client_error());
    assert!(has_issue().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn viewers_behind_an_untrusted_cdn_are_a_health_issue_and_sharing_viewers_are_not() {
    let served = served().await;
    let devices = fleet(&served, 400).await;
    let home = |viewer: usize| format!("198.18.{viewer}.7");
    let cdn = |viewer: usize| format!("198.19.{}.1", viewer % 40 * 6);
    let scattered = |viewer: usize| format!("2001:{viewer:x}::1");
    let mut logins = Vec::<Event>::new();
    for (viewer, device) in devices.iter().take(8).enumerate() {
        let found: Value = served.get(&format!("/v1/search?words={}", home(viewer))).await;
        let address: events::ids::AddressDigest =
            found["network"]["address"].as_str().unwrap().parse().unwrap();
        let (source, network) = ("eu.gate".parse().unwrap(), *address.as_bytes());
        logins.push(ConnectionSeen { device: *device, source, network }.into());
    }
    served.members.core(1).proposer().propose_events(&logins).await.unwrap();
    let issue = async |viewers: usize, violating: usize, address: &dyn Fn(usize) -> String| {
        let sessions = Vec::from_iter((0..viewers).map(|viewer| {
            json!({ "device": devices[viewer], "address": address(viewer), "lease": 1, "age_seconds": 5,
                "renewed_seconds_ago": 5 })
        }));
        let violations = Vec::from_iter((0..violating).map(|viewer| {
            json!({ "device": devices[viewer], "address": address(viewer), "lease": 1, "limit": "networks",
                "amount": 6 })
        }));
        let body = json!({ "instance": "edge", "window_seconds": 30, "sessions": sessions, "violations": violations });
        assert_eq!(report(&served, &body).await.0, StatusCode::OK);
        let issues = served.get::<nodes_api::Status>("/v1/status").await.health_issues;
        issues.into_iter().find(|issue| issue.code == "CLIENT_ADDRESSES_HIDDEN")
    };
    assert!(issue(8, 8, &home).await.is_none(), "they play at home");
    assert!(issue(8, 8, &scattered).await.is_none(), "they share no range");
    assert!(issue(8, 2, &cdn).await.is_none(), "too few exceed the limit");
    assert!(issue(400, 3, &cdn).await.is_none(), "too small a share exceeds the limit");
    assert!(issue(8, 3, &cdn).await.unwrap().what.contains("198.19.0.0/16"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_a_user_agent_gets_the_policies_and_rules_as_adopted() {
    let mut served = served().await;
    fleet(&served, 1).await;
    let signed = |text: &str| json!({ "text": text, "by": "kim", "reason": "a test" });
    let _: Done = served.done("/v1/policies", &signed(policy::SHIPPED)).await;
    let root = reqwest::Certificate::from_pem(served.authority.certificate().as_bytes()).unwrap();
    let client = reqwest::Client::builder().tls_backend_rustls().tls_certs_only([root]).no_proxy();
    served.http = client.build().unwrap();
    let _: Done = served.done("/v1/scenarios", &signed(&shipped().text())).await;
    assert_eq!(served.get::<Policies>("/v1/policies").await.adopted.unwrap().text, policy::SHIPPED);
    assert_eq!(served.get::<RulesInForce>("/v1/scenarios").await.adopted.unwrap().text, shipped().text());
    let report: Value = served.done("/v1/scenarios/back-test", &json!({ "policies": policy::SHIPPED })).await;
    assert!(report["scenarios"].as_array().unwrap().iter().any(|rule| rule["group_by"] == "customer"));
}

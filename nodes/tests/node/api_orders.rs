//! Tests sending one command to many devices over the API.

use crate::support::device::burned;
use crate::support::members::lot_created;
use crate::support::served::{TOKEN, served};
use events::ids::DeviceId;
use events::vocabulary::shared::Legitimacy;
use nodes::api::enforcement::commands::DEVICES_MAX;
use nodes_api::{DeviceDetail, OrderedDevice, OrderedMany, RefusalCode};
use reqwest::StatusCode;
use serde_json::{Value, json};

fn restrict(devices: &[DeviceId]) -> Value {
    json!({ "devices": devices, "order": { "kind": "restrict", "by": "kim", "reason": "a stolen truck" } })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_command_reports_a_result_per_device_and_is_issued_once() {
    let served = served().await;
    let (devices, events) = burned(3);
    let proposer = served.members.core(1).proposer();
    proposer.propose_events(&[vec![lot_created(1)], events].concat()).await.unwrap();
    let stranger = DeviceId::from_bytes([9; 16]);
    let order = restrict(&[devices[0], stranger, devices[0], devices[1]]);

    let answers = async || -> Vec<OrderedDevice> {
        let request = served.http.post(format!("{}/v1/operations", served.url)).bearer_auth(TOKEN);
        let answer = request.header("Idempotency-Key", "truck 7").json(&order).send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::OK);
        answer.json::<OrderedMany>().await.unwrap().devices
    };
    for comes_again in [false, true] {
        let answers = answers().await;
        let named: Vec<_> = answers.iter().map(|answer| answer.device).collect();
        assert_eq!(named, [devices[0], stranger, devices[1]], "each once, in the order of the request");
        for known in [&answers[0], &answers[2]] {
            let done = known.done.expect("an order in force");
            assert_eq!((done.duplicate, done.directive.is_some()), (comes_again, !comes_again));
        }
        assert!(answers[1].done.is_none() && answers[1].refused.is_some(), "{:?}", answers[1]);
    }
    let ask = |order: Value| {
        let request = served.http.post(format!("{}/v1/operations", served.url)).bearer_auth(TOKEN);
        request.header("Idempotency-Key", "truck 8").json(&order).send()
    };
    let statuses = [ask(restrict(&devices[..1])).await, ask(restrict(&devices[1..2])).await];
    assert_eq!(statuses.map(|answer| answer.unwrap().status()), [StatusCode::OK, StatusCode::CONFLICT]);
    let mut reinstate = restrict(&devices[2..]);
    reinstate["order"]["kind"] = "reinstate".into();
    let nothing_to_do: OrderedMany = served.done("/v1/operations", &reinstate).await;
    assert!(nothing_to_do.devices[0].done.is_some_and(|done| done.duplicate), "{nothing_to_do:?}");
    let mut for_an_hour = restrict(&devices[..1]);
    for_an_hour["order"]["for_seconds"] = 3600.into();
    for_an_hour["order"]["reason"] = "for an hour".into();
    let refused: OrderedMany = served.done("/v1/operations", &for_an_hour).await;
    let why = refused.devices[0].refused.as_deref().expect("it stays restricted without end");
    assert!(why.ends_with("; it is restricted"), "{why}");
    let legitimacy = async |device: DeviceId| {
        served.get::<DeviceDetail>(&format!("/v1/devices/{device}")).await.summary.legitimacy
    };
    assert_eq!(legitimacy(devices[1]).await, Legitimacy::Restricted);
    assert_eq!(legitimacy(devices[2]).await, Legitimacy::Provisioned, "nobody named it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_needs_at_least_one_device_and_no_more_than_fit_in_one_request() {
    let served = served().await;
    let many: Vec<_> = (0..=DEVICES_MAX).map(|n| DeviceId::from_bytes((n as u128).to_le_bytes())).collect();
    for devices in [&[][..], &many] {
        let (status, refusal) = served.refused("/v1/operations", &restrict(devices)).await;
        assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
        assert!(refusal.message.contains("expected 1 to 1000"), "{}", refusal.message);
    }
    let (status, _) = served.post("/v1/operations", &restrict(&many[1..])).await;
    assert_eq!(status, StatusCode::OK, "the largest request fits");
}

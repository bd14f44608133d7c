//! What people do to licenses, over the API.

use crate::support::device::Device;
use crate::support::factory::Factory;
use crate::support::served::{Served, TOKEN, served};
use events::ids::{CodeBatchId, DeviceId, LicenseId};
use events::license::code::ActivationCode;
use nodes_api::billing::LicenseChanged;
use nodes_api::{
    CodeFate, CodeFound, DeviceDetail, DeviceHistory, DevicePage, Done, ImportReport, LicenseDone,
    LicensePage, Refusal, RefusalCode,
};
use platform::entropy::{EntropyRng, OsEntropy};
use projector::view::{LicenseMove, LicenseView};
use reqwest::StatusCode;
use serde_json::{Value, json};

struct Sold {
    served: Served,
    license: LicenseId,
    owner: DeviceId,
    spare: DeviceId,
}

/// A device with a license, and one without.
async fn sold() -> Sold {
    let served = served().await;
    let device = Device::for_a_year();
    let proposer = served.members.core(1).proposer();
    // Up to its first heartbeat: nobody cloned it.
    proposer.propose_events(&device.life_of_a_clone()[..6]).await.unwrap();
    let manifest = Factory::new().manifest(&served.members.keyring().public(), 1..=1);
    let _: ImportReport = served.done("/v1/manifests", &manifest).await;
    let page: LicensePage = served.get("/v1/licenses").await;
    let devices: DevicePage = served.get("/v1/devices").await;
    let spare = devices.devices.iter().find(|found| found.device != device.id()).unwrap().device;
    Sold { license: page.licenses[0].license, owner: device.id(), spare, served }
}

impl Sold {
    async fn keyed(&self, verb: &str, key: &str, body: &Value) -> (StatusCode, Value) {
        let url = format!("{}{}", self.served.url, self.path(verb));
        let request = self.served.http.post(url).bearer_auth(TOKEN).header("Idempotency-Key", key).json(body);
        let response = request.send().await.unwrap();
        (response.status(), response.json().await.unwrap())
    }

    fn path(&self, verb: &str) -> String {
        format!("/v{}/licenses/{}/{verb}", if verb == "reissue" { 1 } else { 2 }, self.license)
    }

    async fn done(&self, verb: &str, body: &Value) -> LicenseChanged {
        self.served.done(&self.path(verb), body).await
    }

    async fn reissue(&self, body: &Value) -> LicenseDone {
        self.served.done(&self.path("reissue"), body).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_of_a_license_works_and_the_history_has_its_author_and_reason() {
    let sold = sold().await;
    let hold = json!({ "name": "unpaid", "reason": "chargeback", "by": "kim" });
    let held = sold.done("holds", &hold).await;
    assert_eq!((held.duplicate, &*held.license.term.status), (false, "on_hold"));
    let by = &held.license.changes[0].by;
    assert_eq!(by, "admin admin, for kim", "whatever it says, the caller's own name stands first");
    assert!(sold.done("holds", &hold).await.duplicate);
    let lifted = sold.done("holds/lift", &json!({ "name": "unpaid", "reason": "settled" })).await;
    assert_eq!(lifted.license.term.status, "active");
    assert_eq!(lifted.license.changes[1].by, "admin admin", "who asks is who did it, if nobody is named");
    let moved = sold.done("device", &json!({ "device": sold.spare, "reason": "broken board" })).await;
    assert_eq!(moved.license.device, Some(sold.spare));
    let story: DeviceHistory = sold.served.get(&format!("/v1/devices/{}/story", sold.spare)).await;
    assert!(
        story.lines.iter().any(|line| line.what.ends_with("admin admin: broken board")),
        "{:?}",
        story.lines
    );
    let detail: DeviceDetail = sold.served.get(&format!("/v1/devices/{}", sold.owner)).await;
    assert_eq!(detail.license, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_submitted_name_cannot_displace_the_callers_name_or_span_several_lines() {
    let sold = sold().await;
    let forged = format!("{:<200}", "admin root");
    let canceled = sold.done("cancellation", &json!({ "reason": "chargeback", "by": forged })).await;
    assert!(canceled.license.changes[0].by.starts_with("admin admin, for admin root"), "{canceled:?}");
    for (field, text) in [("by", "kim\nadmin root"), ("reason", "settled\u{1b}[2J")] {
        let mut body = json!({ "reason": "settled", "by": "kim" });
        body[field] = text.into();
        let (status, refused) = sold.keyed("cancellation/withdraw", field, &body).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{refused}");
        assert!(refused.to_string().contains("one line of text"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_an_idempotency_key_is_applied_once_even_if_the_state_changed() {
    let sold = sold().await;
    let there = json!({ "device": sold.spare, "reason": "broken board" });
    let back = json!({ "device": sold.owner, "reason": "wrong box" });
    let (status, first) = sold.keyed("device", "one", &there).await;
    assert_eq!(status, StatusCode::OK, "{first}");
    sold.done("device", &back).await;
    let (status, again) = sold.keyed("device", "one", &there).await;
    assert_eq!(status, StatusCode::OK, "{again}");
    assert_eq!((&again["duplicate"], &again["index"]), (&json!(true), &first["index"]));
    assert_eq!(again["license"]["device"], json!(sold.owner), "the way back stands");
    let (status, refused) = sold.keyed("cancellation", "one", &json!({ "reason": "chargeback" })).await;
    let refusal: Refusal = serde_json::from_value(refused).unwrap();
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::KeyReused));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_payment_is_declined_after_another_callers_payment() {
    let sold = sold().await;
    let served = &sold.served;
    let projector = served.members.core(1).projector();
    let mut applied = projector.applied();
    let raised = applied.wait_for(|_| projector.read(|fold| fold.has_level(11)));
    crate::support::in_time("the level", raised).await.map(drop).unwrap();
    let read: LicenseView = served.get(&format!("/v1/licenses/{}", sold.license)).await;
    let pay = async |key: &str, since: &str| {
        let body = json!({ "reference": key, "credit_seconds": 86_400, "reason": "paid" });
        let request = served.http.post(format!("{}{}", served.url, sold.path("payments")));
        let request = request.header("Idempotency-Key", key).header("Muster-Unchanged-Since", since);
        request.bearer_auth(TOKEN).json(&body).send().await.unwrap().status().as_u16()
    };
    let since = read.created.to_string();
    assert_eq!(pay("hers", "yesterday").await, 422);
    assert_eq!([pay("hers", &since).await, pay("his", &since).await], [200, 409]);
    assert_eq!(pay("hers", &since).await, 200, "her own change does not count against her");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_change_or_one_of_an_unknown_license_is_refused() {
    let sold = sold().await;
    for body in [json!({}), json!({ "reason": "" }), json!({ "reason": "x", "colour": 1 })] {
        let (status, refusal) = sold.served.refused(&sold.path("cancellation"), &body).await;
        assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
    }
    let nobody = format!("/v2/licenses/{}/cancellation", LicenseId::from_bytes([9; 16]));
    let (_, refusal) = sold.served.refused(&nobody, &json!({ "reason": "x" })).await;
    assert_eq!(refusal.code, RefusalCode::Declined);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reissue_without_a_code_generates_one_and_returns_it_again_for_the_same_idempotency_key() {
    let sold = sold().await;
    let reissue = async || {
        let (status, answer) = sold.keyed("reissue", "call 12", &json!({ "reason": "lost its state" })).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        serde_json::from_value::<LicenseDone>(answer).unwrap()
    };
    let (first, again) = (reissue().await, reissue().await);
    assert_eq!((first.duplicate, again.duplicate, &again.code), (false, true, &first.code));
    let code = first.code.unwrap();
    let found: CodeFound = sold.served.done("/v1/codes/find", &json!({ "code": code })).await;
    assert_eq!((found.fate, found.license.unwrap().license), (CodeFate::Used, sold.license));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reissued_license_gets_a_new_code_and_used_or_mistyped_codes_are_refused() {
    let sold = sold().await;
    let fresh = || ActivationCode::generate(&mut EntropyRng(&OsEntropy)).to_string();
    let body = json!({ "code": fresh(), "reason": "lost its state" });
    let reissued = sold.reissue(&body).await;
    assert!(!reissued.duplicate);
    std::assert_matches!(reissued.license.moves[0].what, LicenseMove::Reissued { .. });
    assert!(sold.reissue(&body).await.duplicate);

    let issue = json!({
        "batch": CodeBatchId::from_bytes([9; 8]),
        "plan": { "name": "basic", "entitlements": [], "term_seconds": 0, "lease_seconds": 3600 },
        "reseller": "corner shop",
        "codes": [fresh()],
    });
    let _: Done = sold.served.done("/v1/codes", &issue).await;
    let path = format!("/v1/licenses/{}/reissue", sold.license);
    let taken = json!({ "code": issue["codes"][0], "reason": "lost its state" });
    let (status, refusal) = sold.served.refused(&path, &taken).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined), "it is sold already");
    let typo = json!({ "code": "MSTR-TYPO", "reason": "lost its state" });
    let (status, refusal) = sold.served.refused(&path, &typo).await;
    assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
    assert!(!refusal.message.contains("TYPO"), "{refusal:?}");
}

//! What people do to licenses, over the API.

use crate::support::device::Device;
use crate::support::factory::Factory;
use crate::support::served::{Served, TOKEN, served};
use events::ids::{CodeBatchId, DeviceId, LicenseId};
use events::license::code::ActivationCode;
use events::time::Timestamp;
use nodes_api::{
    CodeFate, CodeFound, DeviceDetail, DeviceHistory, DevicePage, Done, ImportReport, LicenseDone,
    LicensePage, Refusal, RefusalCode,
};
use platform::entropy::{EntropyRng, OsEntropy};
use projector::view::{LicenseMove, LicenseState, LicenseView};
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
        let url = format!("{}/v1/licenses/{}/{verb}", self.served.url, self.license);
        let request = self.served.http.post(url).bearer_auth(TOKEN).header("Idempotency-Key", key).json(body);
        let response = request.send().await.unwrap();
        (response.status(), response.json().await.unwrap())
    }

    async fn done(&self, verb: &str, body: &Value) -> LicenseDone {
        self.served.done(&format!("/v1/licenses/{}/{verb}", self.license), body).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_of_a_license_works_and_the_history_has_its_author_and_reason() {
    let sold = sold().await;
    let suspended = sold.done("suspend", &json!({ "reason": "chargeback", "by": "kim" })).await;
    assert_eq!((suspended.duplicate, suspended.license.state), (false, LicenseState::Suspended));
    let by = &suspended.license.moves[0].by;
    assert_eq!(by, "admin admin, for kim", "whatever it says, the caller's own name stands first");
    let again = sold.done("suspend", &json!({ "reason": "chargeback", "by": "kim" })).await;
    assert!(again.duplicate);
    let resumed = sold.done("resume", &json!({ "reason": "settled" })).await;
    assert_eq!(resumed.license.state, LicenseState::Active);
    assert_eq!(resumed.license.moves[1].by, "admin admin", "who asks is who did it, if nobody is named");
    let body = json!({ "from": sold.owner, "to": sold.spare, "reason": "broken board" });
    let transferred = sold.done("transfer", &body).await;
    assert_eq!(transferred.license.device, sold.spare);
    let detail: DeviceDetail = sold.served.get(&format!("/v1/devices/{}", sold.owner)).await;
    assert_eq!(detail.license, None);
    let story: DeviceHistory = sold.served.get(&format!("/v1/devices/{}/story", sold.owner)).await;
    let told = format!("license {} transferred to {} by admin admin: broken board", sold.license, sold.spare);
    assert!(story.lines.iter().any(|line| line.what == told), "{:?}", story.lines);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_submitted_name_cannot_displace_the_callers_name_or_span_several_lines() {
    let sold = sold().await;
    let forged = format!("{:<200}", "admin root");
    let suspended = sold.done("suspend", &json!({ "reason": "chargeback", "by": forged })).await;
    assert!(suspended.license.moves[0].by.starts_with("admin admin, for admin root"), "{suspended:?}");
    for (field, text) in [("by", "kim\nadmin root"), ("reason", "settled\u{1b}[2J")] {
        let mut body = json!({ "reason": "settled", "by": "kim" });
        body[field] = text.into();
        let (status, refused) = sold.keyed("resume", field, &body).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{refused}");
        assert!(refused.to_string().contains("one line of text"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_an_idempotency_key_is_applied_once_even_if_the_state_changed() {
    let sold = sold().await;
    let there = json!({ "from": sold.owner, "to": sold.spare, "reason": "broken board" });
    let back = json!({ "from": sold.spare, "to": sold.owner, "reason": "wrong box" });
    let (status, first) = sold.keyed("transfer", "one", &there).await;
    assert_eq!(status, StatusCode::OK, "{first}");
    sold.done("transfer", &back).await;
    let (status, again) = sold.keyed("transfer", "one", &there).await;
    assert_eq!(status, StatusCode::OK, "{again}");
    assert_eq!((&again["duplicate"], &again["index"]), (&json!(true), &first["index"]));
    assert_eq!(again["license"]["device"], json!(sold.owner), "the way back stands");
    let (status, refused) = sold.keyed("suspend", "one", &json!({ "reason": "chargeback" })).await;
    let refusal: Refusal = serde_json::from_value(refused).unwrap();
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::KeyReused));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_renewal_is_declined_after_another_callers_renewal() {
    let sold = sold().await;
    let served = &sold.served;
    let projector = served.members.core(1).projector();
    let mut applied = projector.applied();
    let raised = applied.wait_for(|_| projector.read(|fold| fold.has_level(11)));
    crate::support::in_time("the level", raised).await.map(drop).unwrap();
    let read: LicenseView = served.get(&format!("/v1/licenses/{}", sold.license)).await;
    let renew = async |key: &str, since: &str| {
        let body = json!({ "expires": read.expires.plus_millis(86_400_000), "reason": "paid" });
        let request = served.http.post(format!("{}/v1/licenses/{}/renew", served.url, sold.license));
        let request = request.header("Idempotency-Key", key).header("Muster-Unchanged-Since", since);
        request.bearer_auth(TOKEN).json(&body).send().await.unwrap().status().as_u16()
    };
    let since = read.created.to_string();
    assert_eq!(renew("hers", "yesterday").await, 422);
    assert_eq!([renew("hers", &since).await, renew("his", &since).await], [200, 409]);
    assert_eq!(renew("hers", &since).await, 200, "her own change does not count against her");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_state_transition_is_refused_with_advice() {
    let sold = sold().await;
    let path = |verb: &str| format!("/v1/licenses/{}/{verb}", sold.license);
    let present: LicenseView = sold.served.get(&format!("/v1/licenses/{}", sold.license)).await;
    let sooner = present.expires.as_millis() - 1;
    for (verb, body, why) in [
        ("transfer", json!({ "from": sold.spare, "to": sold.owner, "reason": "x" }), "another device"),
        ("renew", json!({ "expires": sooner, "reason": "x" }), "ends later"),
        ("renew", json!({ "expires": 5, "reason": "x" }), "malformed: `expires` is"),
    ] {
        let (status, refusal) = sold.served.refused(&path(verb), &body).await;
        assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined), "{verb}");
        assert!(refusal.message.contains(why) && !refusal.what_to_do.is_empty(), "{refusal:?}");
    }
    for body in [json!({}), json!({ "reason": "" }), json!({ "reason": "x", "colour": 1 })] {
        let (status, refusal) = sold.served.refused(&path("suspend"), &body).await;
        assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
    }
    let nobody = format!("/v1/licenses/{}/suspend", LicenseId::from_bytes([9; 16]));
    let (_, refusal) = sold.served.refused(&nobody, &json!({ "reason": "x" })).await;
    assert_eq!(refusal.code, RefusalCode::Declined);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_can_only_extend_a_license() {
    let sold = sold().await;
    let present: LicenseView = sold.served.get(&format!("/v1/licenses/{}", sold.license)).await;
    let later = present.expires.plus_millis(86_400_000);
    let body = json!({ "expires": later, "reason": "paid" });
    let renewed = sold.done("renew", &body).await;
    assert_eq!((renewed.duplicate, renewed.license.expires), (false, later));
    assert_eq!(renewed.license.moves[0].what, LicenseMove::Renewed { expires: later });
    assert!(sold.done("renew", &body).await.duplicate);
    let earlier = json!({ "expires": present.expires, "reason": "typo" });
    let path = format!("/v1/licenses/{}/renew", sold.license);
    let (status, refusal) = sold.served.refused(&path, &earlier).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    assert!(refusal.what_to_do.contains("not before the current one"), "{refusal:?}");
    let endless = sold.done("renew", &json!({ "expires": 0, "reason": "for ever" })).await;
    assert_eq!(endless.license.expires, Timestamp::ZERO);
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
    let reissued = sold.done("reissue", &body).await;
    assert!(!reissued.duplicate);
    std::assert_matches!(reissued.license.moves[0].what, LicenseMove::Reissued { .. });
    assert!(sold.done("reissue", &body).await.duplicate);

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

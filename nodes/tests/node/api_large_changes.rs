//! Tests bulk changes over the API: dry runs, the device count, second approvers, and programs that work unchanged.

use crate::support::device::burned;
use crate::support::in_time;
use crate::support::members::lot_created;
use crate::support::served::{Served, TOKEN, served, served_with, token_of, token_of_job};
use events::ids::DeviceId;
use events::vocabulary::shared::Legitimacy;
use futures::future::join_all;
use nodes_api::roles::{AccessRole, Job};
use serde_json::{Value, json};

const VOID_CODES: &str = "/v1/codes/void-many";
pub(crate) const ORDERS: &str = "/v1/operations";

pub(crate) async fn fleet(served: &Served, count: u32) -> Vec<DeviceId> {
    let ((devices, events), core) = (burned(count), served.members.core(1));
    core.proposer().propose_events(&[vec![lot_created(1)], events].concat()).await.unwrap();
    let mut applied = core.projector().applied();
    let is_ready =
        |_: &u64| core.projector().read(|fold| fold.has_level(12) && fold.counts().burned == count);
    in_time("the fleet", applied.wait_for(is_ready)).await.unwrap();
    devices
}

pub(crate) fn revoke(devices: &[DeviceId], reason: &str) -> Value {
    json!({ "devices": devices, "order": { "kind": "revoke", "by": "kim", "reason": reason } })
}

pub(crate) async fn post(
    served: &Served,
    token: &str,
    path: &str,
    confirmed: Option<u32>,
    body: &Value,
) -> (u16, Value) {
    let request = served.http.post(format!("{}{path}", served.url)).bearer_auth(token).json(body);
    let request =
        confirmed.into_iter().fold(request, |request, number| request.header("Muster-Confirmed", number));
    let answer = request.send().await.unwrap();
    (answer.status().as_u16(), answer.json().await.unwrap())
}

pub(crate) fn revoked(served: &Served, devices: &[DeviceId]) -> usize {
    served.members.core(1).projector().read(|fold| {
        let stands =
            devices.iter().map(|device| fold.device(fold.slot_of(device).unwrap()).unwrap().legitimacy());
        stands.filter(|stands| *stands == Legitimacy::Revoked).count()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_in_any_spelling_writes_nothing_and_a_program_needs_no_confirmation() {
    let served = served().await;
    let devices = fleet(&served, 300).await;
    let (order, mut in_body) = (revoke(&devices[..297], "stolen"), revoke(&devices[..297], "stolen"));
    in_body["dry_run"] = true.into();
    for (query, body) in
        [("?dry_run=true", &order), ("?dry-run", &order), ("?dryRun=1", &order), ("", &in_body)]
    {
        let (status, impact) = post(&served, TOKEN, &format!("{ORDERS}{query}"), None, body).await;
        assert_eq!(
            (status, &impact["says"]),
            (202, &json!("297 of 300 terminals lose their service now")),
            "{query}"
        );
    }
    let signed = json!({ "by": "kim", "reason": "a test" });
    assert_eq!(post(&served, TOKEN, "/v1/breaker/trip?dry_run=true", None, &signed).await.1["count"], 0);
    for (path, body) in
        [("/v1/operations?dry_run=perhaps", &order), ("/v1/snapshot?dry_run=true", &json!({}))]
    {
        assert_eq!(post(&served, TOKEN, path, None, body).await.0, 422, "{path}");
    }
    let (_, guarded) = post(&served, TOKEN, ORDERS, Some(200), &order).await;
    assert_eq!((&guarded["reason"], &guarded["impact"]["count"]), (&json!("needs_number"), &json!(297)));
    let is_tripped = served.members.core(1).projector().read(|fold| fold.breaker().tripped);
    assert_eq!((revoked(&served, &devices), is_tripped), (0, false));

    let (status, done) = post(&served, TOKEN, ORDERS, None, &order).await;
    assert_eq!(
        (status, done["devices"].as_array().unwrap().len(), revoked(&served, &devices)),
        (200, 297, 297)
    );
    let listed: Value = served.get("/v1/large-changes?current=true").await;
    let undo = format!("/v1/large-changes/{}/undo", listed["large_changes"][0]["id"]);
    assert_eq!(post(&served, &token_of(AccessRole::Viewer), &undo, None, &signed).await.0, 403);
    assert_eq!(post(&served, TOKEN, &format!("{undo}?dry_run=true"), None, &signed).await.0, 202);
    for is_duplicate in [false, true] {
        let (_, undone) = post(&served, TOKEN, &undo, None, &signed).await;
        assert_eq!(
            (&undone["duplicate"], &undone["warning"], revoked(&served, &devices)),
            (&json!(is_duplicate), &Value::Null, 0)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_cannot_exceed_the_bulk_limit_with_many_small_concurrent_requests() {
    let served = served().await;
    let (devices, person) = (fleet(&served, 60).await, token_of_job(Job::Operator));
    let parts: Vec<_> = devices.chunks(5).map(|part| revoke(part, "stolen")).collect();
    let answers = join_all(parts.iter().map(|part| post(&served, &person, ORDERS, None, part))).await;
    let held: Vec<_> =
        answers.iter().filter(|(_, answer)| answer["reason"] == "needs_second_person").collect();
    assert_eq!((held.len(), revoked(&served, &devices)), (2, 50), "{answers:?}");

    let confirm = format!("/v1/large-changes/{}/confirm", held[0].1["large_change"]["id"]);
    let (seen, second) = (json!({ "reason": "seen" }), token_of_job(Job::Admin));
    for (token, number, reason) in
        [(&person, 10, "same_person"), (&TOKEN.to_owned(), 10, "same_person"), (&second, 5, "needs_number")]
    {
        assert_eq!(post(&served, token, &confirm, Some(number), &seen).await.1["reason"], reason);
    }
    assert_eq!(post(&served, &second, &confirm, Some(10), &seen).await.1["large_change"]["standing"], "done");
    assert_eq!(revoked(&served, &devices), 60);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_setting_enabled_a_token_needs_a_second_approver() {
    let served = served_with(|api| api.limits.second_person_for_tokens = true).await;
    let devices = fleet(&served, 51).await;
    let (status, held) = post(&served, TOKEN, ORDERS, None, &revoke(&devices, "stolen")).await;
    assert_eq!((status, &held["code"], revoked(&served, &devices)), (409, &json!("DECLINED"), 0));
    let confirm = format!("/v1/large-changes/{}/confirm", held["large_change"]["id"]);
    let as_another = json!({ "by": "ali", "reason": "seen" });
    assert_eq!(post(&served, TOKEN, &confirm, Some(51), &as_another).await.1["reason"], "same_person");
    assert_eq!(post(&served, &token_of(AccessRole::Operator), &confirm, Some(51), &as_another).await.0, 200);
    assert_eq!(revoked(&served, &devices), 51);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_last_batch_is_undone_with_the_rest_even_without_a_list_id() {
    let served = served().await;
    let devices = fleet(&served, 253).await;
    for part in devices.chunks(250) {
        assert_eq!(post(&served, TOKEN, ORDERS, None, &revoke(part, "stolen")).await.0, 200);
    }
    let listed: Value = served.get("/v1/large-changes").await;
    let undo = format!("/v1/large-changes/{}/undo", listed["large_changes"][0]["id"]);
    assert_eq!(post(&served, TOKEN, &undo, None, &json!({ "reason": "wrong" })).await.0, 200);
    assert_eq!(revoked(&served, &devices), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seller_cannot_reject_a_change_and_support_is_offered_only_what_it_may_do() {
    let served = served_with(|api| api.limits.second_person_above = 5).await;
    let devices = fleet(&served, 30).await;
    let [operator, admin, support, billing] =
        [Job::Operator, Job::Admin, Job::Support, Job::Billing].map(token_of_job);
    let issue = json!({ "count": 6, "plan": { "name": "basic", "entitlements": [], "term_seconds": 0, "lease_seconds": 3600 }, "reseller": "direct" });
    let (_, issued) = post(&served, TOKEN, "/v1/codes", None, &issue).await;
    let codes = issued["codes"].as_array().unwrap_or_else(|| panic!("{issued}"));
    let rows: Vec<_> =
        codes.iter().map(|code| json!({ "code": code, "reason": "a secret reason" })).collect();
    let (_, held) = post(&served, &billing, VOID_CODES, Some(6), &json!({ "codes": rows })).await;
    let reject = format!("/v1/large-changes/{}/reject", held["large_change"]["id"]);
    let (status, refused) =
        post(&served, &token_of(AccessRole::Seller), &reject, None, &json!({ "reason": "no" })).await;
    assert!(status == 403 && !refused.to_string().contains("secret"), "{held} {refused}");

    assert_eq!(post(&served, TOKEN, ORDERS, None, &revoke(&devices, "stolen")).await.0, 200);
    let reinstate =
        json!({ "devices": devices, "order": { "kind": "reinstate", "by": "kim", "reason": "found" } });
    let (_, held) = post(&served, &operator, ORDERS, Some(30), &reinstate).await;
    let path = format!("/v1/large-changes/{}", held["large_change"]["id"]);
    for (token, actions) in
        [(&support, json!([])), (&operator, json!(["reject"])), (&admin, json!(["confirm", "reject"]))]
    {
        let shown: Value = serde_json::from_str(&served.asked(token, &path).await.1).unwrap();
        assert_eq!(shown["actions"], actions, "{shown}");
    }
    let (reject, reason) = (format!("{path}/reject"), json!({ "reason": "no" }));
    assert_eq!(post(&served, &support, &reject, None, &reason).await.0, 403);
    assert_eq!(post(&served, &operator, &reject, None, &reason).await.0, 200);
}

//! Tests managed API tokens: their life cycle, and that they give their creator no further power.

use crate::api_large_changes::{ORDERS, fleet, post, revoke, revoked};
use crate::support::in_time;
use crate::support::members::{Members, steady_timers};
use crate::support::served::{Served, TOKEN, served, served_among, served_by, token_of_job};
use events::vocabulary::ApiTokenRevoked;
use nodes::config::TokenDigest;
use nodes::raft::leadership::Leadership;
use nodes_api::roles::Job;
use nodes_api::{AuditPage, BanPage, Done, TokenList};
use platform::clock::{Clock, SystemClock};
use serde_json::{Value, json};

pub(crate) fn secret(name: &str) -> String {
    format!("muster_{name:0>32}")
}

/// `fields` override those of a token that lasts an hour.
pub(crate) async fn create(served: &Served, creator: &str, name: &str, fields: Value) -> (u16, Value) {
    let (sha256, expires) =
        (TokenDigest::of(&secret(name)).to_string(), SystemClock::new().now().plus_millis(3_600_000));
    let mut body = json!({ "name": name, "sha256": sha256, "expires": expires, "reason": "a test" });
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    post(served, creator, "/v1/tokens", None, &body).await
}

async fn status(served: &Served, name: &str, path: &str) -> u16 {
    served.asked(&secret(name), path).await.0.as_u16()
}

async fn stream(served: &Served, name: &str) -> reqwest::Response {
    served
        .http
        .get(format!("{}/v1/events", served.url))
        .bearer_auth(secret(name))
        .send()
        .await
        .unwrap()
        .error_for_status()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn expiry_and_revocation_end_a_token_and_its_streams_and_only_expiry_can_be_undone() {
    let served = served().await;
    fleet(&served, 1).await;
    let viewer = || json!({ "role": "viewer" });
    let (_, token) = create(&served, TOKEN, "siem", viewer()).await;
    assert_eq!(
        [status(&served, "siem", "/v1/devices").await, status(&served, "siem", "/v1/keys").await],
        [200, 403]
    );

    let open = stream(&served, "siem").await;
    let soon = SystemClock::new().now().plus_millis(3_000);
    assert_eq!(
        create(&served, TOKEN, "siem", json!({ "role": "viewer", "expires": soon })).await.1["id"],
        token["id"]
    );
    in_time("the end of the stream", open.text()).await.unwrap();
    assert!(SystemClock::new().now() >= soon);
    assert_eq!(status(&served, "siem", "/v1/me").await, 401);
    assert_eq!(create(&served, TOKEN, "siem", viewer()).await.1["status"], "active");

    let open = stream(&served, "siem").await;
    let _: Done = served
        .done(&format!("/v1/tokens/{}/revoke", token["id"].as_str().unwrap()), &json!({ "reason": "leaked" }))
        .await;
    in_time("the end of the stream", open.text()).await.unwrap();
    assert_eq!(
        create(&served, TOKEN, "siem", viewer()).await.1["reason"],
        "token_revoked",
        "a replayed creation"
    );
    assert_eq!(status(&served, "siem", "/v1/me").await, 401);

    let audit: AuditPage = served.get("/v1/audit").await;
    let events = Vec::from_iter(audit.changes.iter().map(|change| change.event.as_str()));
    assert_eq!(events, ["ApiTokenRevoked", "ApiTokenCreated", "ApiTokenCreated", "ApiTokenCreated"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_counts_as_its_creator_for_limits_and_approvals() {
    let served = served().await;
    let (devices, admin) = (fleet(&served, 60).await, token_of_job(Job::Admin));
    for (creator, name, role) in [
        (&*admin, "script", json!({ "role": "operator" })),
        (&admin, "deputy", json!({ "jobs": ["admin"] })),
        (&secret("deputy"), "grandchild", json!({ "jobs": ["operator"] })),
        (TOKEN, "invented", json!({ "jobs": ["operator"] })),
        (&admin, "shop", json!({ "role": "shop" })),
    ] {
        assert_eq!(create(&served, creator, name, role).await.0, 200, "{name}");
    }
    assert_eq!(post(&served, &admin, ORDERS, Some(30), &revoke(&devices[..30], "one")).await.0, 200);
    let (_, held) = post(&served, &secret("script"), ORDERS, None, &revoke(&devices[30..], "two")).await;
    assert_eq!(held["reason"], "needs_second_person");

    let (confirm, seen) =
        (format!("/v1/large-changes/{}/confirm", held["large_change"]["id"]), json!({ "reason": "seen" }));
    for approver in ["script", "deputy", "grandchild", "invented"].map(secret).iter().chain([&admin]) {
        assert_eq!(
            post(&served, approver, &confirm, Some(30), &seen).await.1["reason"],
            "same_person",
            "{approver}"
        );
    }
    assert_eq!(revoked(&served, &devices), 30);
    assert_eq!(post(&served, &token_of_job(Job::Operator), &confirm, Some(30), &seen).await.0, 200);
    assert_eq!(revoked(&served, &devices), 60);

    let TokenList { tokens } = served.get("/v1/tokens").await;
    assert_eq!(
        [&tokens[1].name, &tokens[1].issued_by, &tokens[1].creator],
        ["grandchild", "deputy", "admin@example.com"]
    );
    let done: Done =
        served.done("/v1/logins/revoke", &json!({ "name": "admin@example.com", "reason": "left" })).await;
    assert!(done.warning.is_some());
    assert_eq!(
        [status(&served, "deputy", "/v1/me").await, status(&served, "shop", "/v1/me").await],
        [401, 200]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_token_gets_the_console_role_another_users_name_or_a_higher_role() {
    let served = served().await;
    fleet(&served, 1).await;
    create(&served, TOKEN, "deputy", json!({ "role": "admin" })).await;
    create(&served, TOKEN, "siem", json!({ "role": "viewer" })).await;
    for (creator, name, fields, expected) in [
        (TOKEN, "a", json!({ "role": "console" }), 422),
        (TOKEN, "a", json!({}), 422),
        (TOKEN, "a", json!({ "role": "viewer", "jobs": ["admin"] }), 422),
        (TOKEN, "a", json!({ "role": "viewer", "expires": 1 }), 422),
        (TOKEN, "a", json!({ "role": "viewer", "sha256": TokenDigest::of(TOKEN).to_string() }), 409),
        (TOKEN, "Billing@example.com", json!({ "jobs": ["billing"] }), 409),
        (TOKEN, "siem", json!({ "role": "admin" }), 409),
        (&secret("deputy"), "deputy", json!({ "role": "admin" }), 403),
        (&secret("deputy"), "a", json!({ "jobs": ["reader", "admin"] }), 403),
    ] {
        assert_eq!(create(&served, creator, name, fields.clone()).await.0, expected, "{name} {fields}");
    }
    let TokenList { tokens } = served.get("/v1/tokens").await;
    assert_eq!(Vec::from_iter(tokens.iter().map(|token| token.role.as_str())), ["admin", "viewer"]);
    for public in [TokenDigest::of(&secret("deputy")).to_string(), tokens[0].id.clone()] {
        assert_eq!(served.asked(&public, "/v1/me").await.0, 401);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_node_sends_a_token_that_it_does_not_know_to_another_node() {
    let served = served_among(3, |_| {}).await;
    fleet(&served, 1).await;
    assert_eq!(create(&served, TOKEN, "known", json!({ "role": "viewer" })).await.0, 200);
    served.members.board.cut_off(1);
    in_time("a 503", async { while status(&served, "newer", "/v1/me").await != 503 {} }).await;
    assert_eq!(status(&served, "known", "/v1/me").await, 200);
    assert_eq!(served.asked("not a managed token", "/v1/me").await.0, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_token_has_the_limit_of_the_user_whose_token_issued_it() {
    let served = served().await;
    let devices = fleet(&served, 60).await;
    let retirement = json!({ "devices": devices, "reason": "scrapped" });
    for (admin, role, status) in
        [("kim", json!({ "jobs": ["admin"] }), 409), ("deploy", json!({ "role": "admin" }), 200)]
    {
        let script = format!("{admin}-script");
        create(&served, TOKEN, admin, role).await;
        create(&served, &secret(admin), &script, json!({ "role": "operator" })).await;
        assert_eq!(post(&served, &secret(&script), "/v1/retirements", None, &retirement).await.0, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_of_one_name_from_two_admins_are_one_approver() {
    let served = served().await;
    let devices = fleet(&served, 60).await;
    let other_admin = token_of_job(Job::Admin);
    for (admin, token, name) in
        [(TOKEN, "first", "lee"), (&other_admin, "second", "Lee"), (&other_admin, "third", "kim")]
    {
        assert_eq!(create(&served, admin, token, json!({ "name": name, "jobs": ["operator"] })).await.0, 200);
    }
    let (_, held) = post(&served, &secret("first"), ORDERS, Some(60), &revoke(&devices, "stolen")).await;
    let confirm = format!("/v1/large-changes/{}/confirm", held["large_change"]["id"]);
    let seen = json!({ "reason": "seen" });
    assert_eq!(post(&served, &secret("second"), &confirm, Some(60), &seen).await.1["reason"], "same_person");
    assert_eq!(post(&served, &secret("third"), &confirm, Some(60), &seen).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_forwards_a_write_only_if_its_token_is_still_valid() {
    let served = served_by(Members::start_with(3, steady_timers()).await, |_| {}).await;
    let members = &served.members;
    let (_, leaked) = create(&served, TOKEN, "leaked", json!({ "role": "operator" })).await;
    create(&served, TOKEN, "valid", json!({ "role": "operator" })).await;
    let leads = |node| matches!(Leadership::now(members.core(node).raft()), Leadership::Here { .. });
    let pause = || tokio::time::sleep(std::time::Duration::from_millis(100));
    in_time("node 1 leads", async {
        while !(leads(1) && *members.core(1).serving().borrow()) {
            for (_, core) in members.all().filter(|(node, _)| *node != 1 && leads(*node)) {
                core.raft().trigger().transfer_leader(1).await.unwrap();
            }
            pause().await;
        }
    })
    .await;

    members.board.cut_off(1);
    let ban = async |name: &str| {
        let body = json!({ "by": "kim", "reason": "a flood", "for_seconds": 3_600 });
        post(&served, &secret(name), &format!("/v1/sources/eu.{name}/ban"), None, &body).await
    };
    let revoke_elsewhere = in_time("the revocation", async {
        while !leads(2) && !leads(3) {
            pause().await;
        }
        let token_id = leaked["id"].as_str().unwrap().to_owned();
        let event =
            ApiTokenRevoked { token_id, name: "leaked".into(), by: "kim".into(), reason: "leaked".into() };
        members.core(2).proposer().propose_events(&[event.into()]).await.unwrap();
        members.board.heal();
    });
    let (refused, accepted, ()) = tokio::join!(ban("leaked"), ban("valid"), revoke_elsewhere);
    assert_ne!(refused.0, 200, "{refused:?}");
    assert_eq!(accepted.0, 200, "{accepted:?}");
    assert_eq!(ban("leaked").await.0, 401);
    let bans: BanPage = served.get("/v1/bans").await;
    assert_eq!(bans.bans.len(), 1, "{bans:?}");
}

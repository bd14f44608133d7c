//! Calls every OpenAPI operation with each role, and without credentials.

use crate::support::served::{TOKEN, served, token_of, token_of_job};
use nodes_api::roles::{AccessRole, Job, Right};
use reqwest::{Method, StatusCode};
use serde_json::Value;

/// The operations that `Right::Sales` permits.
const FOR_SHOPS: [(&str, &str); 15] = [
    ("get", "/v2/licenses"),
    ("get", "/v2/licenses/{id}"),
    ("get", "/v2/plans"),
    ("post", "/v2/licenses/{id}/customer"),
    ("get", "/v1/licenses"),
    ("get", "/v1/licenses/{id}"),
    ("get", "/v1/sales"),
    ("get", "/v1/codes"),
    ("get", "/v1/code-batches/{id}"),
    ("get", "/v1/resellers"),
    ("get", "/v1/openapi.json"),
    ("post", "/v1/codes/find"),
    ("post", "/v1/codes/reference"),
    ("post", "/v1/licenses/{id}/reference"),
    ("post", "/v1/references"),
];

/// What an operation needs; none is for those that are open to all.
fn needed(method: &str, path: &str) -> Option<Right> {
    Some(match (method, path) {
        ("get", "/health/live" | "/health/api" | "/health/ready") => return None,
        (
            "get",
            "/metrics" | "/v1/status" | "/v1/openapi.json" | "/v1/lots" | "/v1/codes" | "/v1/charts"
            | "/v1/resellers",
        ) => Right::Look,
        ("get", "/v1/large-changes" | "/v1/large-changes/{id}") => Right::Read,
        // And the right that the change needed.
        ("post", path) if path.starts_with("/v1/large-changes/") => Right::Identify,
        ("get", "/v1/keys") | ("post", "/v1/authorizer/keys/rotate") => Right::Administer,
        ("get", "/v1/authorizer/keys" | "/v1/authorizer/devices")
        | ("post", "/v1/authorizer/usage" | "/v1/authorizer/status") => Right::Authorize,
        (
            "post",
            "/v1/leader/transfer"
            | "/v1/snapshot"
            | "/v1/heartbeat-interval"
            | "/v1/trust/bundle"
            | "/v1/members"
            | "/v1/members/{id}/remove"
            | "/v1/restored"
            | "/v1/takeover",
        ) => Right::Administer,
        ("post", "/v1/lots" | "/v1/stations" | "/v1/stations/{id}/revoke" | "/v1/manifests") => {
            Right::Provision
        }
        ("get", "/v2/licenses" | "/v2/licenses/{id}" | "/v2/plans") => Right::Read,
        ("post", "/v2/licenses/{id}/customer") => Right::Name,
        // And `sell`, once the body is read.
        ("post", "/v2/licenses" | "/v2/license-imports" | "/v2/plans" | "/v2/quotas") => Right::License,
        ("post", path) if path.starts_with("/v2/licenses/{id}/") || path == "/v2/payments" => Right::License,
        ("post", "/v1/devices/{id}/confirm-owner") => Right::Assist,
        ("get", "/v1/retention") => Right::Read,
        ("post", "/v1/retirements") => Right::Operate,
        ("get", "/v1/segment-keys/{id}") | ("post", "/v1/retention" | "/v1/erasures") => Right::Administer,
        ("get", "/v1/me") => Right::Identify,
        // And the role `console`, once the body is read.
        ("post", "/v1/accounts") => Right::Identify,
        ("get", "/v1/audit" | "/v1/logins" | "/v1/access" | "/v1/code-batches/{id}") => Right::Read,
        ("get", "/v1/tokens") => Right::Read,
        ("post", "/v1/tokens" | "/v1/tokens/{id}/revoke") => Right::Administer,
        ("post", "/v1/logins/revoke" | "/v1/logins/restore") => Right::Administer,
        (
            "post",
            "/v1/devices/{id}/operations"
            | "/v1/cases/decide"
            | "/v1/sources/{id}/unban"
            | "/v1/devices/{id}/bind"
            | "/v1/devices/{id}/unbind"
            | "/v1/devices/{id}/stolen",
        ) => Right::Assist,
        (
            "post",
            "/v1/flags/{id}/clear"
            | "/v1/flags/{id}/confirm"
            | "/v1/flag-groups/decide"
            | "/v1/flags/{id}/confirm/withdraw"
            | "/v1/scenarios"
            | "/v1/allowances",
        ) => Right::Detect,
        (
            "post",
            "/v1/licenses/{id}/reissue"
            | "/v1/licenses/{id}/convert-to-code"
            | "/v1/license-changes"
            | "/v1/codes/replace"
            | "/v1/sales/void",
        ) => Right::License,
        ("post", "/v1/codes") => Right::Sell,
        ("post", "/v1/codes/void" | "/v1/codes/void-many" | "/v1/codes/restore") => Right::Void,
        (
            "post",
            "/v1/codes/find" | "/v1/policies/check" | "/v1/scenarios/check" | "/v1/scenarios/back-test",
        ) => Right::Read,
        (
            "get",
            "/v1/cases"
            | "/v1/cases/{number}"
            | "/v1/search"
            | "/v1/sales"
            | "/v1/devices/{id}"
            | "/v1/devices/{id}/story"
            | "/v1/bans",
        ) => Right::Support,
        (
            "post",
            "/v1/operations"
            | "/v1/operations/held/release"
            | "/v1/operations/held/drop"
            | "/v1/bindings"
            | "/v1/devices/{id}/found"
            | "/v1/breaker/reset"
            | "/v1/breaker/trip"
            | "/v1/policies"
            | "/v1/cases/{number}/approve"
            | "/v1/cases/{number}/reject"
            | "/v1/updates"
            | "/v1/updates/{id}/pause"
            | "/v1/updates/{id}/resume"
            | "/v1/updates/{id}/abort"
            | "/v1/updates/{id}/retry"
            | "/v1/updates/{id}/push"
            | "/v1/updates/{id}/include"
            | "/v1/devices/{id}/reinstalled"
            | "/v1/groups/{name}"
            | "/v1/sources/{id}/ban"
            | "/v1/checkpoints",
        ) => Right::Operate,
        ("post", "/v1/labels" | "/v1/references" | "/v1/codes/reference" | "/v1/licenses/{id}/reference") => {
            Right::Name
        }
        (
            "get",
            "/v1/devices"
            | "/v1/devices/{id}/story/whole"
            | "/v1/flags"
            | "/v1/flag-groups"
            | "/v1/flags/{id}"
            | "/v1/report"
            | "/v1/operations"
            | "/v1/operations/held"
            | "/v1/licenses"
            | "/v1/licenses/{id}"
            | "/v1/sources"
            | "/v1/policies"
            | "/v1/scenarios"
            | "/v1/groups"
            | "/v1/updates"
            | "/v1/updates/{id}"
            | "/v1/updates/{id}/devices"
            | "/v1/checkpoints"
            | "/v1/proofs"
            | "/v1/events"
            | "/v1/trust"
            | "/v1/trust/devices"
            | "/v1/events/past",
        ) => Right::Read,
        other => panic!("{other:?} is new: say here what right it needs"),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_operation_is_refused_to_roles_without_the_permission_and_to_anonymous_callers() {
    let served = served().await;
    let document: Value = served.get("/v1/openapi.json").await;
    let status = async |method: &str, path: &str, token: Option<&str>| {
        let method = Method::from_bytes(method.to_uppercase().as_bytes()).unwrap();
        let url = format!("{}{}", served.url, path.replace("{id}", "nobody"));
        let request = served.http.request(method, url).header("content-length", "0");
        let request = match token {
            Some(token) => request.bearer_auth(token),
            None => request,
        };
        // A stream never ends, so read only the status.
        request.send().await.unwrap().status()
    };
    let mut asked = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let needed = needed(method, path);
            for stranger in [None, Some("0123456789abcdef0123456789abcdeX")] {
                let refused = status(method, path, stranger).await == StatusCode::UNAUTHORIZED;
                assert_eq!(refused, needed.is_some(), "{method} {path}: {stranger:?}");
            }
            for role in AccessRole::ALL {
                let token = if role == AccessRole::Admin { TOKEN.to_owned() } else { token_of(role) };
                let refused = status(method, path, Some(&token)).await == StatusCode::FORBIDDEN;
                let may = needed.is_none_or(|right| role.may(right))
                    || role == AccessRole::Shop && FOR_SHOPS.contains(&(method, path));
                assert_eq!(refused, !may, "{method} {path}: {role}");
            }
            for job in Job::ALL {
                let refused = status(method, path, Some(&token_of_job(job))).await == StatusCode::FORBIDDEN;
                assert_eq!(
                    refused,
                    needed.is_some_and(|right| !job.may(right)),
                    "{method} {path}: the job {job}"
                );
            }
            asked += 1;
        }
    }
    assert!(asked >= 40, "{asked} operations");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_console_records_accounts() {
    let served = served().await;
    for role in AccessRole::ALL {
        let token = if role == AccessRole::Admin { TOKEN.to_owned() } else { token_of(role) };
        let request = served.http.post(format!("{}/v1/accounts", served.url)).bearer_auth(token);
        let body = r#"{"account": "https://login.example 7", "name": "kim"}"#;
        let status =
            request.header("content-type", "application/json").body(body).send().await.unwrap().status();
        assert_eq!(
            status,
            if role == AccessRole::Console { StatusCode::OK } else { StatusCode::FORBIDDEN },
            "{role}"
        );
    }
}

/// A header that is documented but ignored would mislead clients.
#[tokio::test(flavor = "multi_thread")]
async fn every_write_documents_an_idempotency_key_or_is_idempotent() {
    const REPEATED_AS_IT_IS: [&str; 11] = [
        "/v1/accounts",
        "/v1/authorizer/status",
        "/v1/scenarios/check",
        "/v1/scenarios/back-test",
        "/v1/codes/find",
        "/v1/policies/check",
        "/v1/manifests",
        "/v1/checkpoints",
        "/v1/leader/transfer",
        "/v1/snapshot",
        "/v1/takeover",
    ];
    let served = served().await;
    let document: Value = served.get("/v1/openapi.json").await;
    let mut keyed = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        let Some(write) = methods.get("post") else { continue };
        let heads = write["parameters"].as_array().into_iter().flatten();
        let listed = heads.filter(|head| head["name"] == "Idempotency-Key").count();
        assert_eq!(listed, usize::from(!REPEATED_AS_IT_IS.contains(&path.as_str())), "{path}");
        keyed += listed;
    }
    assert_eq!(keyed, 85, "count a new write here if it commits with its key; else it belongs in both lists");
}

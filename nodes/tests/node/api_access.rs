//! Tests API authorization. Tokens are identified by digest, and certificates by name.

use crate::support::CLUSTER;
use crate::support::authority::Authority;
use crate::support::served::{TOKEN, client, served, token_of};
use nodes_api::roles::AccessRole;
use nodes_api::{Refusal, RefusalCode};
use reqwest::StatusCode;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn each_role_may_do_its_own_work_and_a_refusal_names_the_required_role() {
    let served = served().await;
    let url = |path: &str| format!("{}{path}", served.url);
    for (role, reads, operates, provisions, administers) in [
        (AccessRole::Viewer, true, false, false, false),
        (AccessRole::Operator, true, true, false, false),
        (AccessRole::Factory, false, false, true, false),
    ] {
        let token = token_of(role);
        let get = |path: &str| served.http.get(url(path)).bearer_auth(&token).send();
        assert_eq!(get("/v1/devices").await.unwrap().status().is_success(), reads, "{role}");
        assert_eq!(get("/v1/lots").await.unwrap().status(), StatusCode::OK, "{role}");
        let post = |path: &str| served.http.post(url(path)).bearer_auth(&token).json(&json!({})).send();
        // Only authorized callers see validation errors.
        let refused_for_role = async |path: &str| {
            let response = post(path).await.unwrap();
            let refusal: Refusal = response.json().await.unwrap();
            refusal.code == RefusalCode::Forbidden
        };
        assert_eq!(refused_for_role("/v1/flags/fla_0000000000000/clear").await, !operates, "{role}");
        assert_eq!(refused_for_role("/v1/codes/void").await, !provisions, "{role}");
        assert_eq!(refused_for_role("/v1/leader/transfer").await, !administers, "{role}");
    }
    let token = token_of(AccessRole::Viewer);
    let refused = served.http.post(url("/v1/snapshot")).bearer_auth(&token).send().await.unwrap();
    assert_eq!(refused.status(), StatusCode::FORBIDDEN);
    let refusal: Refusal = refused.json().await.unwrap();
    assert!(refusal.what_to_do.contains("admin"), "{}", refusal.what_to_do);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_auth_scheme_is_case_insensitive_and_a_refusal_names_the_scheme() {
    let served = served().await;
    for (head, known) in [
        (format!("bearer {TOKEN}"), true),
        (format!("BEARER {TOKEN}"), true),
        (format!("Basic {TOKEN}"), false),
        (TOKEN.to_owned(), false),
    ] {
        let asked = served.http.get(format!("{}/v1/status", served.url)).header("Authorization", &head);
        let response = asked.send().await.unwrap();
        assert_eq!(response.status().is_success(), known, "{head}");
        let challenge = response.headers().get("www-authenticate").map(|value| value.to_str().unwrap());
        assert_eq!(challenge, (!known).then_some("Bearer"), "{head}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_role_of_a_certificate_comes_from_the_certificate_or_the_configuration() {
    let served = served().await;
    for (name, devices, orders) in [
        (format!("operator.kim.{CLUSTER}.muster"), StatusCode::OK, RefusalCode::Malformed),
        ("backoffice".to_owned(), StatusCode::OK, RefusalCode::Forbidden),
        (format!("factory.line-3.{CLUSTER}.muster"), StatusCode::FORBIDDEN, RefusalCode::Forbidden),
        // A node's certificate is no operator's, nor is that of another cluster's operator.
        (format!("node-1.{CLUSTER}.muster"), StatusCode::UNAUTHORIZED, RefusalCode::Unauthorized),
        ("operator.kim.clu_other.muster".to_owned(), StatusCode::UNAUTHORIZED, RefusalCode::Unauthorized),
    ] {
        let http = client(&served.authority, Some(&name));
        let response = http.get(format!("{}/v1/devices", served.url)).send().await.unwrap();
        assert_eq!(response.status(), devices, "{name}");
        let clear = format!("{}/v1/flags/fla_0000000000000/clear", served.url);
        let response = http.post(clear).json(&json!({ "colour": 1 })).send().await.unwrap();
        assert_eq!(response.json::<Refusal>().await.unwrap().code, orders, "{name}");
    }
    let stranger = Authority::new();
    let (certificate, key) = stranger.issue(vec![format!("admin.eve.{CLUSTER}.muster")]);
    let identity = reqwest::Identity::from_pem(format!("{certificate}{key}").as_bytes()).unwrap();
    let root = reqwest::Certificate::from_pem(served.authority.certificate().as_bytes()).unwrap();
    let http = reqwest::Client::builder().tls_backend_rustls().tls_certs_only([root]).identity(identity);
    let refused = http.no_proxy().build().unwrap().get(format!("{}/v1/status", served.url)).send().await;
    assert!(refused.is_err(), "another authority's certificate ends the handshake");
}

//! What a node accepts into its list of authorizers.

use crate::support::served::{served, token_of};
use nodes_api::Status;
use nodes_api::roles::AccessRole;
use serde_json::{Map, Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn only_short_plain_text_reaches_the_list_of_authorizers() {
    let served = served().await;
    let post = async |route: &str, body: &Value| {
        let request = served.http.post(format!("{}/v1/authorizer/{route}", served.url)).json(body);
        let response = request.bearer_auth(token_of(AccessRole::Authorizer)).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    };
    let requests = |reasons: Value| json!({ "allowed": u64::MAX, "refused": {}, "would_refuse": reasons });
    let valid = json!({
        "instance": "one", "installation": "disk", "host": "edge.example", "listen": "[::1]:7600",
        "version": "0.3.0", "mode": "shadow", "uptime_ms": u64::MAX, "requests": requests(json!({})),
    });
    let many: Map<_, _> = (0..65).map(|number| (format!("reason_{number}"), json!(1))).collect();
    for (field, value) in [
        ("instance", json!("a".repeat(65))),
        ("installation", json!("")),
        ("host", json!("\u{1b}[2J")),
        ("listen", json!("anywhere")),
        ("version", json!("1\n2")),
        ("mode", json!("<b>")),
        ("requests", requests(json!({ "\u{202e}": 1 }))),
        ("requests", requests(many.into())),
    ] {
        let mut body = valid.clone();
        body[field] = value;
        let (status, refusal) = post("status", &body).await;
        // The JSON parser names the expected type instead of the field.
        let named = if field == "listen" { "socket address" } else { field };
        assert!(status == 422 && refusal.contains(named), "{field}: {status} {refusal}");
    }
    assert_eq!(post("status", &valid).await.0, 204);
    // A usage report adds no row.
    for instance in ["one", "<b>\u{1b}"] {
        assert_eq!(post("usage", &json!({ "instance": instance, "window_seconds": 30 })).await.0, 200);
    }
    let listed = served.get::<Status>("/v1/status").await.authorizers;
    let listed: Vec<_> = listed.iter().map(|view| (view.instance.as_str(), view.mode.as_deref())).collect();
    assert_eq!(listed, [("one", Some("shadow"))]);
}

//! Tests forward compatibility: the CLI shows unknown kinds from a newer node by name, and parses the rest of the
//! response.

use super::release_named;
use super::stored::RestartedNode;
use axum::Router;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum_server::tls_rustls::RustlsConfig;
use serde_json::{Value, json};
use std::sync::Arc;

/// What a newer node might say in place of a known kind: of flags, subjects, operations, settlements and states.
const RENAMED: [(&str, &str); 8] = [
    ("\"firmware-lowered-again\"", "\"ghost\""),
    ("\"rollback\"", "\"ghost\""),
    ("\"type\":\"lot\"", "\"type\":\"modem\""),
    ("\"challenge\"", "\"quarantine\""),
    ("\"settlement\":\"refused\"", "\"settlement\":\"postponed\""),
    ("\"restricted\",", "\"pawned\","),
    ("\"state\":\"active\"", "\"state\":\"frozen\""),
    ("\"NOT_FOUND\"", "\"ARCHIVED\""),
];

/// Puts a proxy that renames kinds in front of the node, and writes its context to `cluster/newer.json`.
async fn start_proxy(stored: &Arc<RestartedNode>) {
    let node = Arc::downgrade(stored);
    let pass_on = move |method: Method, uri: Uri, heads: HeaderMap| {
        let request =
            node.upgrade().unwrap().request(method.as_str(), uri.path_and_query().unwrap().as_str());
        async move {
            assert_eq!(heads["user-agent"], platform::USER_AGENT);
            if method == Method::POST {
                let refusal = json!({ "code": "RESTING", "message": "not now", "what_to_do": "wait" });
                return (StatusCode::SERVICE_UNAVAILABLE, refusal.to_string());
            }
            let answer = request.send().await.unwrap();
            let (status, text) = (answer.status(), answer.text().await.unwrap());
            (status, RENAMED.iter().fold(text, |text, (known, new)| text.replace(known, new)))
        }
    };
    let file = |name: &str| stored.dir.path().join("cluster").join(name);
    let tls = RustlsConfig::from_pem_file(file("nodes/1/node.pem"), file("nodes/1/node.key")).await.unwrap();
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let (node, proxy) = (stored.api.to_string(), socket.local_addr().unwrap().to_string());
    std::fs::write(file("newer.json"), super::text_of(file("context.json")).replace(&node, &proxy)).unwrap();
    let server = axum_server::from_tcp_rustls(socket, tls).unwrap();
    tokio::spawn(server.serve(Router::new().fallback(pass_on).into_make_service()));
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_kinds_from_a_newer_node_are_shown_by_name_alongside_known_ones() {
    let stored = Arc::new(RestartedNode::start(&release_named("8917827")).await);
    start_proxy(&stored).await;
    let run = |line: &str| stored.run(&tests::muster(), &line.split(' ').collect::<Vec<_>>(), "");
    let newer = |line: &str| run(&format!("{line} --context cluster/newer.json"));
    let first = |line: &str, field: &str| {
        let items: Value = serde_json::from_str(&run(&format!("{line} --json")).stdout).unwrap();
        items[0][field].as_str().unwrap().to_owned()
    };
    let (flag, flagged) = (
        first("flag list --rule firmware-lowered-again", "id"),
        first("device list --rule firmware-lowered-again", "device"),
    );
    let restricted = first("device list --legitimacy restricted", "device");
    for (line, names) in [
        ("flag list --all".to_owned(), &["ghost", "modem", &flag, "clone"][..]),
        (format!("flag show {flag}"), &["ghost", &flagged]),
        ("flag export --ocsf".to_owned(), &["ghost on device", "clone on device"]),
        ("operation list".to_owned(), &["quarantine", "notify"]),
        ("device list".to_owned(), &["pawned", &restricted, "legitimate"]),
        (format!("device show {flagged}"), &["ghost", "frozen"]),
        (format!("device explain {restricted}"), &["pawned"]),
        ("license list".to_owned(), &["frozen"]),
        ("case list --all".to_owned(), &["ghost", "clone"]),
        ("policy list".to_owned(), &["ghost", "quarantine", "held"]),
    ] {
        for ran in [newer(&line), newer(&format!("{line} --json"))] {
            assert_eq!(ran.code, 0, "{line}: {}{}", ran.stdout, ran.stderr);
            assert!(
                names.iter().all(|name| ran.stdout.contains(name)),
                "{line}: {names:?} in {}",
                ran.stdout
            );
        }
    }
    for list in ["flag list", "operation list", "device list", "license list"] {
        let count = |text: &str| serde_json::from_str::<Vec<Value>>(text).unwrap().len();
        let line = format!("{list} --json");
        assert_eq!(count(&newer(&line).stdout), count(&run(&line).stdout), "{list}");
    }

    let (status, known) = (newer("status"), run("status"));
    assert!(status.code == known.code && status.stdout.contains("node-1"), "{}", status.stdout);
    assert!(newer("status --json").stdout.contains("\"ghost\""));
    let refused = newer("device show dev_00000000000000000000000000 --json");
    assert!(refused.code == 4 && refused.stdout.contains(r#""code":"ARCHIVED""#), "{}", refused.stdout);
    let resting = newer("operation reset-breaker --reason looked");
    assert!(resting.code == 3 && resting.stderr.contains("RESTING: not now; wait"), "{}", resting.stderr);
    Arc::into_inner(stored).unwrap().stop().await;
}

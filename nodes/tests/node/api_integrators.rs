//! Tests the API as a back-office system uses it: keep-alive connections, concurrent requests, retries and lookups.

use crate::support::device::Device;
use crate::support::members::lot_created;
use crate::support::served::{Served, TOKEN, served, served_among, token_of};
use events::ids::NodeId;
use events::license::code::ActivationCode;
use futures::future::{BoxFuture, ready};
use nodes::peers::{PeerReply, PeerRequest, PeerService};
use nodes_api::roles::AccessRole;
use nodes_api::{
    CodeFate, CodeFound, CodesDone, Done, FlagPage, LeaderTransfer, LicensePage, LotPage, OperationPage,
    RefusalCode,
};
use platform::entropy::{EntropyRng, OsEntropy};
use reqwest::StatusCode;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// One HTTP/1.1 connection that is kept.
struct Kept(BufReader<TlsStream<TcpStream>>);

struct Heard {
    status: u16,
    closes: bool,
    body: String,
}

impl Kept {
    async fn open(served: &Served) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(served.authority.certificate().as_bytes()).unwrap())
            .unwrap();
        let provider = nodes::tls::provider();
        let config = rustls::ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let address = served.url.strip_prefix("https://").unwrap().replace("localhost", "127.0.0.1");
        let stream = TcpStream::connect(address).await.unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        Kept(BufReader::new(tokio_rustls::TlsConnector::from(config).connect(name, stream).await.unwrap()))
    }

    async fn ask(&mut self, method: &str, path: &str, token: &str, body: &[u8]) -> Heard {
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        self.0.write_all(head.as_bytes()).await.unwrap();
        // A node that rejects the headers may not read the whole body.
        let _ = self.0.write_all(body).await;
        let (mut status, mut closes, mut length) = (0, false, 0);
        loop {
            let mut line = String::new();
            let read = self.0.read_line(&mut line).await.unwrap();
            assert!(read > 0, "{method} {path}: the connection ended without an answer");
            let line = line.trim_end().to_ascii_lowercase();
            if let Some(rest) = line.strip_prefix("http/1.1 ") {
                status = rest[..3].parse().unwrap();
            }
            closes |= line == "connection: close";
            if let Some(rest) = line.strip_prefix("content-length: ") {
                length = rest.parse().unwrap();
            }
            if line.is_empty() {
                break;
            }
        }
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).await.unwrap();
        Heard { status, closes, body: String::from_utf8(body).unwrap() }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_on_a_keep_alive_connection_does_not_wait_for_an_ack() {
    let served = served().await;
    let mut kept = Kept::open(&served).await;
    let mut fastest = Duration::MAX;
    for _ in 0..20 {
        let began = Instant::now();
        assert_eq!(kept.ask("GET", "/v1/licenses", TOKEN, b"").await.status, 200);
        fastest = fastest.min(began.elapsed());
    }
    // A delayed acknowledgement takes 40 ms each time.
    assert!(fastest < Duration::from_millis(30), "{fastest:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_keeps_the_connection_usable_or_announces_that_it_closes() {
    let served = served().await;
    let viewer = token_of(AccessRole::Viewer);
    let large = vec![b' '; 300_000];
    let endless = vec![b' '; 8_000_000];
    for (method, path, token, body, status) in [
        ("POST", "/v1/nothing", TOKEN, &b"{}"[..], 404),
        ("DELETE", "/v1/devices", TOKEN, b"{}", 405),
        ("POST", "/v1/codes/void", "nobody", b"{}", 401),
        ("POST", "/v1/codes/void", &viewer, b"{}", 403),
        ("POST", "/v1/codes/void", &viewer, &large, 403),
        ("POST", "/v1/codes/void", TOKEN, &large, 413),
        ("POST", "/v1/codes/void", TOKEN, &endless, 413),
    ] {
        let mut kept = Kept::open(&served).await;
        let heard = kept.ask(method, path, token, body).await;
        assert_eq!(heard.status, status, "{method} {path}: {}", heard.body);
        if !heard.closes {
            let next = kept.ask("GET", "/v1/licenses", TOKEN, b"").await;
            assert_eq!(next.status, 200, "after {method} {path}");
        }
        let small = body.len() < 1_000;
        assert!(!(small && heard.closes), "{method} {path}: a small body is read away");
    }
}

fn issue(code: &str) -> Value {
    let plan = json!({ "name": "basic", "entitlements": [], "term_seconds": 0, "lease_seconds": 3600 });
    json!({ "batch": "0000000000000", "plan": plan, "reseller": "corner shop", "codes": [code] })
}

#[tokio::test(flavor = "multi_thread")]
async fn many_sellers_with_one_token_issue_codes_concurrently() {
    let served = served().await;
    let sell = async || {
        for _ in 0..6 {
            let code = ActivationCode::generate(&mut EntropyRng(&OsEntropy)).to_string();
            let mut issue = issue(&code);
            issue.as_object_mut().unwrap().remove("batch");
            let (status, answer) = served.post("/v1/codes", &issue).await;
            assert_eq!(status, StatusCode::OK, "{answer}");
        }
    };
    futures::future::join_all((0..32).map(|_| sell())).await;
}

async fn keyed(served: &Served, path: &str, key: &str, body: &str) -> (StatusCode, Value) {
    let request = served.http.post(format!("{}{path}", served.url)).bearer_auth(TOKEN);
    let request = request.header("Idempotency-Key", key).header("Content-Type", "application/json");
    let response = request.body(body.to_owned()).send().await.unwrap();
    (response.status(), response.json().await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_request_returns_the_same_generated_codes() {
    let served = served().await;
    let plan = r#""plan":{"name":"basic","entitlements":[],"term_seconds":0,"lease_seconds":3600}"#;
    let first = format!(r#"{{"count":3,"reseller":"corner shop",{plan}}}"#);
    let spelled = format!(r#"{{ {plan}, "reseller": "corner shop", "codes": [], "count": 3 }}"#);
    let with_nulls = spelled.replace("[], \"count\"", "null, \"batch\": null, \"count\"");
    let (status, answer) = keyed(&served, "/v1/codes", "order 7", &first).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    let issued: CodesDone = serde_json::from_value(answer).unwrap();
    assert_eq!((issued.codes.len(), issued.duplicate), (3, false));
    for spelled in [spelled, with_nulls] {
        let (status, answer) = keyed(&served, "/v1/codes", "order 7", &spelled).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        let again: CodesDone = serde_json::from_value(answer).unwrap();
        assert_eq!((&again.codes, again.duplicate, again.index), (&issued.codes, true, issued.index));
    }
    let (status, answer) = keyed(&served, "/v1/codes", "order 8", &first).await;
    assert_eq!(status, StatusCode::OK);
    assert_ne!(answer["codes"][0], json!(issued.codes[0]));
    let (status, refused) = keyed(&served, "/v1/codes", "order 7", &first.replace('3', "4")).await;
    assert_eq!((status, &refused["code"]), (StatusCode::CONFLICT, &json!("KEY_REUSED")));

    let code = json!({ "codes": [issued.codes[0]], "reference": "order 7" });
    let _: Done = served.done("/v1/codes/reference", &code).await;
    let found: CodeFound = served.done("/v1/codes/find", &json!({ "code": issued.codes[0] })).await;
    assert_eq!((found.fate, found.reseller.as_str(), found.license), (CodeFate::Unused, "corner shop", None));
    assert_eq!(found.reference.as_deref(), Some("order 7"), "nobody redeemed it yet");
    let stranger = ActivationCode::generate(&mut EntropyRng(&OsEntropy)).to_string();
    let (_, refusal) = served.refused("/v1/codes/find", &json!({ "code": stranger })).await;
    assert_eq!(refusal.code, RefusalCode::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn issuing_codes_beyond_a_limit_is_refused_with_the_field_and_at_the_limit_succeeds() {
    let served = served().await;
    let issue = |name: &str, reseller: &str, entitlements: usize, lease: u32| {
        let entitlements: Vec<String> = (0..entitlements).map(|n| n.to_string()).collect();
        let plan =
            json!({ "name": name, "entitlements": entitlements, "term_seconds": 0, "lease_seconds": lease });
        json!({ "count": 1, "reseller": reseller, "plan": plan })
    };
    let (longest, longer) = ("x".repeat(64), "x".repeat(65));
    let _: CodesDone = served.done("/v1/codes", &issue(&longest, &longest, 32, 3600)).await;
    for (field, issue) in [
        ("`plan.name`", issue(&longer, "shop", 1, 3600)),
        ("`reseller`", issue("basic", &longer, 1, 3600)),
        ("`plan.entitlements`", issue("basic", "shop", 33, 3600)),
        ("`plan.lease_seconds`", issue("basic", "shop", 1, 0)),
    ] {
        let (status, refusal) = served.refused("/v1/codes", &issue).await;
        assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
        assert!(refusal.message.contains(field), "{refusal:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leadership_transfer_to_the_current_leader_changes_nothing() {
    let served = served().await;
    let moved: LeaderTransfer = served.done("/v1/leader/transfer", &json!({ "to": 1 })).await;
    assert_eq!(moved, LeaderTransfer { from: 1, to: 1, warning: None });
}

/// A member of a version that does not know the request to hold the leadership.
struct NeverHolds(Arc<dyn PeerService>);

impl PeerService for NeverHolds {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        match request {
            PeerRequest::HoldLeadership { .. } => Box::pin(ready(PeerReply::Refused("unknown".to_owned()))),
            request => self.0.answer(from, request),
        }
    }
}

/// A client that is refused asks again, and then the new leader would hand over, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_leadership_transfer_warns_if_the_new_leader_did_not_get_the_hold_time() {
    let served = served_among(3, |_| {}).await;
    let leader = served.members.leader().await;
    let to = [2, 3].into_iter().find(|node| *node != leader).unwrap();
    served.members.board.plug_in(to, Arc::new(NeverHolds(served.members.core(to).receiver())));
    let asked = json!({ "to": to, "hold_seconds": 60 });
    let moved: LeaderTransfer = served.done("/v1/leader/transfer", &asked).await;
    assert_eq!((moved.from, moved.to), (leader, to));
    assert!(moved.warning.unwrap().contains(&format!("node {to} did not receive the hold time")));
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_filter_open_and_closed_items_separately() {
    let served = served().await;
    let device = Device::new();
    served.members.core(1).proposer().propose_events(&device.life_of_a_clone()).await.unwrap();
    let flags = async |query: &str| served.get::<FlagPage>(&format!("/v1/flags{query}")).await.flags.len();
    let all = flags("").await;
    assert!(all > 0 && flags("?open=true").await == all && flags("?open=false").await == 0);
    let flag = served.get::<FlagPage>("/v1/flags").await.flags[0].id;
    let clear = json!({ "by": "kim", "reason": "proof of purchase" });
    let (status, _) = served.post(&format!("/v1/flags/{flag}/clear"), &clear).await;
    assert_eq!(status, StatusCode::OK);
    assert_eq!((flags("").await, flags("?open=true").await, flags("?open=false").await), (all, all - 1, 1));
    let order = json!({ "kind": "notify", "by": "kim", "reason": "look" });
    served.post(&format!("/v1/devices/{}/operations", device.id()), &order).await;
    let settled: OperationPage = served.get("/v1/operations?open=false&kind=notify").await;
    let open: OperationPage = served.get("/v1/operations?open=true&kind=notify").await;
    assert_eq!((settled.operations.len(), open.operations.len()), (1, 0));
    let theirs: OperationPage = served.get(&format!("/v1/operations?device={}&limit=1", device.id())).await;
    assert_eq!(theirs.operations[0].device, device.id());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_license_is_found_by_device_issue_expiry_and_reference_and_its_times_are_readable() {
    let served = served().await;
    let device = Device::for_a_year();
    served.members.core(1).proposer().propose_events(&device.life_of_a_clone()[..6]).await.unwrap();
    let count =
        async |query: &str| served.get::<LicensePage>(&format!("/v1/licenses?{query}")).await.licenses.len();
    let license = served.get::<LicensePage>("/v1/licenses").await.licenses.remove(0);
    assert_eq!(count(&format!("device={}", device.id())).await, 1);
    assert_eq!(count(&format!("batch={}", license.batch)).await, 1);
    assert_eq!(count(&format!("ends_before={}", license.expires.as_millis() + 1)).await, 1);
    assert_eq!(count(&format!("ends_before={}", license.expires.as_millis())).await, 0);
    let called = json!({ "reference": "order 7" });
    let _: Done = served.done(&format!("/v1/licenses/{}/reference", license.license), &called).await;
    assert_eq!((count("reference=order+7").await, count("reference=order").await), (1, 0));
    let told: Value = served.get(&format!("/v1/licenses/{}", license.license)).await;
    assert_eq!(told["expires_time"], json!(license.expires.to_string()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_waits_for_the_write_that_it_names_and_fails_rather_than_return_stale_data() {
    let served = served().await;
    let index = served.members.core(1).proposer().propose_events(&[lot_created(7)]).await.unwrap().index;
    let lots: LotPage = served.get(&format!("/v1/lots?limit=5&min_index={index}")).await;
    assert_eq!(lots.lots.len(), 1);
    let (status, body) = served.asked(TOKEN, "/v1/lots?min_index=999999999").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{body}");
    let (status, body) = served.asked(TOKEN, "/v1/lots?min_index=soon").await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{body}");
}

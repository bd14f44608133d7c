use super::*;
use axum::http::{HeaderMap, StatusCode};
use axum::{Json, Router};
use nodes_api::Refusal;
use std::net::TcpListener;
use std::sync::Arc;
use tokio::net::TcpSocket;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Accepts connections, but never responds.
struct SilentNode(TcpListener);

impl SilentNode {
    fn start() -> Self {
        SilentNode(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    fn url(&self) -> String {
        format!("http://{}", self.0.local_addr().unwrap())
    }
}

async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

fn key_of(headers: &HeaderMap) -> Option<String> {
    headers.get("idempotency-key").map(|key| key.to_str().unwrap().to_owned())
}

/// Answers every request with 7, and reports its idempotency key.
async fn node() -> (String, UnboundedReceiver<Option<String>>) {
    let (tell, told) = unbounded_channel();
    let answer = move |headers: HeaderMap| {
        tell.send(key_of(&headers)).unwrap();
        std::future::ready(Json(7))
    };
    (serve(Router::new().fallback(answer)).await, told)
}

/// A client that moves on to the next node almost immediately.
fn api(urls: &[String]) -> Api {
    crate::tls::install_provider();
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let timeouts = Timeouts { next_node: Duration::from_millis(20), ..DEFAULT_TIMEOUTS };
    let transport = Reloadable::load([], move || anyhow::Ok(Transport { http: http.clone(), token: None }));
    Api { timeouts, ..Api::over(transport.unwrap(), urls.to_vec()) }
}

#[tokio::test]
async fn requests_fail_over_from_an_unresponsive_node_which_is_then_tried_last() {
    let silent = SilentNode::start();
    let (url, mut asked) = node().await;
    let api = api(&[silent.url(), url.clone()]);
    assert_eq!(api.get::<u32>("/").await.unwrap(), 7);
    assert_eq!(api.silent_nodes(), [silent.url()]);
    assert_eq!(asked.recv().await, Some(None));
    assert_eq!(api.best_first(), [url.as_str(), silent.url().as_str()]);
}

#[tokio::test]
async fn a_request_unknown_to_an_older_node_goes_to_the_next_node_or_is_unavailable() {
    let (new, _asked) = node().await;
    let refusal = serde_json::json!({ "code": "NOT_FOUND", "unknown_route": true, "message": "reworded", "what_to_do": "" });
    let old = serve(Router::new().fallback(async move || (StatusCode::NOT_FOUND, Json(refusal)))).await;
    assert_eq!(api(&[old.clone(), new]).post::<_, u32>("/v1/new", &()).await.unwrap(), 7);
    let error = api(&[old]).get::<u32>("/v1/new").await.unwrap_err();
    assert!(
        crate::exit::explicit_code(&error) == Some(UNREACHABLE)
            && format!("{error:#}").contains("UNAVAILABLE"),
        "{error:#}"
    );
    assert_eq!(refusal_of(&error), Some(RefusalCode::Unavailable));
}

#[tokio::test]
async fn syntax_that_an_older_node_does_not_know_is_unavailable_instead_of_malformed() {
    use RefusalCode::{Malformed, Unavailable};
    let (new, _asked) = node().await;
    for (level, message, code) in [
        (Some(15), "body: unknown field `top_up`, expected `plan`", Unavailable),
        (None, "body: unknown variant `pause`, expected `renew`", Unavailable),
        (Some(15), "`text`: line 1: expected `=`", Malformed),
        (Some(15), "`reason` has 0 characters", Malformed),
        (Some(projector::SNAPSHOT_VERSION), "body: unknown field `color`, expected `plan`", Malformed),
    ] {
        let body = serde_json::json!({});
        let refusal =
            serde_json::json!({ "code": "MALFORMED", "message": message, "what_to_do": "correct it" });
        let status = axum::routing::get(async move || Json(serde_json::json!({ "level": level })));
        let refuse = async move || (StatusCode::UNPROCESSABLE_ENTITY, Json(refusal));
        let urls = [serve(Router::new().route("/v1/status", status).fallback(refuse)).await, new.clone()];
        let error = patient_api(&urls[..1]).post::<_, u32>("/", &body).await.unwrap_err();
        assert_eq!(refusal_of(&error), Some(code), "{message}");
        let fails_over = patient_api(&urls).post_once::<_, u32>("/", &body).await.is_ok();
        assert_eq!(fails_over, code == Unavailable, "{message}");
    }
}

#[tokio::test]
async fn a_write_sent_to_two_nodes_uses_one_idempotency_key() {
    let (tell, mut told) = unbounded_channel();
    let (tell_too, first_was_asked) = (tell.clone(), Arc::new(Notify::new()));
    let was_asked = first_was_asked.clone();
    let first = move |headers: HeaderMap| {
        tell.send(key_of(&headers)).unwrap();
        was_asked.notify_one();
        std::future::pending::<Json<u32>>()
    };
    // It answers only after the first node has the request, however slow the machine is.
    let second = move |headers: HeaderMap| async move {
        first_was_asked.notified().await;
        tell_too.send(key_of(&headers)).unwrap();
        Json(7)
    };
    let urls = [serve(Router::new().fallback(first)).await, serve(Router::new().fallback(second)).await];
    assert_eq!(api(&urls).post::<_, u32>("/", &()).await.unwrap(), 7);
    let key = told.recv().await.unwrap();
    assert!(key.is_some() && told.recv().await.unwrap() == key);
}

#[tokio::test]
async fn a_write_without_an_idempotency_key_fails_over_only_if_the_node_is_unreachable() {
    let (url, mut asked) = node().await;
    // The port is bound, but nothing listens on it.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = format!("http://{}", socket.local_addr().unwrap());
    assert_eq!(api(&[closed, url.clone()]).post_once::<_, u32>("/", &()).await.unwrap(), 7);
    assert_eq!(asked.recv().await, Some(None));

    let silent = SilentNode::start();
    let mut api = api(&[silent.url(), url]);
    api.timeouts.write = Duration::from_millis(50);
    let error = api.post_once::<_, u32>("/", &()).await.unwrap_err().to_string();
    assert!(error.contains("may have been carried out"), "{error}");
    assert!(asked.try_recv().is_err(), "the next node was asked, too");
}

#[tokio::test]
async fn a_possibly_applied_write_without_an_idempotency_key_is_not_retried_on_another_node() {
    let perhaps_done = || {
        let (message, what_to_do) = ("no answer in 5000 ms".to_owned(), "post the same again".to_owned());
        let refusal = Refusal {
            code: RefusalCode::Unknown,
            reason: String::new(),
            rows: Vec::new(),
            impact: None,
            large_change: None,
            unknown_route: false,
            message,
            what_to_do,
        };
        std::future::ready((StatusCode::GATEWAY_TIMEOUT, Json(refusal)))
    };
    let first = serve(Router::new().fallback(perhaps_done)).await;
    let (url, mut asked) = node().await;
    let error = api(&[first, url]).post_once::<_, u32>("/", &()).await.unwrap_err().to_string();
    assert!(error.contains("may have been carried out"), "{error}");
    assert!(asked.try_recv().is_err(), "the next node was asked, too");
}

/// As [`api`], but it waits for each node that answers at all.
fn patient_api(urls: &[String]) -> Api {
    api(urls).patient()
}

#[tokio::test]
async fn an_html_error_page_from_a_proxy_causes_failover_with_the_same_request() {
    for status in [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT] {
        let (tell, mut at_proxy) = unbounded_channel();
        let page = move |headers: HeaderMap| {
            tell.send(key_of(&headers)).unwrap();
            std::future::ready((status, "<html><center>nginx</center></html>"))
        };
        let (proxy, (url, mut at_node)) = (serve(Router::new().fallback(page)).await, node().await);
        let urls = [proxy, url];
        assert_eq!(patient_api(&urls).post::<_, u32>("/", &()).await.unwrap(), 7, "{status}");
        let key = at_proxy.recv().await.unwrap();
        assert!(key.is_some() && at_node.recv().await.unwrap() == key);
        assert_eq!(patient_api(&urls).get::<u32>("/").await.unwrap(), 7, "{status}");
        let once = patient_api(&urls).post_once::<_, u32>("/", &()).await;
        assert_eq!(once.is_err(), status == StatusCode::GATEWAY_TIMEOUT, "only then may the node be at work");
        let alone = patient_api(&urls[..1]).get::<u32>("/").await.unwrap_err();
        assert_eq!(crate::exit::explicit_code(&alone), Some(UNREACHABLE));
        assert!(!alone.to_string().contains("html"), "{alone}");
    }
}

/// A node that is partitioned from the others. It responds with the age of its state.
async fn cut_off_node(status: StatusCode, age: u32) -> String {
    let answer = move || std::future::ready((status, [(STATE_AGE_HEADER, age.to_string())], Json(age)));
    serve(Router::new().fallback(answer)).await
}

#[tokio::test]
async fn without_a_quorum_reads_fall_back_to_the_newest_stale_state_and_report_its_age() {
    let (old, older) = (cut_off_node(StatusCode::OK, 40).await, cut_off_node(StatusCode::OK, 90).await);
    let (unaware, (current, _asked)) = (cut_off_node(StatusCode::NOT_FOUND, 60).await, node().await);
    let api = patient_api(&[older.clone(), unaware.clone(), current.clone()]);
    assert_eq!((api.look_up::<_, u32>("/", &()).await.unwrap(), api.old_state()), (7, None));
    assert_eq!(api.best_first()[0], current);

    let api = patient_api(&[older, old.clone(), unaware]);
    assert_eq!(api.get::<u32>("/").await.unwrap(), 40);
    assert_eq!(api.old_state(), Some(OldState { url: old, age: Duration::from_secs(40) }));
}

#[tokio::test]
async fn node_freshness_is_checked_once_and_again_after_a_declined_read_modify_write() {
    let proves = |headers: HeaderMap| std::future::ready(Json(headers.contains_key(READ_HEADER)));
    let refusal =
        serde_json::json!({ "code": "DECLINED", "message": "it has changed", "what_to_do": "read it" });
    let declines = async move || (StatusCode::CONFLICT, Json(refusal));
    let api = api(&[serve(Router::new().fallback(axum::routing::get(proves).post(declines))).await]);
    assert!(api.get::<bool>("/").await.unwrap());
    assert!(!api.get::<bool>("/").await.unwrap());
    let written: Option<bool> = api.post_unless_changed("/", &(), 5, || api.get("/")).await.unwrap();
    assert_eq!(written, None);
}

#[tokio::test]
async fn querying_all_nodes_does_not_wait_for_an_unresponsive_one() {
    let silent = SilentNode::start();
    let (url, _asked) = node().await;
    let answers = api(&[silent.url(), url]).get_from_each::<u32>("/").await;
    assert_eq!(answers[0].1.as_ref().unwrap_err().to_string(), "it is slow or unresponsive");
    assert_eq!(answers[1].1.as_ref().unwrap(), &7);
}

//! An API behind the relay: its queue, and the connections to it.

use super::relay::token_of;
use super::{PATIENCE, Protected};
use crate::streaming::Connection;
use ops_demo::wait;
use parking_lot::Mutex;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use testkit::http;

/// Keeps its connections open. It answers `/hold…` only once that path is released, and closes the connection at `/drop`.
#[derive(Clone, Default)]
struct Api {
    /// The connection's number, the path and the length of the body, for each request.
    seen: Arc<Mutex<Vec<(usize, String, usize)>>>,
    released: Arc<Mutex<Vec<String>>>,
}

impl Api {
    fn start(&self) -> SocketAddr {
        let api = self.clone();
        http::serve(move |first, socket| {
            let mut request = http::Request { head: first.head.clone(), number: first.number };
            loop {
                let mut body = vec![0; request.header("Content-Length").map_or(0, |it| it.parse().unwrap())];
                socket.read_exact(&mut body)?;
                let path = request.target().to_owned();
                api.seen.lock().push((request.number, path.clone(), body.len()));
                if let Some(megabytes) = path.strip_prefix("/large/") {
                    let bytes = megabytes.parse::<u64>().unwrap() << 20;
                    socket.write_all(http::head(200, &format!("Content-Length: {bytes}\r\n")).as_bytes())?;
                    std::io::copy(&mut std::io::repeat(b'a').take(bytes), socket)?;
                    api.seen.lock().push((request.number, "/written".to_owned(), 0));
                    return Ok(());
                }
                if path == "/hold-body" {
                    socket.write_all(b"HTTP/1.0 200 OK\r\n\r\n")?;
                }
                while path.starts_with("/hold") && !api.released.lock().contains(&path) {
                    std::thread::sleep(Duration::from_millis(10));
                }
                if path == "/drop" || path == "/hold-body" {
                    return Ok(());
                }
                socket.write_all(http::head(200, "Content-Length: 0\r\n").as_bytes())?;
                request = http::Request::read(socket, request.number)?;
            }
        })
    }

    fn paths(&self) -> Vec<String> {
        self.seen.lock().iter().map(|(_, path, _)| path.clone()).collect()
    }

    async fn expect(&self, path: &str) {
        let has_arrived = async || Ok(self.paths().iter().any(|it| it == path).then_some(()));
        wait::answer(path, PATIENCE, has_arrived).await.unwrap();
    }
}

async fn protected(route: &str) -> (Protected, SocketAddr, Api, [String; 2]) {
    let api = Api::default();
    let (site, relay) =
        Protected::with_routes("", &format!("'/' = {{ upstream = '{}', {route} }}", api.start())).await;
    let tokens = [token_of(&site.player(0).await), token_of(&site.player(1).await)];
    (site, relay, api, tokens)
}

fn post(relay: SocketAddr, path: &str, token: &str, length: usize, body: &str) -> TcpStream {
    let mut socket = TcpStream::connect(relay).unwrap();
    write!(socket, "POST {path} HTTP/1.1\r\nHost: api\r\nContent-Length: {length}\r\n{token}\r\n{body}")
        .unwrap();
    socket
}

fn outcome(socket: TcpStream) -> String {
    Connection::response_on(socket).outcome()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lighter_device_goes_first_and_a_slot_is_held_from_the_upload_to_the_response() {
    let (site, relay, api, [heavy, light]) =
        protected("capacity = 1, wait = '1m', max_body = 9, max_waiting_per_device = 2").await;
    let send = |path, token| post(relay, path, token, 0, "");
    let mut uploading = post(relay, "/upload", &light, 4, "ab");
    let left = send("/hold", &heavy);
    api.expect("/hold").await;
    drop(left);
    let mut waiting = Vec::new();
    for (path, token) in [("/heavy", &heavy), ("/given-up", &heavy), ("/light", &light)] {
        waiting.push(send(path, token));
        site.expect_metric(&format!("queued_requests {}", waiting.len())).await;
    }
    let refused = Connection::response_on(send("/too-many", &heavy));
    assert_eq!((&*refused.outcome(), refused.header("retry-after")), ("429 over_capacity", Some("3")));
    assert_eq!(outcome(post(relay, "/large", &light, 10, "")), "413 too_large");
    drop(waiting.remove(1));
    site.expect_metric("queued_requests 2").await;
    assert_eq!(api.paths(), ["/hold"]);

    api.released.lock().push("/hold".to_owned());
    assert_eq!(Vec::from_iter(waiting.into_iter().map(outcome)), ["200"; 2]);
    uploading.write_all(b"cd").unwrap();
    assert_eq!(outcome(uploading), "200");
    assert_eq!(api.paths(), ["/hold", "/light", "/heavy", "/upload"]);
    assert_eq!(api.seen.lock()[3].2, 4);

    site.reload("wait = '1m'", "wait = '1s', timeout = '5s'");
    let is_reloaded =
        async || Ok(std::fs::read_to_string(site.authorizers[0].log())?.contains("reloaded").then_some(()));
    wait::answer("the settings are reloaded", PATIENCE, is_reloaded).await.unwrap();
    let hanging = send("/hold-forever", &heavy);
    api.expect("/hold-forever").await;
    assert_eq!([send("/late", &light), hanging].map(outcome), ["429 over_capacity", "504 upstream_timeout"]);
    assert_eq!(outcome(send("/after", &light)), "200");
    site.expect_metric("open_streams 0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_are_reused_and_only_a_safe_request_is_repeated() {
    let (_site, relay, api, [token, _]) = protected("capacity = 4").await;
    let mut connection = Connection::get(relay, "/first", &token);
    connection = connection.get_next("/second", &token);
    assert_eq!(connection.get_next("/third", "").outcome(), "401 no_token");
    assert_eq!(outcome(post(relay, "/drop", &token, 2, "{}")), "502 upstream_failed");
    assert_eq!(
        ["/fourth", "/drop"].map(|path| Connection::get(relay, path, &token).outcome()),
        ["200", "502 upstream_failed"]
    );
    assert_eq!(api.paths(), ["/first", "/second", "/drop", "/fourth", "/drop", "/drop"]);

    // The service must get no further request on a connection whose body it may have ignored.
    assert_eq!(
        Connection::get(relay, "/body", &format!("{token}Content-Length: 2\r\n\r\n")).outcome(),
        "200"
    );
    assert_eq!(Connection::get(relay, "/last", &token).outcome(), "200");
    let numbers = Vec::from_iter(api.seen.lock().iter().map(|(number, ..)| *number));
    assert!(numbers[0] == numbers[1] && numbers[3] == numbers[4] && numbers[6] != numbers[7], "{numbers:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn report_mode_delays_nothing_and_flags_only_the_device_far_above_its_share() {
    let (site, relay, api, [heavy, light]) = protected("capacity = 2, mode = 'report', max_body = 1").await;
    let is_flagged = async || {
        let path = format!("/hold-{}", api.paths().len());
        let searches = [(); 8].map(|()| post(relay, &path, &heavy, 0, ""));
        assert_eq!(outcome(post(relay, "/sale", &light, 2, "{}")), "200");
        tokio::time::sleep(Duration::from_millis(300)).await;
        api.released.lock().push(path);
        assert_eq!(searches.map(outcome), ["200"; 8]);
        Ok(Some(site.run("flag list --json")).filter(|flags| flags.contains("service-over-share")))
    };
    let flags = wait::answer("a device is flagged", PATIENCE, is_flagged).await.unwrap();
    assert_eq!([0, 1].map(|agent| flags.contains(&site.device(agent))), [true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_body_holds_its_slot_but_a_client_that_does_not_read_it_does_not() {
    let (site, relay, api, [heavy, light]) = protected("capacity = 1, wait = '1m', timeout = '5m'").await;
    assert_eq!(Connection::get(relay, "/hold-body", &heavy).outcome(), "200");
    let sale = post(relay, "/sale", &light, 0, "");
    site.expect_metric("queued_requests 1").await;
    api.released.lock().push("/hold-body".to_owned());
    assert_eq!(outcome(sale), "200");

    let closing = format!("{heavy}Connection: close\r\n");
    let buffered = Connection::get(relay, "/large/30", &closing);
    api.expect("/written").await;
    assert_eq!(buffered.rest().len(), 30 << 20);

    let above_budget = Connection::get(relay, "/large/300", &closing);
    assert_eq!(outcome(post(relay, "/sale", &light, 0, "")), "200");
    assert!(above_budget.rest().len() < 100 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_authorizer_finishes_the_requests_in_its_queues() {
    let (mut site, relay, api, [first, second]) = protected("capacity = 1, wait = '1m'").await;
    site.reload("relay.upstream", "relay.drain = 0\nrelay.upstream");
    let slow = post(relay, "/hold", &first, 0, "");
    api.expect("/hold").await;
    let waiting = post(relay, "/sale", &second, 0, "");
    site.expect_metric("queued_requests 1").await;
    site.authorizers[0].process().unwrap().signal(libc::SIGTERM);
    tokio::time::sleep(Duration::from_secs(2)).await;
    api.released.lock().push("/hold".to_owned());
    assert_eq!([slow, waiting].map(outcome), ["200"; 2]);
    site.authorizers[0].stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_authorizer_finishes_a_write_that_has_no_queue() {
    let api = Api::default();
    let (mut site, relay) = Protected::with_routes("", &format!("'/' = '{}'", api.start())).await;
    let token = token_of(&site.player(0).await);
    site.reload("relay.upstream", "relay.drain = 0\nrelay.upstream");
    let slow = post(relay, "/hold", &token, 0, "");
    api.expect("/hold").await;
    site.authorizers[0].process().unwrap().signal(libc::SIGTERM);
    tokio::time::sleep(Duration::from_secs(2)).await;
    api.released.lock().push("/hold".to_owned());
    assert_eq!(outcome(slow), "200");
    site.authorizers[0].stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_spelling_of_a_path_meets_both_its_limit_and_its_queue() {
    let api = Api::default();
    let route = format!("'/api/' = {{ upstream = '{}', capacity = 1, max_body = 0 }}", api.start());
    let limit = "limits.paths.'/api/' = { per_minute = 1, burst = 1, mode = 'report' }";
    let (site, relay) = Protected::with_routes(limit, &route).await;
    let token = token_of(&site.player(0).await);
    assert_eq!(outcome(post(relay, "/api/1", &token, 0, "")), "200");
    // Only the queue refuses a body, and the limit names itself in the response.
    let met = |path| {
        let is_queued = outcome(post(relay, path, &token, 1, "a")) == "413 too_large";
        (
            Connection::get(relay, path, &token).header("muster-shadow-reason") == Some("path_limited"),
            is_queued,
        )
    };
    for path in ["/api/1", "//%61pi/1", "/API/1", "/api", "/api;v=2/1", "/api%5c1", "/a/..;/api/1"] {
        assert_eq!(met(path), (true, true), "{path}");
    }
    for path in ["/apiary", "/api/../1", "/1?/api/"] {
        assert_eq!(met(path), (false, false), "{path}");
    }
}

//! `muster-agent access-token` and `muster_get_access_token`, with the real agent and a mock authorizer.

pub mod authorizer;
mod command;
pub mod player;

use authorizer::{Authorizer, HANG, refusal, response};
use player::{Kind, Setup, compile_with_curl};
use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

const DAY: Duration = Duration::from_hours(24);

fn error(name: &str) -> Result<String, String> {
    Err(name.to_owned())
}

pub fn eventually<T>(mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "the condition never became true");
        sleep(Duration::from_millis(100));
    }
}

fn caches_and_renews_one_session(setup: &Setup) {
    let server = Authorizer::start(None);
    let mut player = setup.player(&format!("{}/muster/", server.url));
    let first = player.get().unwrap();
    assert_eq!((&first[..6], first.len()), ("s1.n1.", 4096));
    assert_eq!((player.get().as_ref(), server.state().requests), (Ok(&first), 2));

    server.state().renew_in = 1;
    server.script("session", refusal(401, "", "nonce_expired"));
    let started = Instant::now();
    let second = player.renew().unwrap();
    assert_eq!((&second[..6], server.state().bearer.as_ref()), ("s1.n3.", Some(&first)));

    // A failed renewal keeps the token, and the retry waits for at least a second.
    server.state().renew_in = 200;
    server.script("nonce", response(503, "", "<html>"));
    let third = eventually(|| Some(player.get().unwrap()).filter(|token| *token != second));
    assert!(started.elapsed() >= Duration::from_millis(1900), "renew_in and the backoff take a second each");
    assert_eq!((&third[..6], server.state().bearer.as_ref()), ("s1.n4.", Some(&second)));

    // The rejected token is not returned again, and nothing is sent before Retry-After has passed.
    server.script("nonce", refusal(429, "Retry-After: 600\r\n", "too_many_attempts"));
    for result in [player.renew(), player.get(), player.renew()] {
        assert_eq!(result, error("too_many_attempts"));
    }
    assert_eq!(server.state().requests, 10);
}

fn drops_a_token_that_expired_or_is_forbidden(setup: &Setup) {
    for (expires_in, status, reason) in [(300, 403, "revoked"), (1, 503, "not_ready")] {
        let server = Authorizer::start(None);
        server.state().renew_in = 1;
        server.state().expires_in = expires_in;
        let mut player = setup.player(&format!("{}/", server.url));
        player.get().unwrap();
        server.script("nonce", refusal(status, "", reason));
        sleep(Duration::from_millis(1100));
        assert_eq!(player.get(), error(reason));
        let renewed = eventually(|| player.get().ok());
        assert!(renewed.starts_with("s1.n2."), "the old token still identifies the session");
    }
}

fn names_each_failure(setup: &mut Setup) {
    let grant = |token: &str| json!({"access_token": token, "expires_in": 300, "renew_in": 200}).to_string();
    let padded = json!({"nonce": "00".repeat(32), "padding": " ".repeat(20_000)}).to_string();
    let server = Authorizer::start(None);
    for (route, scripted, expected) in [
        ("session", refusal(403, "", "banned"), "banned"),
        ("nonce", response(429, "", "<html>"), "unavailable"),
        ("nonce", response(502, "", "<html>"), "unavailable"),
        ("nonce", response(200, "", "<html>Welcome to our hotel</html>"), "BAD_ANSWER"),
        ("nonce", response(403, "", "<html>"), "BAD_ANSWER"),
        ("nonce", response(307, "Location: /muster/nonce\r\n", ""), "BAD_ANSWER"),
        ("nonce", response(200, "", r#"{"nonce":"abc"}"#), "BAD_ANSWER"),
        ("nonce", response(200, "", &padded), "BAD_ANSWER"),
        ("nonce", "garbage\r\n".to_owned(), "NO_SERVER"),
        ("session", response(200, "", &grant(&"x".repeat(4097))), "BAD_ANSWER"),
        ("session", response(200, "", &grant("xxxx\r\nInjected: 1")), "BAD_ANSWER"),
        (
            "session",
            response(200, "", r#"{"access_token":"xxxx","expires_in":-1,"renew_in":1}"#),
            "BAD_ANSWER",
        ),
    ] {
        server.script(route, &scripted);
        assert_eq!(setup.player(&server.url).get(), error(expected), "{scripted:.200}");
    }
    server.script("session", refusal(401, "", "nonce_used"));
    server.script("session", refusal(401, "", "invalid_nonce"));
    assert_eq!(setup.player(&server.url).get(), error("invalid_nonce"), "it retries only once");

    setup.socket = setup.terminal.path("missing.sock");
    assert_eq!(setup.player(&server.url).get(), error("NO_AGENT"));
    setup.timeout_seconds = 1;
    server.script("nonce", HANG);
    assert_eq!(setup.player(&server.url).get(), error("TIMEOUT"));
}

async fn common_cases(kind: Kind, seed: u64) {
    let Some(mut setup) = Setup::new(kind, seed).await else { return };
    caches_and_renews_one_session(&setup);
    drops_a_token_that_expired_or_is_forbidden(&setup);
    if kind != Kind::CWithCallback {
        verifies_the_certificate(&mut setup);
    }
    names_each_failure(&mut setup);
}

/// A server whose certificate is valid from `not_before` on, and its CA certificate.
pub fn https_server(not_before: SystemTime) -> (Authorizer, String) {
    let (authority, key) = (crate::https::authority(), KeyPair::generate().unwrap());
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.not_before = not_before.into();
    // OpenSSL treats a certificate that has the same name as its issuer as self-signed.
    params.distinguished_name.push(rcgen::DnType::CommonName, "site");
    let chain = vec![params.signed_by(&key, &authority).unwrap().der().clone()];
    let config = ServerConfig::builder_with_provider(edge_agent::platform::authorities::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::try_from(key.serialize_der()).unwrap());
    (Authorizer::start(Some(Arc::new(config.unwrap()))), authority.pem())
}

fn verifies_the_certificate(setup: &mut Setup) {
    let (server, ca) = https_server(SystemTime::UNIX_EPOCH + DAY);
    setup.ca_file = Some(setup.terminal.path("ca.pem"));
    setup.terminal.write("ca.pem", &crate::https::authority().pem());
    assert_eq!((setup.player(&server.url).get(), server.state().requests), (error("NO_SERVER"), 0));
    setup.terminal.write("ca.pem", &ca);
    setup.player(&server.url).get().unwrap();
    if setup.kind == Kind::Command {
        // The certificate is valid at the agent's time, but not yet by the wall clock.
        let (server, ca) = https_server(SystemTime::now() + DAY);
        setup.terminal.write("ca.pem", &ca);
        setup.player(&server.url).get().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_gets_caches_and_renews_access_tokens() {
    common_cases(Kind::Command, 371).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_c_library_gets_caches_and_renews_access_tokens_with_a_callback() {
    common_cases(Kind::CWithCallback, 372).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_c_library_gets_caches_and_renews_access_tokens_with_curl() {
    common_cases(Kind::CWithCurl, 373).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_c_library_rejects_bad_urls_and_its_example_renews_after_a_401() {
    let Some(setup) = Setup::new(Kind::CWithCurl, 374).await else { return };
    let server = Authorizer::start(None);
    for url in ["", "http://", &server.url[7..], &format!("{}/?a", server.url)] {
        assert_eq!(setup.player(url).get(), error("BAD_SESSION"), "{url}");
    }
    assert!(compile_with_curl("examples/c/player.c", &setup.terminal.path("player")));
    server.script("GET /1.ts", refusal(401, "", "token_expired"));
    server.script("GET /1.ts", response(200, "", "one"));
    server.script("GET /2.ts", response(200, "", "two"));
    let mut player = Command::new(setup.terminal.path("player"));
    player.args(["", "/1.ts", "/2.ts"].map(|path| format!("{}{path}", server.url)));
    let output = player.env("MUSTER_LICENSE_SOCKET", &setup.socket).env("no_proxy", "*").output().unwrap();
    assert!(output.status.success() && output.stdout == b"onetwo", "{output:?}");
    let state = server.state();
    assert_eq!((state.sessions, state.requests), (1, 7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_refusal_drops_a_valid_token_only_after_the_grace_period() {
    for kind in [Kind::Command, Kind::CWithCallback] {
        for (grace_ms, is_kept) in [(600_000, true), (1, false)] {
            let tables = format!("[hardware_key]\ntpm = \"missing\"\ngrace_ms = {grace_ms}\n");
            let (setup, server) =
                (Setup::with_tables(kind, 59, &tables).await.unwrap(), Authorizer::start(None));
            server.state().renew_in = 1;
            let mut player = setup.player(&server.url);
            let valid = player.get().unwrap();
            server.script("session", refusal(403, "", "hardware_key"));
            sleep(Duration::from_millis(1100));
            assert_eq!(player.get(), if is_kept { Ok(valid) } else { error("hardware_key") }, "{kind:?}");
            assert_eq!(server.state().requests, 4);
        }
    }
}

//! Slow and greedy clients are bounded, and what is committed does not wait for them.

use crate::support::members::{Members, lot_created, steady_timers};
use crate::support::served::{TOKEN, served_by, served_with, token_of};
use crate::support::{PATIENCE, in_time};
use events::vocabulary::LevelRaised;
use futures::future::{join_all, select_all};
use nodes_api::roles::AccessRole;
use nodes_api::{Refusal, RefusalCode, Status};
use reqwest::StatusCode;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends a request's head, promises a body that never comes, and reads what is answered.
async fn promise_a_body(url: String, authority: String) -> String {
    loop {
        let answer = promise_once(&url, &authority).await;
        // Another request held the concurrency slot.
        if !answer.starts_with("HTTP/1.1 429") {
            return answer;
        }
    }
}

async fn promise_once(url: &str, authority: &str) -> String {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.as_bytes()).unwrap()).unwrap();
    let provider = nodes::tls::provider();
    let config = rustls::ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let address = url.strip_prefix("https://").unwrap().replace("localhost", "127.0.0.1");
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let mut stream = tokio_rustls::TlsConnector::from(config).connect(name, stream).await.unwrap();
    let head = format!(
        "POST /v1/codes/void HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {TOKEN}\r\n\
         content-length: 10\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    // The node may close the connection without a TLS `close_notify`.
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_never_ends_its_body_times_out_while_commits_continue() {
    let served = served_with(|api| {
        api.limits.requests = 1;
        api.limits.request_ms_max = 1_000;
    })
    .await;
    let (url, authority) = (served.url.clone(), served.authority.certificate().to_owned());
    let slow = tokio::spawn(async move {
        loop {
            // One of the requests below may have the slot when this one arrives.
            let answer = promise_a_body(url.clone(), authority.clone()).await;
            if !answer.starts_with("HTTP/1.1 429") {
                break answer;
            }
        }
    });
    // The slow client eventually takes the only concurrency slot.
    let busy = in_time("the place to be taken", async {
        loop {
            let ask = served.http.get(format!("{}/v1/status", served.url)).bearer_auth(TOKEN);
            let response = ask.send().await.unwrap();
            if response.status() == StatusCode::TOO_MANY_REQUESTS {
                break response.json::<Refusal>().await.unwrap();
            }
        }
    })
    .await;
    assert_eq!(busy.code, RefusalCode::Busy);
    let proposer = served.members.core(1).proposer();
    let lot = [lot_created(7)];
    let committed = tokio::time::timeout(Duration::from_secs(5), proposer.propose_events(&lot));
    committed.await.expect("commits do not wait for a slow client").unwrap();
    let answer = slow.await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 408") && answer.contains("TIMED_OUT"), "{answer}");
    let status: Status = served.get("/v1/status").await;
    assert_eq!(status.counters["api_timed_out"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_token_with_too_many_requests_is_refused_with_advice_and_others_are_served() {
    let served = served_with(|api| api.limits.requests = 8).await;
    let promise =
        || tokio::spawn(promise_a_body(served.url.clone(), served.authority.certificate().to_owned()));
    let _noisy = [promise(), promise()];
    let ask = async |token: &str| {
        let ask = served.http.get(format!("{}/v1/status", served.url)).bearer_auth(token);
        ask.send().await.unwrap()
    };
    // The slow clients eventually take this caller's two of the eight concurrency slots.
    let refused = in_time("the share to be taken", async {
        loop {
            let response = ask(TOKEN).await;
            if response.status() == StatusCode::TOO_MANY_REQUESTS {
                break response;
            }
        }
    })
    .await;
    assert_eq!(refused.headers()["retry-after"], "1");
    let refusal = refused.json::<Refusal>().await.unwrap();
    assert_eq!(refusal.code, RefusalCode::ShareTaken);
    assert!(
        refusal.message.contains('2') && refusal.what_to_do.contains("wait for their responses"),
        "{refusal:?}"
    );
    for _ in 0..8 {
        let status = ask(&token_of(AccessRole::Viewer)).await;
        assert_eq!(status.status(), StatusCode::OK, "another caller is served");
    }
    let status: Status = ask(&token_of(AccessRole::Viewer)).await.json().await.unwrap();
    assert!(status.counters["api_share_taken"] >= 1 && status.counters["api_busy"] == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_wait_for_the_log_do_not_use_up_their_callers_share_of_requests() {
    const CHANGES: u64 = 20;
    let members = Members::start_with(3, steady_timers()).await;
    let served = served_by(members, |config| config.api.limits.requests = 4).await;
    let (members, leader) = (&served.members, served.members.leader().await);
    let raised = members.core(leader).proposer().propose_events(&[LevelRaised { level: 11 }.into()]).await;
    let before = raised.unwrap().index;
    members.all_applied(before).await;
    members.all().filter(|(node, _)| *node != leader).for_each(|(node, _)| members.board.withhold(node));

    let plan =
        json!({ "name": "basic", "entitlements": ["tv"], "term_seconds": 86_400, "lease_seconds": 3_600 });
    let sale = json!({ "plan": plan, "reseller": "web-shop", "count": 1 });
    let commit = async {
        let wait = members.core(leader).raft().wait(Some(PATIENCE));
        wait.log_index_at_least(Some(before + CHANGES), "all changes are in flight").await.unwrap();
        members.board.heal();
    };
    let (answers, ()) = tokio::join!(join_all((0..CHANGES).map(|_| served.post("/v1/codes", &sale))), commit);
    for (status, answer) in answers {
        // On a slow machine the first attempt times out, and the projector knows the second as a repetition.
        assert!(status == StatusCode::OK || answer.to_string().contains("it was committed"), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_connect_and_send_nothing_do_not_block_others() {
    let served = served_with(|api| api.limits.connections = 16).await;
    let address = served.url.strip_prefix("https://").unwrap().replace("localhost", "127.0.0.1");
    // One address may use half of the connection slots. The node accepts in any order, so each new connection waits for
    // the one that it replaces to close.
    let mut strangers = Vec::new();
    in_time("192 of 200 connections to be closed", async {
        for _ in 0..200 {
            strangers.push(TcpStream::connect(&address).await.unwrap());
            if strangers.len() > 8 {
                one_is_closed(&mut strangers).await;
            }
        }
    })
    .await;
    let status: Status = served.get("/v1/status").await;
    assert_eq!(status.counters["api_requests"], 1);
    in_time("the operator to have a place of the others", one_is_closed(&mut strangers)).await;
}

/// Removes the connection that the node closes first.
async fn one_is_closed(connections: &mut Vec<TcpStream>) {
    let ends = connections.iter_mut().map(|connection| Box::pin(connection.read_u8()));
    let (read, number, _) = select_all(ends).await;
    assert!(read.is_err(), "the node sent {read:?}");
    connections.remove(number);
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_does_not_wait_for_watchers() {
    let served = served_with(|_| {}).await;
    let mut live =
        served.http.get(format!("{}/v1/events", served.url)).bearer_auth(TOKEN).send().await.unwrap();
    assert_eq!(live.status(), StatusCode::OK);
    let ended = tokio::spawn(async move { while let Ok(Some(_)) = live.chunk().await {} });
    let server = served.server;
    tokio::time::timeout(Duration::from_secs(4), server.stop()).await.expect("the drain is not used up");
    ended.await.unwrap();
}

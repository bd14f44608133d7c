//! Tokens and their renewal, with the real agent and a mock authorizer.

use super::rig::Rig;
use super::{ok, refused};
use crate::process::access_token::authorizer::{Authorizer, HANG, refusal};
use crate::process::access_token::player::{Kind, Setup};
use crate::process::access_token::{eventually, https_server};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, SystemTime};

/// On a busy machine, the first request may be sent before the session is open.
fn token(rig: &Rig) -> String {
    eventually(|| {
        let _player = rig.get("/");
        Some(rig.serve(&ok("")).header("Muster-Token").to_owned()).filter(|token| !token.is_empty())
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_session_survives_a_401_and_a_restart_until_the_device_is_revoked() {
    let setup = Setup::new(Kind::Command, 551).await.unwrap();
    let mut rig = Rig::start(&setup.socket, Authorizer::start(None), &[]);
    let first = token(&rig);
    let headers = "Authorization: Bearer pos\r\nCookie: a=1; muster_token=old\r\nContent-Length: 4\r\n";
    let mut player = rig.request("POST", "/pay", headers).send("sale");
    rig.authorizer.script("nonce", refusal(503, "", "not_ready"));
    rig.serve(&refused(401, "token_expired"));
    let request = rig.serve(&ok("paid"));
    let second = request.header("Muster-Token");
    assert!(second.starts_with("s1.") && second != first);
    assert_eq!((request.header("Authorization"), &*request.body), ("Bearer pos", "sale"));
    assert_eq!(request.header("Cookie"), format!("a=1; muster_token={second}"));
    assert_eq!(player.message().body, "paid");

    let secret = rig.secret.clone();
    rig.restart();
    assert_eq!((&rig.secret, &*token(&rig)), (&secret, second));
    assert_eq!(rig.command.status().unwrap().code(), Some(6), "a second proxy with the same file");
    assert_eq!(rig.url_file().metadata().unwrap().mode() & 0o777, 0o600);

    rig.authorizer.script("session", refusal(403, "", "revoked"));
    let mut player = rig.get("/");
    rig.serve(&refused(401, "token_expired"));
    assert_eq!(player.message().outcome(), (403, "revoked"));
    assert_eq!(rig.authorizer.state().sessions, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_websocket_keeps_the_session_renewed_and_tls_uses_the_time_of_the_agent() {
    let setup = Setup::new(Kind::Command, 552).await.unwrap();
    let (authorizer, ca) = https_server(SystemTime::now() + Duration::from_hours(24));
    authorizer.state().renew_in = 1;
    setup.terminal.write("ca.pem", &ca);
    let rig = Rig::start(
        &setup.socket,
        authorizer,
        &["--ca-file", setup.terminal.path("ca.pem").to_str().unwrap()],
    );
    let mut player = rig.raw(&format!("GET /{}/ HTTP/1.1\r\nHost: localhost\r\n\r\n", rig.secret));
    assert_eq!(player.message().outcome(), (404, ""));

    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n";
    let mut player = rig.request("GET", "/events", upgrade);
    let (service, request) = rig.accept();
    assert_eq!(request.header("Upgrade"), "websocket");
    let mut service = service.send(&(testkit::http::head(101, upgrade) + "hello\n"));
    assert_eq!(player.message().outcome(), (101, ""));
    rig.authorizer.state().bearer = None;
    eventually(|| rig.authorizer.state().bearer.take());
    let player = player.send("ping\n");
    assert_eq!(service.line(), "ping");
    drop(service);
    assert_eq!(player.rest().unwrap(), "hello\n");
}

/// Forwards `socket` to `agent`. Each reason that is sent to the channel refuses one session request.
fn interpose(socket: &Path, agent: &Path) -> Sender<&'static str> {
    let (listener, agent) = (UnixListener::bind(socket).unwrap(), agent.to_owned());
    let (sender, reasons) = channel();
    let respond = move |mut client: UnixStream| -> io::Result<()> {
        let (mut request, mut response) = (String::new(), String::new());
        BufReader::new(&client).read_line(&mut request)?;
        if request.contains("nonce")
            && let Ok(reason) = reasons.try_recv()
        {
            return writeln!(client, r#"{{"refused":"{reason}","explained":"as scripted"}}"#);
        }
        let mut agent = UnixStream::connect(&agent)?;
        agent.write_all(request.as_bytes())?;
        BufReader::new(agent).read_line(&mut response)?;
        client.write_all(response.as_bytes())
    };
    std::thread::spawn(move || listener.incoming().for_each(|client| drop(respond(client.unwrap()))));
    sender
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_from_just_before_a_new_lease_does_not_reach_the_player() {
    let setup = Setup::new(Kind::Command, 554).await.unwrap();
    let socket = setup.terminal.path("i.sock");
    let agent_refusals = interpose(&socket, &setup.socket);
    let rig = Rig::start(&socket, Authorizer::start(None), &[]);
    for reason in ["license_token_expired", "EXPIRED", "NO_LICENSE"] {
        let old = token(&rig);
        let mut player = rig.get("/1.ts");
        match reason {
            "license_token_expired" => rig.authorizer.script("session", refusal(401, "", reason)),
            _ => agent_refusals.send(reason).unwrap(),
        }
        rig.serve(&refused(401, "token_expired"));
        assert_ne!(rig.serve(&ok("video")).header("Muster-Token"), old, "{reason}");
        assert_eq!(player.message().body, "video", "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_upload_waits_for_a_slow_renewal() {
    let setup = Setup::new(Kind::Command, 555).await.unwrap();
    let rig = Rig::start(&setup.socket, Authorizer::start(None), &[]);
    rig.authorizer.state().expires_in = 1;
    let (large, mut expired) = ("a".repeat(100_000), String::new());
    // First without a token, then with an expired one.
    for _ in 0..2 {
        // The authorizer answers nothing while its state is locked.
        let paused = rig.authorizer.state();
        std::thread::sleep(Duration::from_millis(1500));
        let mut player = rig.post(&large);
        std::thread::sleep(Duration::from_millis(1500));
        drop(paused);
        let request = rig.serve(&ok("paid"));
        assert!(![&*expired, ""].contains(&request.header("Muster-Token")) && request.body == large);
        assert_eq!(player.message().body, "paid");
        expired = request.header("Muster-Token").to_owned();
    }
}

#[test]
fn without_a_token_the_site_decides() {
    for (is_frozen, reason) in [(true, "unavailable"), (false, "agent_unavailable")] {
        let rig = Rig::start(Path::new("absent.sock"), Authorizer::start(None), &["--retry-for=1"]);
        if is_frozen {
            rig.authorizer.script("nonce", HANG);
        }
        let mut player = rig.get("/help");
        assert_eq!(rig.serve(&ok("public")).header("Muster-Token"), "");
        assert_eq!(player.message().body, "public");
        eventually(|| {
            let mut player = rig.get("/film");
            rig.serve(&refused(401, "no_token"));
            (player.message().outcome() == (503, reason)).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_without_a_reason_is_retried_once_and_renews_at_a_bounded_rate() {
    let setup = Setup::new(Kind::Command, 553).await.unwrap();
    let rig = Rig::start(&setup.socket, Authorizer::start(None), &[]);
    let (first, plain) = (token(&rig), super::response(403, "", "by the CDN"));
    let mut player = rig.get("/1.ts");
    rig.serve(&plain);
    let second = rig.serve(&plain).header("Muster-Token").to_owned();
    assert!(second != first && player.message().body == "by the CDN");
    for _ in 0..20 {
        let mut player = rig.get("/1.ts");
        assert_eq!((rig.serve(&plain).header("Muster-Token"), player.message().outcome().0), (&*second, 403));
    }
}

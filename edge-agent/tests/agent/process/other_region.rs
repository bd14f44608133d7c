//! A terminal whose own NATS server reaches no node, or refuses it.

use super::agent::Terminal;
use super::bus::{Bus, StrictServer};
use events::identity::nkey::{NkeyKind, public_text};
use futures::StreamExt;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

/// A server that uses the NATS auth callout for every login, as `muster source set --auth-callout` configures it.
async fn server_with_gate() -> StrictServer {
    let issuer = public_text(NkeyKind::Account, &[7; 32]);
    let config = format!(
        "authorization {{ timeout: 2, users: [{{ user: node, password: node }}]\n\
         auth_callout {{ issuer: {issuer}, auth_users: [node] }} }}"
    );
    StrictServer::start(&config).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_that_no_node_admits_uses_the_next_server_and_does_not_blame_its_manifest() {
    let bus = Bus::start(82).await;
    let terminal = Terminal::new(&bus, 82);
    terminal.activate(&bus).await;
    let home = server_with_gate().await;
    terminal.with_nats(&format!("url = [\"{}\", \"{}\"]", home.url, bus.url));
    let mut running = terminal.run_logging(&[]);
    timeout(Duration::from_mins(1), running.until("acknowledged")).await.expect("it stays with the first");
    let log = terminal.logged("cannot reach a node").await;
    assert!(!log.contains("manifest"), "{log}");
    running.terminate().await;
    let report = String::from_utf8(terminal.command(&["doctor"]).await.stdout).unwrap();
    assert!(report.contains("NATS_NO_NODE") && !report.contains("NATS_REFUSED"), "{report}");

    // A refusal by a node is reported differently.
    let node = async_nats::ConnectOptions::with_user_and_password("node".into(), "node".into());
    let node = node.connect(&home.url).await.unwrap();
    let mut logins = node.subscribe("$SYS.REQ.USER.AUTH").await.unwrap();
    node.flush().await.unwrap();
    tokio::spawn(async move {
        while let Some(login) = logins.next().await {
            node.publish(login.reply.unwrap(), "".into()).await.unwrap();
        }
    });
    terminal.with_nats(&format!("url = \"{}\"", home.url));
    let _running = terminal.run_logging(&[]);
    terminal.logged("its manifest was imported").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_without_responders_switches_only_to_a_server_that_has_one() {
    let bus = Bus::start(83).await;
    let terminal = Terminal::new(&bus, 83);
    terminal.activate(&bus).await;
    let (home, no_better) = (StrictServer::start("").await, StrictServer::start("").await);
    terminal.with_nats(&format!("url = [\"{}\", \"{}\", \"{}\"]", home.url, no_better.url, bus.url));
    let mut running = terminal.run_logging(&[]);
    timeout(Duration::from_mins(1), running.until("acknowledged")).await.expect("it stays with the first");
    let log = terminal.logged("no node is subscribed on this NATS server").await;
    assert!(log.contains(&bus.url) && !log.contains(&no_better.url), "{log}");
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_leaves_servers_that_refuse_its_login_its_connection_or_its_requests() {
    let bus = Bus::start(84).await;
    let terminal = Terminal::new(&bus, 84);
    terminal.activate(&bus).await;
    let no_login = StrictServer::start("authorization { user: other, password: other }").await;
    let no_requests = StrictServer::start(
        "no_auth_user: all\nauthorization { users: [{ user: all, password: all, permissions: { publish: { deny: \">\" } } }] }",
    );
    let no_requests = no_requests.await;
    // A server that is waiting for a node pings the client, which mistakes that for a successful login.
    let late = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let late_url = format!("nats://{}", late.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = late.accept().await {
            let _gone = stream.write_all(b"INFO {\"max_payload\":8192,\"headers\":true}\r\n").await;
            let _login = stream.read(&mut [0; 2048]).await;
            let _gone = stream.write_all(b"PING\r\n-ERR 'Authorization Violation'\r\n").await;
        }
    });
    terminal.with_nats(&format!("url = {:?}", [&no_login.url, &late_url, &no_requests.url, &bus.url]));
    let mut running = terminal.run();
    timeout(Duration::from_mins(1), running.until("acknowledged")).await.expect("it stays with one of them");
    running.terminate().await;
}

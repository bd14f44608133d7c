//! Tests against real NATS servers: with TLS, in a cluster, and with no responders.

use super::agent::Terminal;
use super::bus::{Bus, StrictServer};
use edge_agent::platform::trusted_clock::TrustedClock;
use edge_agent::shell::bus::{Address, Bus as AgentBus};
use edge_agent::shell::callout_login::CalloutLogin;
use edge_agent::shell::config::Config;
use events::ids::LotId;
use events::time::Timestamp;
use futures::StreamExt;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::timeout;

const YEAR_2041: Timestamp = Timestamp::from_millis(2_240_611_200_000);

/// Whether the agent connects within this time.
async fn connects(config: &Config, address: Address, clock: &TrustedClock, within: Duration) -> bool {
    let agent = AgentBus::open(config, address, clock, &CalloutLogin::default(), 0).unwrap();
    let connected = async {
        while !agent.ask_update(1, vec![0; 64]) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(within, connected).await.is_ok()
}

/// A certificate from 2040 is not yet valid on this machine, just like a current one on a terminal with a dead clock
/// battery.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_with_a_reset_clock_reaches_nats_using_the_stored_time_floor() {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.not_before = rcgen::date_time_ymd(2040, 1, 1);
    let certificate = params.signed_by(&key, &authority).unwrap();

    let mut bus = Bus::start(61).await;
    // The timestamp of the cluster's first reply is persisted on flash.
    bus.cluster.lock().unwrap().stamp = YEAR_2041;
    let terminal = Terminal::new(&bus, 61);
    terminal.activate(&bus).await;
    bus.stop_server();
    terminal.write("tls.pem", &certificate.pem());
    terminal.write("tls.key", &key.serialize_pem());
    terminal.write("ca.pem", &authority.pem());
    let files = (terminal.path("tls.pem"), terminal.path("tls.key"));
    let tls = format!("tls {{ cert_file: {:?}, key_file: {:?} }}", files.0, files.1);
    let server = StrictServer::start(&tls).await;
    terminal.with_nats(&format!("url = \"{}\"\nca_file = \"ca.pem\"", server.url));

    let config = Config::load(&terminal.path("agent.toml")).unwrap();
    let address = Address { device: Some(terminal.device), lot: LotId::from_bytes([1; 4]) };
    let never_heard = TrustedClock::default();
    assert!(
        !connects(&config, address, &never_heard, Duration::from_secs(1)).await,
        "the test proves nothing"
    );
    assert!(connects(&config, address, &TrustedClock::knowing(YEAR_2041), Duration::from_secs(20)).await);
    // The full agent connects too, but no node listens behind that server.
    let report = terminal.command(&["doctor"]).await;
    let report = String::from_utf8_lossy(&report.stdout).into_owned();
    assert!(report.contains("NATS_NO_NODE") && !report.contains("NATS_TLS"), "{report}");

    std::fs::File::create(terminal.path("ca.pem")).unwrap().set_len(2 << 30).unwrap();
    let report = String::from_utf8(terminal.command(&["doctor"]).await.stdout).unwrap();
    assert!(report.contains("NATS_TLS") && report.contains("than 16 MiB"), "{report}");

    let stranger = CertificateParams::new(Vec::new()).unwrap().self_signed(&KeyPair::generate().unwrap());
    terminal.write("ca.pem", &stranger.unwrap().pem());
    let report = terminal.command(&["doctor"]).await;
    let report = String::from_utf8_lossy(&report.stdout).into_owned();
    assert!(report.contains("NATS_TLS") && report.contains("certificate"), "{report}");
}

/// A clustered server advertises every address of its hosts, including those that terminals cannot reach.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_advertised_by_a_cluster_are_not_dialed() {
    let bus = Bus::start(62).await;
    let terminal = Terminal::new(&bus, 62);
    let (server, named) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    terminal.with_nats(&format!("url = \"nats://{}\"", server.local_addr().unwrap()));
    let greeting = format!(
        "INFO {{\"server_id\":\"A\",\"version\":\"2.15.1\",\"max_payload\":8192,\"headers\":true,\"connect_urls\":[\"{}\"]}}\r\n",
        named.local_addr().unwrap()
    );
    let running = terminal.run();
    let serving = async {
        for _ in 0..5 {
            let (stream, _) = server.accept().await.unwrap();
            let mut stream = BufReader::new(stream);
            stream.write_all(greeting.as_bytes()).await.unwrap();
            let mut line = String::new();
            while !line.starts_with("PING") {
                line.clear();
                if stream.read_line(&mut line).await.unwrap_or(0) == 0 {
                    break;
                }
            }
            // Accept the agent's connection, advertise the address again, and then close the connection.
            let _gone = stream.write_all(format!("PONG\r\n{greeting}").as_bytes()).await;
            let _subscription = stream.read_line(&mut line).await;
        }
    };
    tokio::select! {
        () = serving => {}
        _ = named.accept() => panic!("the agent dialled an address that nobody configured"),
        () = tokio::time::sleep(Duration::from_mins(1)) => panic!("the agent does not come again"),
    }
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_submitted_while_the_agent_starts_is_redeemed() {
    let bus = Bus::start(63).await;
    for (seed, delay) in [(64, 0), (65, 5), (66, 10), (67, 20), (68, 40), (69, 80)] {
        let terminal = Terminal::new(&bus, seed);
        let running = terminal.run();
        tokio::time::sleep(Duration::from_millis(delay)).await;
        terminal.activate(&bus).await;
        // If the command started first, the agent found its lock taken and exited.
        drop(running);
    }
}

/// A request with no responders does not count as consent: the rollout may have been aborted while the nodes were down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_without_responders_does_not_count_as_consent_to_an_installation() {
    let bus = Bus::start(70).await;
    let terminal = super::update::terminal(&bus, 70, "exit 0", "ask_interval_ms = 200");
    let server = StrictServer::start("").await;
    terminal.with_nats(&format!("url = \"{}\"", server.url));
    let client = async_nats::connect(&server.url).await.unwrap();
    let mut asked = client.subscribe("muster.v1.eu.up.shop-1.*.update").await.unwrap();
    client.flush().await.unwrap();
    let mut running = terminal.run();
    let answer = async |asked: &mut async_nats::Subscriber, offer: Vec<u8>| {
        let request = asked.next().await.unwrap();
        let answer = protocol::update::UpdateAnswer { ask_after_millis: 0, offer, plan: None }.encode();
        client.publish(request.reply.unwrap(), answer.into()).await.unwrap();
        client.flush().await.unwrap();
    };
    answer(&mut asked, super::update::signed(1, 8)).await;
    asked.unsubscribe().await.unwrap();
    client.flush().await.unwrap();
    assert_eq!(running.until("update").await["step"], "taken");
    assert_eq!(running.until("update").await["step"], "verified");
    // Three unanswered requests would be enough if a node had received them.
    let more = timeout(Duration::from_secs(2), running.until("update")).await;
    assert!(more.is_err(), "{more:?}");
    let mut asked = client.subscribe("muster.v1.eu.up.shop-1.*.update").await.unwrap();
    answer(&mut asked, Vec::new()).await;
    assert_eq!(running.until("update").await["step"], "held");
}

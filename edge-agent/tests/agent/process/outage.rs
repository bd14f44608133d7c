//! Tests requests that the agent makes during an outage.

use super::agent::Terminal;
use super::bus::Bus;
use edge_agent::platform::trusted_clock::TrustedClock;
use edge_agent::shell::bus::{Address, Bus as AgentBus};
use edge_agent::shell::callout_login::CalloutLogin;
use edge_agent::shell::config::Config;
use events::ids::LotId;
use std::time::Duration;
use tokio::time::timeout;

/// More requests than fit in the NATS client's queue.
const ASKED_IN_THE_OUTAGE: u64 = 5_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn update_requests_during_an_outage_neither_block_the_agent_nor_are_sent_afterwards() {
    let mut bus = Bus::start(41).await;
    let terminal = Terminal::new(&bus, 41);
    let config = Config::load(&terminal.path("agent.toml")).unwrap();
    bus.stop_server();
    let address = Address { device: Some(terminal.device), lot: LotId::from_bytes([1; 4]) };
    let clock = TrustedClock::default();
    let agent = AgentBus::open(&config, address, &clock, &CalloutLogin::default(), 0).unwrap();
    assert!((0..ASKED_IN_THE_OUTAGE).all(|request| !agent.ask_update(request, vec![0; 64])));
    bus.start_server();
    let mut fresh = ASKED_IN_THE_OUTAGE;
    // The time of the reconnect is unpredictable.
    while bus.updates_asked.lock().unwrap().is_empty() {
        assert!(fresh < ASKED_IN_THE_OUTAGE + 1_000, "no request arrives after the outage");
        agent.ask_update(fresh, vec![0; 64]);
        fresh += 1;
        let _not_yet = timeout(Duration::from_millis(100), bus.update_asked.notified()).await;
    }
    let asked = bus.updates_asked.lock().unwrap().clone();
    let request = |reply: &String| reply.rsplit('.').next().unwrap().parse::<u64>().unwrap();
    assert!(
        asked.iter().all(|reply| request(reply) >= ASKED_IN_THE_OUTAGE),
        "stale requests left: {}",
        asked.len()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_says_whether_the_running_agent_reaches_the_cluster() {
    let mut bus = Bus::start(47).await;
    let terminal = Terminal::new(&bus, 47);
    terminal.activate(&bus).await;
    assert!(terminal.status().await["network"].is_null(), "no agent runs");
    let mut running = terminal.run();
    running.until("acknowledged").await;
    let network = terminal.status().await["network"].clone();
    assert!(network["connected"] == true && network["answered_seconds_ago"].is_u64(), "{network}");
    bus.stop_server();
    while terminal.status().await["network"]["connected"] != false {}
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_knows_several_servers_goes_to_the_next_when_the_first_is_gone() {
    let bus = Bus::start(45).await;
    let terminal = Terminal::new(&bus, 45);
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    terminal.with_nats(&format!("url = [\"nats://{gone}\", \"{}\"]", bus.url));
    terminal.activate(&bus).await;
    let mut running = terminal.run();
    running.until("acknowledged").await;
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_in_a_url_are_rejected_with_file_line_and_field_and_never_shown() {
    let bus = Bus::start(46).await;
    let terminal = Terminal::new(&bus, 46);
    terminal.with_nats("url = \"nats://shop:hunter2@nats.example.net\"");
    for command in [&["run"][..], &["activate", "--code", "X"], &["doctor"]] {
        let refused = terminal.command(command).await;
        let said = [refused.stdout, refused.stderr].concat();
        let said = String::from_utf8_lossy(&said).into_owned();
        assert!(
            said.contains("agent.toml") && said.contains("line 10") && said.contains("[nats] url"),
            "{said}"
        );
        assert!(!said.contains("hunter2"), "{said}");
        if command == ["run"] {
            assert_eq!(refused.status.code(), Some(2));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn activate_says_whether_a_code_without_an_answer_is_kept_or_must_be_given_again() {
    let mut bus = Bus::start(68).await;
    let terminal = Terminal::new(&bus, 68);
    let code = bus.cluster.lock().unwrap().issue_code().to_string();
    let activate = async |seconds| {
        let output = terminal.command(&["activate", "--code", &code, "--timeout", seconds]).await;
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    bus.cluster.lock().unwrap().opens_activations = false;
    let said = activate("3").await;
    let is_kept = terminal.status().await["state"]["activation_pending"] == true;
    assert_eq!(said.contains("The encrypted code is stored on flash"), is_kept, "{said}");

    bus.stop_server();
    std::fs::remove_dir_all(terminal.path("state")).unwrap();
    let said = activate("1").await;
    assert!(said.contains("neither used nor stored, so enter it again"), "{said}");

    let uid = rustix::process::getuid().as_raw();
    terminal.configure(&format!("[license]\nsocket = \"license.sock\"\nmay_activate = [{uid}]\n"));
    let mut running = terminal.run();
    running.until("started").await;
    let end_the_agent = async {
        let socket = terminal.path("license.sock");
        while !edge_agent::license::client::Client::new(&socket).state().unwrap().code_pending {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        running.terminate().await;
    };
    let (said, ()) = tokio::join!(activate("60"), end_the_agent);
    assert!(said.contains("Enter this code again") && !said.contains("keeps trying"), "{said}");
}

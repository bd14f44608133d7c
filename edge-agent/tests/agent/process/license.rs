//! Apps on the terminal ask for the license token over the socket.

use super::agent::Terminal;
use super::bus::Bus;
use edge_agent::license::client::{ClientError, ask};
use edge_agent::license::wire::Nonce;
use events::license::{LicenseRefusal, token};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

/// A terminal whose config lists this test's user for the app `player`, and another user for `radio`.
fn terminal_with_apps(bus: &Bus, seed: u64) -> (Terminal, PathBuf) {
    let terminal = Terminal::new(bus, seed);
    let uid = rustix::process::getuid().as_raw();
    terminal.configure(&format!(
        "[license]\nsocket = \"license.sock\"\n\n[license.apps]\nplayer = [{uid}]\nradio = [{}]\n",
        uid + 1
    ));
    let socket = terminal.path("license.sock");
    (terminal, socket)
}

fn raw(socket: &PathBuf, bytes: &[u8]) -> serde_json::Value {
    let mut stream = UnixStream::connect(socket).unwrap();
    // The agent disconnects a client that sends too much, even while it is still writing.
    let _hung_up = stream.write_all(bytes);
    let _done = stream.shutdown(std::net::Shutdown::Write);
    let mut answer = Vec::new();
    let _reset_after_the_line = stream.read_to_end(&mut answer);
    serde_json::from_slice(&answer).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_app_gets_its_token_with_a_proof_survives_a_restart_offline_and_others_are_refused() {
    let mut bus = Bus::start(21).await;
    let (terminal, socket) = terminal_with_apps(&bus, 21);
    let mut running = terminal.run();
    running.until("code-needed").await;
    let player = "player".parse().unwrap();
    let early = ask(&socket, &player, Nonce([1; 32])).unwrap_err();
    std::assert_matches!(early, ClientError::Refused { refused: LicenseRefusal::NoLicense, .. }, "{early}");
    terminal.activate(&bus).await;
    running.until("license-renewed").await;

    let command = ["license", "--app", "player", "--socket", socket.to_str().unwrap()];
    let shown = terminal.command(&command).await;
    assert_eq!(shown.status.code(), Some(0), "{shown:?}");
    let answer: serde_json::Value = serde_json::from_slice(&shown.stdout).unwrap();
    let key = bus.cluster.lock().unwrap().keyring.license_key().public();
    let now = bus.cluster.lock().unwrap().stamp;
    let claims = token::verify(&key, answer["token"].as_str().unwrap(), now).unwrap();
    assert_eq!(claims.device, terminal.device);

    let by_config = terminal.command(&["license", "--app", "player"]).await;
    assert_eq!(by_config.status.code(), Some(0), "the config names the socket: {by_config:?}");

    let other = ask(&socket, &"radio".parse().unwrap(), Nonce([2; 32])).unwrap_err();
    std::assert_matches!(other, ClientError::Refused { refused: LicenseRefusal::NotAllowed, .. }, "{other}");
    running.terminate().await;

    // The token is on flash, so it is available without a cluster.
    bus.stop_server();
    let mut running = terminal.run();
    running.until("started").await;
    let offline = terminal.command(&command).await;
    assert_eq!(offline.status.code(), Some(0), "{offline:?}");
    running.terminate().await;
    assert!(!socket.exists(), "the socket is gone with its agent");
    let nobody = terminal.command(&command).await;
    assert_eq!(nobody.status.code(), Some(3), "no answer is not a refusal: {nobody:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_oversized_and_too_frequent_requests_get_named_errors_and_heartbeats_continue() {
    let bus = Bus::start(22).await;
    let (terminal, socket) = terminal_with_apps(&bus, 22);
    terminal.activate(&bus).await;
    let mut running = terminal.run();
    running.until("acknowledged").await;
    let nonce = "00".repeat(32);
    for garbage in [
        "\n".to_owned(),
        "{}\n".into(),
        "\0\u{1}\n".into(),
        "x".repeat(100_000),
        format!("{{\"app\":\"player\",\"nonce\":\"{nonce}\"}}"),
    ] {
        assert_eq!(raw(&socket, garbage.as_bytes())["refused"], "MALFORMED", "{:.40}", garbage);
    }
    let player = "player".parse().unwrap();
    let outcomes: Vec<_> = (0..20).map(|at| ask(&socket, &player, Nonce([at; 32]))).collect();
    let granted = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
    assert!((4..15).contains(&granted), "{granted} of 20 hasty questions were answered");
    let hasty = |error: &ClientError| {
        matches!(error, ClientError::Refused { refused: LicenseRefusal::RateExceeded, .. })
    };
    assert!(outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).all(hasty));
    running.until("acknowledged").await;
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_socket_directory_does_not_stop_heartbeats_and_the_socket_is_created_later() {
    let bus = Bus::start(23).await;
    let (terminal, _) = terminal_with_apps(&bus, 23);
    let config = std::fs::read_to_string(terminal.path("agent.toml")).unwrap();
    terminal.write("agent.toml", &config.replace("license.sock", "run/muster/license.sock"));
    terminal.configure_top("standing_file = \"run/muster/standing.json\"");
    terminal.activate(&bus).await;
    let mut running = terminal.run();
    running.until("acknowledged").await;
    std::fs::create_dir_all(terminal.path("run/muster")).unwrap();
    let (socket, player) = (terminal.path("run/muster/license.sock"), "player".parse().unwrap());
    while !socket.exists() || !terminal.path("run/muster/standing.json").exists() {
        running.until("acknowledged").await;
    }
    ask(&socket, &player, Nonce([1; 32])).unwrap();
    running.terminate().await;

    std::fs::remove_dir_all(terminal.path("run/muster")).unwrap();
    let mut running = terminal.run();
    running.until("started").await;
    ask(&socket, &player, Nonce([2; 32])).expect("the agent makes the last folder itself");
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_the_state_cannot_be_written_hooks_run_and_apps_get_the_token_and_nothing_is_sent() {
    let bus = Bus::start(24).await;
    let (terminal, socket) = terminal_with_apps(&bus, 24);
    terminal.configure("[hooks]\nfull = [\"/bin/true\"]");
    terminal.activate(&bus).await;
    std::fs::create_dir(terminal.path("state/state.tmp")).unwrap();

    let running = terminal.run_logging(&[]);
    terminal.logged("hook finished").await;
    terminal.logged("cannot write the state").await;
    terminal.logged("connected").await;
    ask(&socket, &"player".parse().unwrap(), Nonce([1; 32])).unwrap();
    let code = bus.cluster.lock().unwrap().issue_code().to_string();
    let refused = terminal.command(&["activate", "--code", &code]).await;
    assert!(String::from_utf8_lossy(&refused.stderr).contains("cannot write to its flash"), "{refused:?}");
    running.terminate().await;
    let cluster = bus.cluster.lock().unwrap();
    assert_eq!(cluster.device(terminal.device).sessions.len(), 1, "only that of the activation");
}

//! Tests the license socket requests of the terminal's middleware, with both the Rust and C clients.

pub mod clients;

use super::agent::Terminal;
use super::bus::Bus;
use clients::{Language, Middleware, compile};
use edge_agent::license::client::ask;
use edge_agent::license::wire::{Answer, Nonce};
use events::case_notice::CaseNotice;
use events::case_number::CaseNumber;
use events::ids::Generation;
use events::license::ActivationCode;
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, Factors, FlagKind, Legitimacy, OperationKind};
use protocol::envelope::Directive;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

const WORDS: &str = "Rückruf: \"play\":true, {a\\b} ☎ 0800";
const BOTH: [Language; 2] = [Language::Rust, Language::C];

fn uid() -> u32 {
    rustix::process::getuid().as_raw()
}

/// A terminal on which the user `player` may request the token of the app with that name, and the user `screen` may
/// submit activation codes.
fn terminal(bus: &Bus, seed: u64, player: u32, screen: u32) -> Terminal {
    let terminal = Terminal::new(bus, seed);
    terminal.configure(&format!(
        "[license]\nsocket = \"license.sock\"\nmay_activate = [{screen}]\n\n[license.apps]\nplayer = [{player}]\n"
    ));
    terminal
}

fn unknown_code() -> String {
    ActivationCode::of_random(&[7; 20]).to_string()
}

async fn life_of_a_terminal(language: Language, seed: u64) {
    let mut bus = Bus::start(seed).await;
    let terminal = terminal(&bus, seed, uid(), uid());
    let client = Middleware::new(language, terminal.path("license.sock"));
    let shared = bus.cluster.clone();
    let cluster = || shared.lock().unwrap();
    assert_eq!(client.state()["error"], "NO_AGENT");

    // The terminal may have a license and only have lost its state, so the screen waits for the cluster's reply.
    cluster().opens_activations = false;
    let running = terminal.run();
    client.until(&[("why_not", "CONNECTING"), ("connected", "1"), ("ask_code", "")]);
    cluster().opens_activations = true;
    let new = client.until(&[("why_not", "NOT_ACTIVATED"), ("ask_code", "1"), ("play", "")]);
    assert_eq!(new["device"], terminal.device.to_string());
    assert_eq!(client.token("player", 1)["error"], "NO_LICENSE");

    for typed in ["", "ABC", "\"}\n{\\", &"A".repeat(20), &"Ä".repeat(300)] {
        assert_eq!(client.activate(typed)["error"], "CODE_MISTYPED", "{typed}");
    }
    assert_eq!(client.activate(&unknown_code())["code_pending"], "1");
    client.until(&[("code_refused", "CODE_REFUSED"), ("ask_code", "1"), ("code_pending", "")]);
    let code = cluster().issue_code().to_string();
    let given = client.activate(&format!(" {}\r\n", code.to_lowercase().replace('-', " ")));
    assert!(given.contains_key("code_pending") && !given.contains_key("code_refused"), "{given:?}");
    let playing = client.until(&[("play", "1"), ("why_not", ""), ("ask_code", ""), ("code_refused", "")]);
    assert_eq!([&playing["plan"], &playing["entitlements"]], ["gold", "uhd"]);

    let token = client.token("player", 2);
    let number = |text: &String| text.parse::<u64>().unwrap();
    assert_eq!(token["expires"], playing["until"]);
    let left = (number(&token["expires"]) - number(&token["at"])) / 1_000;
    assert!(number(&playing["seconds_left"]).abs_diff(left) < 120, "{playing:?}");
    let mut answer = serde_json::to_value(&token).unwrap();
    (answer["at"], answer["expires"]) = (number(&token["at"]).into(), number(&token["expires"]).into());
    let answer: Answer = serde_json::from_value(answer).unwrap();
    assert!(answer.proves(&"player".parse().unwrap(), Nonce([2; 32])));
    assert_eq!(client.token("radio", 3)["error"], "NOT_ALLOWED");

    let notice =
        CaseNotice { case: CaseNumber::of(7), kind: Some(FlagKind::Clone), until: Timestamp::from_millis(5) };
    cluster().device_mut(terminal.device).legitimacy = Legitimacy::Restricted;
    cluster().words = Some(WORDS);
    cluster().notice = Some(notice);
    let case =
        client.until(&[("why_not", "RESTRICTED"), ("play", ""), ("until", ""), ("case_reason", WORDS)]);
    assert_eq!([&case["case_number"], &case["case_kind"], &case["case_until"]], ["100-072", "clone", "5"]);
    assert_eq!(client.activate(&code)["error"], "RESTRICTED");
    cluster().device_mut(terminal.device).asks = Factors::CODE;
    client.until(&[("why_not", "RESTRICTED"), ("ask_code", "1")]);
    cluster().notice = None;
    assert_eq!(client.activate(&code)["code_pending"], "1");
    client.until(&[("play", "1"), ("ask_code", ""), ("case_number", "")]);

    cluster().device_mut(terminal.device).legitimacy = Legitimacy::Revoked;
    client.until(&[("why_not", "REVOKED")]);
    cluster().device_mut(terminal.device).legitimacy = Legitimacy::Legitimate;
    let until = client.until(&[("play", "1")])["until"].clone();
    cluster().withholds_tokens = true;
    cluster().stamp = Timestamp::from_millis(number(&until));
    client.until(&[("why_not", "EXPIRED"), ("play", "")]);
    let id = DirectiveId { generation: Generation(1), index: 900, ordinal: 0 };
    let suspension = Directive { id, kind: OperationKind::SuspendLicense, expires: Timestamp::ZERO };
    cluster().device_mut(terminal.device).directive = Some(suspension);
    client.until(&[("why_not", "NO_LICENSE"), ("ask_code", "")]);
    running.terminate().await;

    bus.stop_server();
    terminal.write("soc-serial", "another board");
    let running = terminal.run();
    client.until(&[("why_not", "HARDWARE"), ("connected", ""), ("ask_code", "")]);
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_follows_a_terminal_from_its_first_start_to_its_end() {
    life_of_a_terminal(Language::Rust, 61).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_c_library_follows_a_terminal_from_its_first_start_to_its_end() {
    life_of_a_terminal(Language::C, 62).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_gets_only_its_configured_permissions() {
    let bus = Bus::start(63).await;
    let (stranger, player) = (terminal(&bus, 63, uid() + 1, uid() + 1), terminal(&bus, 64, uid(), uid() + 1));
    let mut running = [stranger.run(), player.run()];
    for agent in &mut running {
        agent.until("code-needed").await;
    }
    for language in BOTH {
        let mut client = Middleware::new(language, stranger.path("license.sock"));
        for refused in [client.late_state(), client.activate(&unknown_code()), client.token("player", 1)] {
            assert_eq!(refused["error"], "NOT_ALLOWED", "{language:?}");
        }
        client.socket = player.path("license.sock");
        assert_eq!(client.activate(&unknown_code())["error"], "NOT_ALLOWED", "{language:?}");
        assert_eq!(client.state()["ask_code"], "1", "{language:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_or_malformed_client_gets_an_error_and_another_client_of_its_user_is_served() {
    let bus = Bus::start(65).await;
    let terminal = terminal(&bus, 65, uid(), uid());
    let other = Middleware::new(Language::C, terminal.path("license.sock"));
    let mut running = terminal.run();
    running.until("code-needed").await;
    let refusal = |stream: &UnixStream| {
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        let answer: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert!(answer["explained"].is_string(), "{line}");
        answer["refused"].as_str().unwrap().to_owned()
    };
    for nonsense in [r#"{"ask":"root"}"#, r#"{"ask":"activate"}"#, r#"{"ask":"state","uid":0}"#, "\u{0}"] {
        let mut stream = UnixStream::connect(&other.socket).unwrap();
        writeln!(stream, "{nonsense}").unwrap();
        assert_eq!(refusal(&stream), "MALFORMED", "{nonsense}");
    }
    let hanging: Vec<_> = (0..40).map(|_| UnixStream::connect(&other.socket).unwrap()).collect();
    assert_eq!(other.state()["ask_code"], "1");
    let mut refusals: Vec<_> = hanging.iter().map(refusal).collect();
    refusals.sort();
    refusals.dedup();
    assert_eq!(refusals, ["MALFORMED", "UNAVAILABLE"]);
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_clients_end_with_a_named_error_if_something_else_listens_on_the_socket() {
    let bus = Bus::start(66).await;
    let terminal = terminal(&bus, 66, uid(), uid());
    terminal.activate(&bus).await;
    let mut running = terminal.run();
    running.until("started").await;
    let recorded = ask(&terminal.path("license.sock"), &"player".parse().unwrap(), Nonce([1; 32])).unwrap();
    let recorded = serde_json::to_string(&recorded).unwrap() + "\n";
    let newer = r#"{"later":{"play":true,"a":["}"]},"play":false,"why_not":"MOON","ask_code":true,"code_pending":false,"connected":true}"#;

    for language in BOTH {
        let socket = terminal.path(&format!("{language:?}.sock"));
        let listener = UnixListener::bind(&socket).unwrap();
        let mut client = Middleware::new(language, socket);
        let answering = |answer: &str| {
            let (listener, answer) = (listener.try_clone().unwrap(), answer.to_owned());
            std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                let _gone = stream.read(&mut [0; 256]).and_then(|_| stream.write_all(answer.as_bytes()));
            });
        };
        for wrong in ["hello\n", "{}\n", "{\"play\":true", "{\"refused\":\"\\\n", &"[".repeat(100_000)] {
            answering(wrong);
            assert_eq!(client.state()["error"], "BAD_ANSWER", "{language:?}: {wrong:.20}");
            answering(wrong);
            assert_eq!(client.token("player", 1)["error"], "BAD_ANSWER", "{language:?}: {wrong:.20}");
        }
        answering("");
        assert_eq!(client.state()["error"], "NO_AGENT");
        answering(&format!("{newer}\n"));
        assert_eq!(client.state().into_keys().collect::<Vec<_>>(), ["ask_code", "connected", "why_not"]);
        answering(&recorded);
        assert!(client.token("player", 1).contains_key("token"), "{language:?}");
        if client.checks_proofs {
            answering(&recorded);
            assert_eq!(client.token("player", 2)["error"], "BAD_PROOF", "{language:?}");
        }

        client.time_limit = Duration::from_millis(200);
        let dripping = listener.try_clone().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = dripping.accept().unwrap();
            while stream.write_all(b" ").is_ok() {
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        assert_eq!(client.state()["error"], "TIMEOUT", "{language:?}: an answer without end");
        assert_eq!(client.state()["error"], "TIMEOUT", "{language:?}: no answer");
    }
}

/// Only root can start a program as another user.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_asks_for_the_code_until_it_is_right_and_then_plays() {
    let bus = Bus::start(67).await;
    let user = if uid() == 0 { 65_534 } else { uid() };
    let terminal = terminal(&bus, 67, user + 1, user);
    std::fs::set_permissions(terminal.folder.path(), std::fs::Permissions::from_mode(0o711)).unwrap();
    compile("examples/c/screen.c", &terminal.path("screen"), &[]).unwrap();
    let mut running = terminal.run();
    running.until("started").await;
    let mut screen = Command::new(terminal.path("screen"));
    screen.arg(terminal.path("license.sock")).uid(user).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut screen = screen.spawn().unwrap();
    let code = bus.cluster.lock().unwrap().issue_code();
    write!(screen.stdin.take().unwrap(), "12345\n{}\n{code}\n", unknown_code()).unwrap();
    let output = screen.wait_with_output().unwrap();
    let shown = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<_> = shown.lines().filter(|line| !line.starts_with("Please type")).collect();
    assert!(output.status.success() && lines.len() == 3, "{shown}");
    assert_eq!(lines[0], "CODE_MISTYPED: an activation code has 21 letters and digits, got 5");
    assert_eq!(lines[1], "That code was refused (CODE_REFUSED).");
    assert!(lines[2].starts_with("Playing, for "), "{shown}");
    running.terminate().await;
}

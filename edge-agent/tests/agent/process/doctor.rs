//! Tests that `doctor` reports each problem with its code, and changes nothing.

use super::agent::Terminal;
use super::bus::{Bus, StrictServer};
use events::identity::key::SigningKey;
use events::time::Timestamp;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

/// Runs `doctor`, and returns the codes of all warnings and problems, and the exit code.
async fn ailments(terminal: &Terminal, extra: &[&str]) -> (BTreeSet<String>, i32) {
    let output = terminal.command(&[&["doctor"], extra].concat()).await;
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one JSON document");
    let findings = report["findings"].as_array().unwrap().iter();
    let ill = findings.filter(|finding| finding["level"] != "fine");
    let codes = ill.map(|finding| {
        assert!(!finding["advice"].as_str().unwrap().is_empty(), "{finding}");
        finding["code"].as_str().unwrap().to_owned()
    });
    (codes.collect(), output.status.code().unwrap())
}

fn chmod(terminal: &Terminal, name: &str, mode: u32) {
    std::fs::set_permissions(terminal.path(name), std::fs::Permissions::from_mode(mode)).unwrap();
}

fn set(codes: &[&str]) -> BTreeSet<String> {
    codes.iter().map(|code| (*code).to_owned()).collect()
}

/// A terminal whose only flaw is that it is a directory on a development machine.
async fn healthy(bus: &Bus, seed: u64) -> Terminal {
    let terminal = Terminal::new(bus, seed);
    for name in ["lot.firmware.json", "cluster.json", "agent.toml"] {
        chmod(&terminal, name, 0o600);
    }
    terminal.activate(bus).await;
    terminal
}

/// Removes the results that depend on which file system the test directory is on.
fn without_place(mut codes: BTreeSet<String>) -> BTreeSet<String> {
    for place in ["STATE_IN_IMAGE", "STATE_VOLATILE", "STATE_IN_SLOT"] {
        codes.remove(place);
    }
    codes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healthy_terminal_has_only_the_findings_of_a_development_machine() {
    let bus = Bus::start(31).await;
    let terminal = healthy(&bus, 31).await;
    let mut running = terminal.run();
    running.until("acknowledged").await;
    let (codes, _) = ailments(&terminal, &[]).await;
    assert_eq!(without_place(codes), set(&["OTP_IS_A_FILE", "APPS_OFF", "TRUST_OFF", "UPDATE_OFF"]));
    running.terminate().await;
    let (codes, _) = ailments(&terminal, &[]).await;
    assert_eq!(
        without_place(codes),
        set(&["OTP_IS_A_FILE", "APPS_OFF", "TRUST_OFF", "UPDATE_OFF", "AGENT_NOT_RUNNING"])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fast_clock_does_not_expire_a_lease_while_the_cluster_is_reachable() {
    let bus = Bus::start(29).await;
    let now = bus.cluster.lock().unwrap().stamp.as_millis();
    bus.cluster.lock().unwrap().stamp = Timestamp::from_millis(now - 30 * 86_400_000);
    let terminal = healthy(&bus, 29).await;
    assert!(ailments(&terminal, &[]).await.0.contains("CLOCK_DIFFERS"));
    let mut running = terminal.run();
    running.until("acknowledged").await;
    let (codes, _) = ailments(&terminal, &[]).await;
    assert!(!codes.iter().any(|code| code.starts_with("LICENSE")), "{codes:?}");
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_accepts_a_record_file_with_a_kernel_secret_but_reports_a_fixed_card_number() {
    let bus = Bus::start(30).await;
    let terminal = Terminal::new(&bus, 30);
    let config = std::fs::read_to_string(terminal.path("agent.toml")).unwrap();
    let config = config.replace("= \"emmc-cid\"", "= \"/sys/block/mmcblk9/device/cid\"");
    // A file that every kernel has, with more than 32 bytes.
    for (secret, is_file) in [("/sys/devices/system/cpu/modalias", false), ("otp.bin", true)] {
        let seed = format!("[otp]\nprofile = \"seed\"\nfuse_secret = \"{secret}\"");
        terminal.write("agent.toml", &config.replace("[otp]", &seed));
        let (codes, _) = ailments(&terminal, &[]).await;
        assert_eq!(codes.contains("OTP_IS_A_FILE"), is_file, "{codes:?}");
        assert!(codes.contains("COMPONENT_PATH_UNSTABLE"), "{codes:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_from_another_terminal_and_copied_state_are_detected() {
    let bus = Bus::start(32).await;
    let (one, other) = (healthy(&bus, 32).await, healthy(&bus, 33).await);
    for name in ["state.a", "state.b", "home"] {
        let (from, to) = (one.path(&format!("state/{name}")), other.path(&format!("state/{name}")));
        let _ = std::fs::remove_file(&to);
        if from.exists() {
            std::fs::copy(from, to).unwrap();
        }
    }
    let (codes, exit) = ailments(&other, &[]).await;
    assert!(codes.contains("STATE_OTHER_DEVICE") && codes.contains("STATE_COPIED"), "{codes:?}");
    assert_eq!(exit, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_hardware_loose_permissions_missing_hooks_and_retired_keys_have_their_own_codes() {
    let bus = Bus::start(34).await;
    let terminal = healthy(&bus, 34).await;
    let mut newest = bus.cluster.lock().unwrap().keyring.public();
    newest.cluster_key.id += 1;
    terminal.write("newest.json", &serde_json::to_string(&newest).unwrap());
    chmod(&terminal, "lot.firmware.json", 0o644);
    terminal.write("soc-serial", "another board");
    std::fs::remove_file(terminal.path("board-serial")).unwrap();
    let key = SigningKey::from_bytes(&[1; 48]).unwrap().public();
    let key: String = key.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    terminal.configure(&format!(
        "[hooks]\nfull = [\"/nonexistent/hook\"]\n[update]\nkeys = [\"{key}\"]\nca_file = \"/nonexistent/ca.pem\"\n\
         install = {{ raw = [\"/nonexistent/install\"] }}\n"
    ));
    let newest = terminal.path("newest.json");
    let (codes, exit) = ailments(&terminal, &["--newest-cluster", newest.to_str().unwrap()]).await;
    for expected in [
        "PERMISSIONS_TOO_WIDE",
        "BOOT_CHECK_RESTRICTED",
        "COMPONENT_UNREADABLE",
        "HOOK_UNUSABLE",
        "UPDATE_HOOK_UNUSABLE",
        "UPDATE_CERTIFICATES",
        "CLUSTER_KEY_RETIRED",
    ] {
        assert!(codes.contains(expected), "{expected} is not among {codes:?}");
    }
    assert_eq!(exit, 7);
    terminal.write("agent.toml", "region = 7");
    assert_eq!(ailments(&terminal, &[]).await, (set(&["CONFIG_INVALID"]), 7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_server_and_a_region_without_nodes_give_different_findings() {
    let mut bus = Bus::start(35).await;
    let terminal = healthy(&bus, 35).await;
    let config = std::fs::read_to_string(terminal.path("agent.toml")).unwrap();
    terminal.write("agent.toml", &config.replace("region = \"eu\"", "region = \"mars\""));
    let (codes, _) = ailments(&terminal, &[]).await;
    assert!(codes.contains("NATS_NO_NODE"), "{codes:?}");
    bus.stop_server();
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("NATS_UNREACHABLE"), "{codes:?}");
    assert_eq!(exit, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn root_owned_state_files_are_reported_even_when_run_as_root_and_agent_owned_files_are_not() {
    let bus = Bus::start(36).await;
    let terminal = healthy(&bus, 36).await;
    let give_away = |name: &str| std::os::unix::fs::chown(terminal.path(name), Some(54_321), None);
    if give_away("state").is_err() {
        // This test requires root.
        return;
    }
    for file in std::fs::read_dir(terminal.path("state")).unwrap() {
        give_away(&format!("state/{}", file.unwrap().file_name().display())).unwrap();
    }
    let (codes, _) = ailments(&terminal, &[]).await;
    assert!(!codes.contains("PERMISSIONS_TOO_WIDE") && !codes.contains("STATE_OTHER_OWNER"), "{codes:?}");
    std::os::unix::fs::chown(terminal.path("state/lock"), Some(0), None).unwrap();
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("STATE_OTHER_OWNER"), "{codes:?}");
    assert_eq!(exit, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_that_has_run_out_is_a_problem() {
    let bus = Bus::start(38).await;
    bus.cluster.lock().unwrap().lease_millis = 2_000;
    let terminal = healthy(&bus, 38).await;
    let expires = async { while !ailments(&terminal, &[]).await.0.contains("LICENSE_EXPIRED") {} };
    tokio::time::timeout(std::time::Duration::from_mins(1), expires).await.unwrap();
    assert_eq!(ailments(&terminal, &[]).await.1, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_known_error_of_the_clock_does_not_end_the_lease_of_a_stopped_agent() {
    let bus = Bus::start(37).await;
    // Set the cluster's time so far back that this machine's clock is more than a lease ahead.
    bus.cluster.lock().unwrap().stamp = Timestamp::from_millis(1_700_000_000_000);
    let terminal = healthy(&bus, 37).await;
    let (codes, _) = ailments(&terminal, &[]).await;
    assert!(codes.contains("CLOCK_DIFFERS") && !codes.contains("LICENSE_EXPIRED"), "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_differs_from_sealed_answers_and_tickets_is_found() {
    let bus = Bus::start(38).await;
    {
        let mut cluster = bus.cluster.lock().unwrap();
        cluster.stamp = cluster.stamp.plus_millis(30 * 86_400_000);
    }
    let terminal = healthy(&bus, 38).await;
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("CLOCK_BEHIND") && codes.contains("CLOCK_DIFFERS"), "{codes:?}");
    assert_eq!(exit, 7);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blank_and_unreadable_otp_memory_have_their_own_codes() {
    let bus = Bus::start(39).await;
    let terminal = healthy(&bus, 39).await;
    let burned = std::fs::read(terminal.path("otp.bin")).unwrap();
    for blank in [0, 0xff] {
        std::fs::write(terminal.path("otp.bin"), vec![blank; burned.len()]).unwrap();
        let (codes, exit) = ailments(&terminal, &[]).await;
        assert!(codes.contains("OTP_BLANK") && exit == 7, "{codes:?}");
    }
    std::fs::remove_file(terminal.path("otp.bin")).unwrap();
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("OTP_UNREADABLE") && exit == 7, "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_torn_state_copy_is_a_warning_and_two_are_reported_as_lost_state() {
    let bus = Bus::start(40).await;
    let terminal = healthy(&bus, 40).await;
    for copy in ["state/state.a", "state/state.b"] {
        assert!(terminal.path(copy).exists(), "{copy}");
    }
    terminal.write("state/state.a", "torn");
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("STATE_DAMAGED") && !codes.contains("STATE_LOST") && exit == 0, "{codes:?}");
    terminal.write("state/state.b", "torn too");
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("STATE_LOST") && exit == 7, "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_cluster_file_and_a_license_that_its_keys_do_not_verify_are_reported() {
    let bus = Bus::start(41).await;
    let terminal = healthy(&bus, 41).await;
    let mut other = bus.cluster.lock().unwrap().keyring.public();
    other.license_key = SigningKey::from_bytes(&[1; 48]).unwrap().public();
    terminal.write("cluster.json", &serde_json::to_string(&other).unwrap());
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("LICENSE_NOT_AUTHENTIC") && exit == 7, "{codes:?}");
    terminal.write("cluster.json", "{}");
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("CLUSTER_FILE_INVALID") && exit == 7, "{codes:?}");
}

const CONFINED: &str = r#"
authorization { users: [
  { user: terminal, password: right, permissions: { publish: "elsewhere.>", subscribe: "_INBOX_>" } }
] }
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_login_missing_permissions_and_an_unreadable_password_give_different_findings() {
    let bus = Bus::start(42).await;
    let terminal = healthy(&bus, 42).await;
    let server = StrictServer::start(CONFINED).await;
    let login = |password: &str| format!("url = \"{}\"\nuser = \"terminal\"\n{password}", server.url);
    terminal.with_nats(&login("password = \"hunter2\""));
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("NATS_REFUSED") && exit == 7, "{codes:?}");
    let config = std::fs::read_to_string(terminal.path("agent.toml")).unwrap();
    terminal.write("agent.toml", &config.replace("password = \"hunter2\"", "password = \"right\""));
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("NATS_FORBIDDEN") && exit == 7, "{codes:?}");
    terminal.write("agent.toml", &config.replace("password = \"hunter2\"", "password_file = \"not-there\""));
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("NATS_PASSWORD_UNREADABLE") && exit == 7, "{codes:?}");
    assert!(!codes.contains("NATS_UNREACHABLE"), "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_server_is_checked_and_an_unreachable_one_is_tolerated_while_another_responds() {
    let bus = Bus::start(43).await;
    let terminal = healthy(&bus, 43).await;
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    terminal.with_nats(&format!("url = [\"nats://{gone}\", \"{}\"]", bus.url));
    let output = terminal.command(&["doctor"]).await;
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let of = |code: &str| {
        let findings = report["findings"].as_array().unwrap().iter();
        findings.filter(|finding| finding["code"] == code).cloned().collect::<Vec<_>>()
    };
    let (unreachable, answered) = (of("NATS_UNREACHABLE"), of("NATS_ANSWERED"));
    assert_eq!((unreachable.len(), answered.len()), (1, 1), "{report}");
    assert_eq!(unreachable[0]["level"], "warning");
    assert!(unreachable[0]["about"].as_str().unwrap().contains(&gone.to_string()), "{report}");
    assert_eq!(output.status.code(), Some(0), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_checks_the_output_files_and_the_offer_url() {
    let bus = Bus::start(44).await;
    let terminal = healthy(&bus, 44).await;
    terminal.configure_top("traces_file = \"spans.jsonl\"\nstanding_file = \"not-there/standing.json\"");
    let key = SigningKey::from_bytes(&[1; 48]).unwrap().public();
    let key: String = key.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    terminal.configure(&format!(
        "[update]\nkeys = [\"{key}\"]\noffer_url = \"http://{gone}/offer\"\ninstall = {{ raw = [\"/bin/true\"] }}\n"
    ));
    let (codes, exit) = ailments(&terminal, &[]).await;
    assert!(codes.contains("FILE_UNWRITABLE") && exit == 7, "{codes:?}");
    assert!(codes.contains("UPDATE_OFFER_UNREACHABLE"), "{codes:?}");
    std::fs::create_dir(terminal.path("not-there")).unwrap();
    let (codes, _) = ailments(&terminal, &[]).await;
    assert!(!codes.contains("FILE_UNWRITABLE"), "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_that_was_never_activated_gets_advice_about_its_license() {
    let bus = Bus::start(47).await;
    let terminal = Terminal::new(&bus, 47);
    let mut running = terminal.run();
    running.until("code-needed").await;
    running.terminate().await;
    let (codes, _) = ailments(&terminal, &[]).await;
    assert!(codes.contains("NOT_ACTIVATED") && codes.contains("LICENSE_NONE"), "{codes:?}");
}

//! Tests a terminal's life cycle: boot check, activation, crash, resume, status and shutdown.

use super::agent::Terminal;
use super::bus::Bus;
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use protocol::envelope::Directive;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_boots_activates_sends_heartbeats_survives_kills_and_shows_its_status() {
    let bus = Bus::start(1).await;
    let terminal = Terminal::new(&bus, 1);

    let check = terminal.command(&["boot-check"]).await;
    assert_eq!(check.status.code(), Some(0), "{check:?}");
    let status = terminal.status().await;
    assert_eq!(status["running"], false);
    assert!(status["state"].is_null(), "a boot check writes no state");

    let code = bus.cluster.lock().unwrap().issue_code();
    terminal.write("code.txt", &format!("{code}\n"));
    let code_file = terminal.path("code.txt");
    let activated = terminal.command(&["activate", "--code-file", code_file.to_str().unwrap()]).await;
    assert_eq!(activated.status.code(), Some(0), "{activated:?}");
    assert_eq!(bus.cluster.lock().unwrap().owner_of(&code), Some(terminal.device));

    let mut running = terminal.run();
    let first = running.until("acknowledged").await;
    assert_eq!(first["sequence"], 1);
    for _ in 0..3 {
        running.child.kill().await.unwrap();
        running = terminal.run();
        let next = running.until("acknowledged").await;
        assert!(next["epoch"].as_u64() > first["epoch"].as_u64(), "every start takes a new epoch");
    }

    let status = terminal.status().await;
    let summary = &status["state"];
    assert_eq!(summary["device"], terminal.device.to_string());
    assert_eq!(summary["boot_count"], 5);
    assert_eq!(summary["licensed"], true);
    assert_eq!(status["running"], true);
    running.terminate().await;

    let cluster = bus.cluster.lock().unwrap();
    let device = cluster.device(terminal.device);
    assert!(device.fork.is_none() && !device.cloned);
    let nothing_wrong = |condition: u8| condition & !condition::KNOWS_PLANS == 0;
    assert!(device.bodies.iter().all(|body| body.firmware == 7 && nothing_wrong(body.condition)));
    let prefix = format!("_INBOX_{}.", terminal.device);
    assert!(bus.replies.lock().unwrap().iter().all(|reply| reply.starts_with(&prefix)), "rule 13");
    assert!(!bus.traceparents.lock().unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_is_passed_to_the_running_agent_and_a_second_agent_is_locked_out() {
    let bus = Bus::start(2).await;
    let terminal = Terminal::new(&bus, 2);
    let mut running = terminal.run();
    running.until("code-needed").await;

    let second = terminal.command(&["run"]).await;
    assert_eq!(second.status.code(), Some(6), "{second:?}");

    let guess = terminal.command(&["activate", "--code", "AAAAA-AAAAA-AAAAA-AAAAA-A"]).await;
    assert_eq!(guess.status.code(), Some(2), "a typing error is found before anything is asked: {guess:?}");

    let code = bus.cluster.lock().unwrap().issue_code();
    let activated = terminal.command(&["activate", "--code", &code.to_string().to_lowercase()]).await;
    assert_eq!(activated.status.code(), Some(0), "{activated:?}");
    running.until("acknowledged").await;

    let other = events::license::ActivationCode::generate(&mut edge_agent::platform::entropy::Entropy);
    let refused = terminal.command(&["activate", "--code", &other.to_string()]).await;
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stdout).contains("CODE_REFUSED"), "{refused:?}");
    // The existing session continues.
    running.until("acknowledged").await;
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directive_of_a_later_version_is_reported_and_the_heartbeats_go_on() {
    const LATER: u8 = 200;
    let bus = Bus::start(7).await;
    let terminal = Terminal::new(&bus, 7);
    terminal.activate(&bus).await;
    let mut running = terminal.run();
    running.until("acknowledged").await;
    {
        let mut cluster = bus.cluster.lock().unwrap();
        let id = DirectiveId { generation: Generation(1), index: 100, ordinal: 0 };
        let directive = Directive { id, kind: OperationKind::Restrict, expires: Timestamp::ZERO };
        cluster.device_mut(terminal.device).directive = Some(directive);
        cluster.later_operation = Some(LATER);
    }
    assert_eq!(running.until("directive-unknown").await["operation"], LATER);
    let last = running.until("acknowledged").await;
    assert!(running.until("acknowledged").await["sequence"].as_u64() > last["sequence"].as_u64());
    assert_eq!(terminal.status().await["state"]["restricted"], false);
    running.terminate().await;
}

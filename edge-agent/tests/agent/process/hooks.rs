//! Tests the vendor's hooks and `standing_file`.

use super::agent::Terminal;
use super::bus::Bus;
use events::case_notice::CaseNotice;
use events::case_number::CaseNumber;
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, Legitimacy, OperationKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Configures hooks that append their input to `told`.
fn with_hooks(terminal: &Terminal) {
    let [told, heard] = ["told", "heard"].map(|name| terminal.path(name));
    for pipe in [&told, &heard] {
        rustix::fs::mkfifoat(rustix::fs::CWD, pipe, rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR).unwrap();
    }
    let script = format!(
        "echo $MUSTER_HOOK $MUSTER_LEGITIMACY$MUSTER_DIRECTIVE$MUSTER_NOTICE $0 > {}; cat {}",
        told.display(),
        heard.display()
    );
    let hook = |name: &str| format!("{name} = [\"/bin/sh\", \"-c\", \"{script}\", \"the {name} hook\"]\n");
    let hooks: String = ["full", "restricted", "update", "notify"].map(hook).concat();
    terminal.configure(&format!("[hooks]\n{hooks}"));
    terminal.configure_top("standing_file = \"standing.json\"");
}

/// Returns the next hook's output. Reading the pipe blocks until a hook writes, and the hook exits only after the read.
async fn next_told(terminal: &Terminal) -> String {
    let told = tokio::fs::read_to_string(terminal.path("told")).await.unwrap();
    tokio::fs::write(terminal.path("heard"), "").await.unwrap();
    told
}

fn standing(file: &Path) -> serde_json::Value {
    assert_eq!(std::fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o644);
    serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hooks_and_the_standing_file_report_the_terminal_status_and_offered_updates() {
    let bus = Bus::start(23).await;
    let terminal = Terminal::new(&bus, 23);
    with_hooks(&terminal);
    terminal.activate(&bus).await;
    let file = terminal.path("standing.json");
    let mut running = terminal.run();
    assert_eq!(next_told(&terminal).await, "full legitimate the full hook\n");
    running.until("acknowledged").await;
    assert_eq!(standing(&file)["standing"], "full");
    assert_eq!(standing(&file)["device"], terminal.device.to_string());

    let offer = protocol::envelope::Directive {
        id: DirectiveId { generation: Generation(1), index: 900, ordinal: 2 },
        kind: OperationKind::OfferUpdate,
        expires: Timestamp::ZERO,
    };
    bus.cluster.lock().unwrap().device_mut(terminal.device).directive = Some(offer);
    assert_eq!(next_told(&terminal).await, "update 1.900.2 the update hook\n");

    bus.cluster.lock().unwrap().device_mut(terminal.device).legitimacy = Legitimacy::Restricted;
    assert_eq!(next_told(&terminal).await, "restricted restricted the restricted hook\n");
    assert_eq!(standing(&file)["standing"], "restricted");

    // The number of the case comes with a later verdict.
    let notice = CaseNotice { case: CaseNumber::of(7), kind: None, until: Timestamp::ZERO };
    {
        let mut cluster = bus.cluster.lock().unwrap();
        cluster.notice = Some(notice);
        cluster.device_mut(terminal.device).directive = None;
    }
    assert_eq!(next_told(&terminal).await, "restricted restricted the restricted hook\n");
    assert_eq!(next_told(&terminal).await, "notify case the notify hook\n");
    assert_eq!(standing(&file)["case"]["number"], notice.case.to_string());
    running.terminate().await;

    // The next boot reports the case again before it contacts the cluster. Like a real cluster, the model must issue no
    // token, because that would end the case.
    bus.cluster.lock().unwrap().withholds_tokens = true;
    let running = terminal.run();
    assert_eq!(next_told(&terminal).await, "restricted restricted the restricted hook\n");
    assert_eq!(next_told(&terminal).await, "notify case the notify hook\n");
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hook_notify_says_when_the_screen_must_ask_for_the_code() {
    let bus = Bus::start(24).await;
    let terminal = Terminal::new(&bus, 24);
    with_hooks(&terminal);
    let running = terminal.run();
    assert!(next_told(&terminal).await.starts_with("full "));
    assert_eq!(next_told(&terminal).await, "notify code the notify hook\n");
    running.terminate().await;
}

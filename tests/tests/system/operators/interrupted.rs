//! Commands that write a file and then tell the cluster are interrupted between the two.

use super::{Operator, PATIENCE, text};
use nodes_client::context::Context;
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::{Command, Stdio};
use tokio::net::TcpListener;

/// Runs a command against a node that never responds, and sends the signal once the command is waiting for it. Returns
/// the command's output.
async fn interrupt(who: &Operator, arguments: &[&str], signal: Signal) -> String {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut context = Context::load(Some(Path::new(&who.context))).unwrap();
    // Each URL takes a few seconds to time out, so that the signal arrives in time even on a busy machine.
    context.apis = vec![format!("https://{}", silent.local_addr().unwrap()); 10];
    context.save(&who.dir.join("silent.json")).unwrap();
    let mut command = Command::new(tests::muster());
    command.args(arguments).args(["--context", "silent.json"]).current_dir(&who.dir);
    let running = command.stderr(Stdio::piped()).spawn().unwrap();
    let _waits = tokio::time::timeout(PATIENCE, silent.accept()).await.unwrap();
    kill_process(Pid::from_child(&running), signal).unwrap();
    let ended = running.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert_eq!(ended.status.code(), Some(130), "{said}");
    said
}

pub(super) async fn each_command_says_how_to_go_on(who: &Operator) {
    for (file, signal) in [("int.csv", Signal::INT), ("term.csv", Signal::TERM)] {
        let issue = ["code", "issue", "--count", "2", "--out", file, "--order", "Kim's order"];
        let said = interrupt(who, &issue, signal).await;
        let again =
            format!(r"`muster code issue --resume {file} '--order=Kim'\''s order' --context silent.json`");
        assert!(said.contains("not be valid yet") && said.contains(&again), "{said}");
        let anew = who.run(&format!("code issue --count 2 --out {file}"));
        assert!(anew.code == 1 && anew.stderr.contains("--resume"), "{}", anew.stderr);

        who.json(&format!("code issue --resume {file}"));
        let code = provisioning::codes::read_codes(&who.dir.join(file)).unwrap()[0].to_string();
        let api = nodes_client::Api::of(&Context::load(Some(Path::new(&who.context))).unwrap()).unwrap();
        let found: serde_json::Value =
            api.look_up("/v1/codes/find", &serde_json::json!({ "code": code })).await.unwrap();
        assert_eq!(text(&found["reference"]), "Kim's order");
        assert!(!who.dir.join(format!("{file}.unsent")).exists());
    }

    who.json("keys create --dir second");
    let create =
        ["lot", "create", "--factory", "second", "--sku", "box", "--require", "soc-serial", "--register"];
    let said = interrupt(who, &create, Signal::INT).await;
    assert!(said.contains("`muster lot register second/lots/lot_"), "{said}");
}

//! Tests operator control of a rollout. It starts with a group in which one terminal fails and one defers. Once the
//! cause is fixed, it continues without a new signature.

use crate::support::{muster, muster_json};
use crate::update::{RolloutCommands, prepare_terminal, serve_unless};
use ops_demo::agents::AgentHome;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tests::wait::until;

/// Installs a hook that fails while a file `full` exists next to the agent's config, and defers while `sale` exists.
fn prepare(home: &AgentHome, public_key: &str) -> PathBuf {
    let folder = home.config().parent().unwrap().to_owned();
    prepare_terminal(&home.config(), public_key);
    let script = format!(
        "#!/bin/sh\ncd {0}\nif [ -e full ]; then echo 'slot B: no space left' >&2; exit 1; fi\n\
         if [ -e sale ]; then echo 'a sale is open'; exit 75; fi\n\
         sed -i \"s/^firmware = .*/firmware = $MUSTER_UPDATE_FIRMWARE/\" agent.toml\n",
        folder.display()
    );
    let hook = folder.join("install.sh");
    fs::write(&hook, script).unwrap();
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
    let text = fs::read_to_string(home.config()).unwrap();
    let text = text.replace("retry_first_ms = 50", "retry_first_ms = 200\nnot_now_ms = 300");
    fs::write(home.config(), text).unwrap();
    folder
}

fn devices(dir: &Path, rollout: &str) -> Value {
    muster_json(dir, &["rollout", "status", "--devices", rollout, "--context", "context.json"])
}

fn of<'a>(found: &'a Value, device: &str) -> &'a Value {
    let all = found["devices"].as_array().unwrap();
    all.iter().find(|found| found["device"] == device).unwrap_or_else(|| panic!("{device} is not in {found}"))
}

#[tokio::test]
async fn a_rollout_starts_with_a_group_shows_failure_reasons_and_continues_without_a_new_signature() {
    let mut staged = tests::staged_on(1, &tests::programs(), 3).await;
    let dir = staged.dir.path().to_owned();
    let context = ["--context", "context.json"];
    let keys = muster_json(&dir, &["keys", "create", "--update-key", "--dir", "updates"]);
    let mut folders = Vec::new();
    for (home, running) in &mut staged.stage.agents {
        running.stop().await.unwrap();
        folders.push(prepare(home, keys["public_key"].as_str().unwrap()));
        *running = home.run().unwrap();
    }
    let ids: Vec<_> =
        staged.stage.burned.terminals.iter().take(3).map(|terminal| terminal.device.to_string()).collect();
    let [full, busy, last] = &ids[..] else { panic!("{ids:?}") };
    fs::write(folders[0].join("full"), "").unwrap();
    fs::write(folders[1].join("sale"), "").unwrap();
    let group = ["rollout", "group", "lab", "--add", full, "--add", busy];
    muster_json(&dir, &[&group[..], &context].concat());

    let artifact = vec![7; 10_000];
    let is_missing = Arc::new(AtomicBool::new(true));
    let server = serve_unless(is_missing.clone(), artifact.clone());
    let desk = RolloutCommands { dir: &dir, lot: staged.stage.burned.lot.to_string() };
    let plan = ["--first-group", "lab", "--first-for", "1s", "--failure", "1000", "--window", "00:00-24:00"];
    let rollout = desk.offer_with(2, &artifact, &server.url, &plan);

    // The artifact is not on its server yet. The operator sees that, and nothing fails.
    let reason = "cannot download from 127.0.0.1: the server answered 404";
    until("the reason in the status", || {
        let status = muster(&dir, &[&["rollout", "status", &rollout][..], &context].concat());
        status.stdout.contains(&format!("2 {reason}")).then_some(())
    })
    .await;
    let found = devices(&dir, &rollout);
    assert_eq!(of(&found, full)["state"], "pending", "{found}");
    assert_eq!(of(&found, full)["words"], format!("agent: {reason}"), "{found}");
    is_missing.store(false, Ordering::SeqCst);

    let found = until("both answers", || {
        let found = devices(&dir, &rollout);
        (of(&found, full)["state"] == "failed" && of(&found, busy)["state"] == "not_now").then_some(found)
    })
    .await;
    assert_eq!(of(&found, full)["words"], "slot B: no space left", "{found}");
    assert_eq!(of(&found, full)["failure"], "HOOK_FAILED", "{found}");
    assert_eq!(of(&found, busy)["words"], "a sale is open", "{found}");
    assert_eq!(of(&found, last)["state"], "waiting", "{found}");

    assert_eq!(desk.status(&rollout)["cannot_download"], Value::Null);

    // One of two terminals failed, so the rollout cannot continue by itself, and its status says what to do.
    let advice = format!("muster rollout retry {rollout}");
    until("the advice to retry", || {
        let status = muster(&dir, &[&["rollout", "status", &rollout][..], &context].concat());
        status.stdout.contains(&advice).then_some(())
    })
    .await;

    fs::remove_file(folders[0].join("full")).unwrap();
    fs::remove_file(folders[1].join("sale")).unwrap();
    let because = ["--reason", "the log partition is smaller now"];
    muster_json(&dir, &[&["rollout", "retry", &rollout][..], &because, &context].concat());
    for index in [0, 1] {
        until("a hook that works", || {
            fs::read_to_string(folders[index].join("agent.toml"))
                .unwrap()
                .contains("firmware = 2")
                .then_some(())
        })
        .await;
    }
    assert_eq!(of(&devices(&dir, &rollout), last)["state"], "waiting");

    muster_json(&dir, &[&["rollout", "push", &rollout][..], &because, &context].concat());
    until("the last one", || {
        fs::read_to_string(folders[2].join("agent.toml")).unwrap().contains("firmware = 2").then_some(())
    })
    .await;
    // Restart the agents, as after an installation.
    for (home, running) in &mut staged.stage.agents {
        running.stop().await.unwrap();
        *running = home.run().unwrap();
    }
    let status =
        until("all results", || Some(desk.status(&rollout)).filter(|view| view["installed"] == 3)).await;
    assert_eq!(status["stalled"], Value::Null, "{status}");
    let found = devices(&dir, &rollout);
    assert!(ids.iter().all(|device| of(&found, device)["state"] == "installed"), "{found}");
}

//! Tests a software update end to end: a signed offer, real nodes, a real agent, and a server that drops the connection
//! mid-download.

use crate::support::{muster, muster_json};
use events::ids::GATE;
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use testkit::http;
use tests::wait::until;

const CUT_AFTER: usize = 300_000;

/// Serves `bytes` under any path; the first answer ends early.
pub(crate) struct Server {
    pub(crate) url: String,
    /// The start offset of each request.
    asked: Arc<Mutex<Vec<usize>>>,
}

pub(crate) fn serve(bytes: Vec<u8>) -> Server {
    serve_unless(Arc::default(), bytes)
}

/// Like `serve`, but responds with 404 while `is_missing` is set.
pub(crate) fn serve_unless(is_missing: Arc<AtomicBool>, bytes: Vec<u8>) -> Server {
    let asked: Arc<Mutex<Vec<usize>>> = Arc::default();
    let book = asked.clone();
    let address = http::serve(move |request, stream| {
        if is_missing.load(Ordering::SeqCst) {
            return stream.write_all(http::response(404, "", "").as_bytes());
        }
        let mut asked = book.lock().unwrap();
        let sent = if asked.is_empty() { CUT_AFTER } else { usize::MAX };
        asked.push(request.offset());
        drop(asked);
        stream.write_all(&http::file(&bytes, request.offset(), sent))
    });
    Server { url: format!("http://{address}/box.raucb"), asked }
}

/// Configures the terminal's trusted key, and a hook that checks the artifact and installs it by raising the version in
/// the configuration.
pub(crate) fn prepare_terminal(config: &Path, public_key: &str) {
    let folder = config.parent().unwrap();
    let hook = folder.join("install.sh");
    let script = format!(
        "#!/bin/sh\nset -eu\necho \"$MUSTER_UPDATE_SHA384  $MUSTER_UPDATE_FILE\" | sha384sum --check --status\n\
         env | grep '^MUSTER_' | sort >> {0}/hook.log\n\
         sed -i \"s/^firmware = .*/firmware = $MUSTER_UPDATE_FIRMWARE/\" {0}/agent.toml\n",
        folder.display()
    );
    fs::write(&hook, script).unwrap();
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
    let mut text = fs::read_to_string(config).unwrap();
    text += &format!(
        "\n[update]\nkeys = [\"{public_key}\"]\nretry_first_ms = 50\n\n[update.install]\nraw = [\"{}\"]\n",
        hook.display()
    );
    fs::write(config, text).unwrap();
}

pub(crate) struct RolloutCommands<'a> {
    pub(crate) dir: &'a Path,
    pub(crate) lot: String,
}

impl RolloutCommands<'_> {
    /// Signs an offer of `artifact`, starts its rollout to all terminals, and returns the rollout's ID. The first
    /// failure aborts it.
    pub(crate) fn offer(&self, firmware: u32, artifact: &[u8], url: &str) -> String {
        self.offer_with(firmware, artifact, url, &["--failure", "0"])
    }

    pub(crate) fn offer_with(&self, firmware: u32, artifact: &[u8], url: &str, plan: &[&str]) -> String {
        let at = |name: &str| self.dir.join(name).display().to_string();
        fs::write(at("artifact"), artifact).unwrap();
        let (key, firmware, out) = (at("updates/update.key"), firmware.to_string(), at("offer"));
        let artifact = at("artifact");
        let sign =
            ["rollout", "sign", "--key", &key, "--artifact", &artifact, "--firmware", &firmware, "--floor"];
        let sign =
            [&sign[..], &[&firmware, "--lot", &self.lot, "--kind", "raw", "--url", url, "--out", &out]];
        muster_json(self.dir, &sign.concat());
        let public = at("updates/update.pub");
        let create =
            ["rollout", "create", &out, "--public-key", &public, "--phase", "1000:0h", "--sample", "1"];
        let create = [&create[..], plan, &["--reason", "test", "--context", "context.json"]];
        let done = muster_json(self.dir, &create.concat());
        done["rollout"].as_str().unwrap().to_owned()
    }

    pub(crate) fn status(&self, rollout: &str) -> Value {
        muster_json(self.dir, &["rollout", "status", rollout, "--context", "context.json"])
    }
}

#[tokio::test]
async fn a_signed_update_survives_a_dropped_connection_and_a_bad_one_aborts_its_rollout() {
    let mut staged = tests::staged_on(1, &tests::programs(), 5).await;
    let dir = staged.dir.path().to_owned();
    let keys = muster_json(&dir, &["keys", "create", "--update-key", "--dir", "updates"]);
    let (home, running) = &mut staged.stage.agents[0];
    running.stop().await.unwrap();
    prepare_terminal(&home.config(), keys["public_key"].as_str().unwrap());
    *running = home.run().unwrap();
    let said = home.config().with_file_name("events.jsonl");
    let step = |name: &str| {
        let text = fs::read_to_string(&said).unwrap_or_default();
        text.contains(&format!("\"step\":\"{name}\"")).then_some(())
    };

    let artifact: Vec<u8> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
    let server = serve(artifact.clone());
    let desk = RolloutCommands { dir: &dir, lot: staged.stage.burned.lot.to_string() };
    let rollout = desk.offer(2, &artifact, &server.url);
    until("the hook", || step("installed")).await;
    let asked = server.asked.lock().unwrap().clone();
    assert_eq!((asked.len(), asked[0]), (2, 0), "{asked:?}");
    assert!(asked[1] > 0, "it went on where it was cut: {asked:?}");
    let hook = fs::read_to_string(home.config().with_file_name("hook.log")).unwrap();
    for told in
        ["MUSTER_UPDATE_FIRMWARE=2", "MUSTER_UPDATE_KIND=raw", &format!("MUSTER_UPDATE_ROLLOUT={rollout}")]
    {
        assert!(hook.contains(told), "{hook}");
    }

    // The terminal starts anew, with the new version.
    running.stop().await.unwrap();
    *running = home.run().unwrap();
    let installed =
        until("the result", || Some(desk.status(&rollout)).filter(|view| view["installed"] == 1)).await;
    assert_eq!((&installed["standing"], &installed["failed"]), (&"running".into(), &serde_json::json!({})));
    until("the floor", || step("running")).await;

    // The file at the URL differs from the signed artifact.
    let bad = serve(artifact.clone());
    let mut next = artifact;
    next[CUT_AFTER] ^= 1;
    let rollout = desk.offer(3, &next, &bad.url);
    let aborted = until("the abort", || {
        Some(desk.status(&rollout)).filter(|view| view["standing"]["ended"] == "aborted")
    })
    .await;
    assert_eq!(aborted["failed"], serde_json::json!({ "DIGEST": 1 }), "{aborted}");
    let hook = fs::read_to_string(home.config().with_file_name("hook.log")).unwrap();
    assert!(!hook.contains("MUSTER_UPDATE_FIRMWARE=3"), "the hook never saw it");

    let human = muster(&dir, &["rollout", "status", &rollout, "--context", "context.json"]);
    assert!(
        human.stdout.contains("failed     1 DIGEST") && human.stdout.contains("aborted"),
        "{}",
        human.stdout
    );

    // Rollback: the file of firmware 2, signed as a newer version.
    next[CUT_AFTER] ^= 1;
    desk.offer(4, &next, &server.url);
    let again = "rollout create offer --public-key updates/update.pub --phase 1000:0h --sample 1 --reason test \
                 --context context.json";
    let warning = |line: &str| muster_json(&dir, &line.split(' ').collect::<Vec<_>>())["warning"].to_string();
    assert!(warning(again).contains("the same file as firmware 2"));
    assert!(!warning(&format!("{again} --same-artifact")).contains("the same file"));
}

/// This terminal's record cannot be decrypted on its board, so it has no key, session or verdict. It can only receive
/// software updates.
#[tokio::test]
async fn a_restricted_terminal_without_a_key_gets_the_update_of_its_lot() {
    let staged = tests::staged_on(1, &tests::programs(), 4).await;
    let dir = staged.dir.path().to_owned();
    let keys = muster_json(&dir, &["keys", "create", "--update-key", "--dir", "updates"]);
    let user = &staged.stage.users[GATE];
    let home = staged.stage.agents[0].0.copy_to(&dir.join("board"), user).unwrap();
    fs::write(dir.join("board/hardware/soc-serial"), "another board").unwrap();
    prepare_terminal(&home.config(), keys["public_key"].as_str().unwrap());
    let text = fs::read_to_string(home.config()).unwrap();
    fs::write(
        home.config(),
        text.replace("retry_first_ms = 50", "retry_first_ms = 50\nask_interval_ms = 200"),
    )
    .unwrap();

    let artifact = vec![7; 10_000];
    let server = serve(artifact.clone());
    let desk = RolloutCommands { dir: &dir, lot: staged.stage.burned.lot.to_string() };
    desk.offer(2, &artifact, &server.url);
    let _running = home.run().unwrap();
    let said = || fs::read_to_string(home.config().with_file_name("events.jsonl")).unwrap_or_default();
    until("the hook", || said().contains("\"step\":\"installed\"").then_some(())).await;
    assert!(said().contains("\"standing\":\"restricted\""), "{}", said());
    let hook = fs::read_to_string(home.config().with_file_name("hook.log")).unwrap();
    assert!(hook.contains("MUSTER_UPDATE_FIRMWARE=2"), "{hook}");
}

//! Aborts a rollout during the download, both manually and automatically after one terminal fails. Terminals must not
//! install the downloaded data, and must stay unchanged and ready for the next rollout.

use crate::support::muster_json;
use crate::update::{RolloutCommands, prepare_terminal};
use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;
use testkit::http;
use tests::wait::until;

/// The bytes that each connection receives before the server pauses.
const BEFORE_GATE: usize = 64 * 1024;

/// Serves `bytes` under any path, and pauses in the middle of each response until the test releases it.
struct GatedServer {
    url: String,
    state: Arc<State>,
}

/// The first connection's download. It completes once enough others are waiting, so that all of them know the rollout.
struct CorruptDownload {
    bytes: Vec<u8>,
    once_others_wait: usize,
}

#[derive(Default)]
struct State {
    inner: Mutex<Inner>,
    changed: Condvar,
}

#[derive(Default)]
struct Inner {
    open: bool,
    /// Connections that wait in the middle of their answer.
    waiting: usize,
}

impl GatedServer {
    /// With `bad`, the first connection gets those bytes.
    fn serve(bytes: Vec<u8>, bad: Option<CorruptDownload>) -> GatedServer {
        let state = Arc::<State>::default();
        let gate = state.clone();
        let address = http::serve(move |request, stream| {
            let bad = bad.as_ref().filter(|_| request.number == 0);
            let response = http::file(bad.map_or(&bytes, |bad| &bad.bytes), request.offset(), usize::MAX);
            let (first, second) = response.split_at(BEFORE_GATE.min(response.len()));
            let sent = stream.write_all(first);
            bad.map_or_else(|| gate.pass(), |bad| gate.until_waiting(bad.once_others_wait));
            sent.and_then(|()| stream.write_all(second))
        });
        GatedServer { url: format!("http://{address}/box.raucb"), state }
    }

    fn waiting(&self) -> usize {
        self.state.inner.lock().unwrap().waiting
    }

    fn open(&self) {
        self.state.inner.lock().unwrap().open = true;
        self.state.changed.notify_all();
    }
}

impl State {
    fn pass(&self) {
        let mut inner = self.inner.lock().unwrap();
        inner.waiting += 1;
        self.changed.notify_all();
        while !inner.open {
            inner = self.changed.wait(inner).unwrap();
        }
        inner.waiting -= 1;
    }

    fn until_waiting(&self, count: usize) {
        let inner = self.inner.lock().unwrap();
        drop(self.changed.wait_while(inner, |inner| inner.waiting < count).unwrap());
    }
}

/// A terminal, as observed through the files in its directory.
struct Terminal {
    dir: std::path::PathBuf,
}

impl Terminal {
    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }

    /// How many times the agent logged this step of the rollout.
    fn said(&self, step: &str, rollout: &str) -> usize {
        let (step, rollout) = (format!("\"step\":\"{step}\""), format!("\"{rollout}\""));
        self.text("events.jsonl")
            .lines()
            .filter(|line| line.contains(&step) && line.contains(&rollout))
            .count()
    }

    fn acknowledged(&self) -> usize {
        self.text("events.jsonl").matches("\"event\":\"acknowledged\"").count()
    }

    /// Asserts that the terminal runs version 1, ran no hook, and still sends heartbeats.
    async fn is_as_it_was(&self) {
        assert!(self.text("agent.toml").contains("firmware = 1\n"), "{}", self.text("agent.toml"));
        assert_eq!(self.text("hook.log"), "", "the hook ran");
        let before = self.acknowledged();
        until("another heartbeat", || (self.acknowledged() > before).then_some(())).await;
    }
}

/// Waits until every node has applied everything that any node has by now, so that all of them know the rollout's
/// status.
async fn until_all_nodes_know(dir: &Path) {
    let applied = || {
        let status = muster_json(dir, &["status", "--context", "context.json"]);
        let nodes = status["nodes"].as_array().unwrap().clone();
        nodes.iter().map(|node| node["status"]["applied"].as_u64().unwrap_or(0)).collect::<Vec<_>>()
    };
    let reached = applied().into_iter().max().unwrap();
    until("all nodes", || applied().iter().all(|applied| *applied >= reached).then_some(())).await;
}

#[tokio::test]
async fn a_rollout_ended_during_its_downloads_is_installed_nowhere_and_the_next_one_installs() {
    let mut staged = tests::staged_on(1, &tests::programs(), 5).await;
    let dir = staged.dir.path().to_owned();
    let keys = muster_json(&dir, &["keys", "create", "--update-key", "--dir", "updates"]);
    let mut terminals = Vec::new();
    for (home, running) in &mut staged.stage.agents {
        running.stop().await.unwrap();
        prepare_terminal(&home.config(), keys["public_key"].as_str().unwrap());
        *running = home.run().unwrap();
        terminals.push(Terminal { dir: home.config().parent().unwrap().to_owned() });
    }
    let desk = RolloutCommands { dir: &dir, lot: staged.stage.burned.lot.to_string() };
    let artifact: Vec<u8> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
    let count = terminals.len();
    let all = |step: &'static str, rollout: &str| {
        terminals.iter().all(|terminal| terminal.said(step, rollout) > 0).then_some(())
    };

    // An operator aborts the rollout while all terminals are downloading.
    let server = GatedServer::serve(artifact.clone(), None);
    let rollout = desk.offer(2, &artifact, &server.url);
    until("all to be in the middle", || (server.waiting() >= count).then_some(())).await;
    let abort = ["rollout", "abort", &rollout, "--reason", "it ends terminals", "--context", "context.json"];
    assert_eq!(muster_json(&dir, &abort)["update"]["standing"]["ended"], "aborted");
    until_all_nodes_know(&dir).await;
    server.open();
    until("all to hold it back", || all("held", &rollout)).await;
    for terminal in &terminals {
        assert_eq!((terminal.said("verified", &rollout), terminal.said("installed", &rollout)), (1, 0));
        terminal.is_as_it_was().await;
    }
    let status = desk.status(&rollout);
    assert_eq!((&status["installed"], &status["failed"]), (&0.into(), &serde_json::json!({})), "{status}");

    // One terminal receives a file that was not signed, which aborts the rollout for the others mid-download.
    let mut altered = artifact.clone();
    altered[BEFORE_GATE] ^= 1;
    let server = GatedServer::serve(
        artifact.clone(),
        Some(CorruptDownload { bytes: altered, once_others_wait: count - 1 }),
    );
    let rollout = desk.offer(3, &artifact, &server.url);
    until("the others to be in the middle", || (server.waiting() >= count - 1).then_some(())).await;
    until("the abort", || Some(desk.status(&rollout)).filter(|view| view["standing"]["ended"] == "aborted"))
        .await;
    until_all_nodes_know(&dir).await;
    server.open();
    until("the others to hold it back", || {
        let held = terminals.iter().filter(|terminal| terminal.said("held", &rollout) > 0).count();
        (held == count - 1).then_some(())
    })
    .await;
    for terminal in &terminals {
        assert_eq!(terminal.said("installed", &rollout), 0);
        terminal.is_as_it_was().await;
    }
    assert_eq!(desk.status(&rollout)["failed"], serde_json::json!({ "DIGEST": 1 }));

    // The aborted rollout does not block the next one.
    let server = GatedServer::serve(artifact.clone(), None);
    server.open();
    let rollout = desk.offer(4, &artifact, &server.url);
    until("all to install the next one", || all("installed", &rollout)).await;
    for terminal in &terminals {
        let hook = terminal.text("hook.log");
        assert!(hook.contains("MUSTER_UPDATE_FIRMWARE=4") && !hook.contains("_FIRMWARE=2"), "{hook}");
    }
}

#[tokio::test]
async fn a_terminal_waits_for_a_silent_cluster_before_it_installs_even_after_a_restart() {
    /// The agent repeats its request ten times in this time.
    const SILENCE: Duration = Duration::from_secs(3);
    let mut staged = tests::staged_on(1, &tests::programs(), 5).await;
    let dir = staged.dir.path().to_owned();
    let keys = muster_json(&dir, &["keys", "create", "--update-key", "--dir", "updates"]);
    let desk = RolloutCommands { dir: &dir, lot: staged.stage.burned.lot.to_string() };
    let (home, running) = &mut staged.stage.agents[0];
    running.stop().await.unwrap();
    prepare_terminal(&home.config(), keys["public_key"].as_str().unwrap());
    let terminal = Terminal { dir: home.config().parent().unwrap().to_owned() };
    let config = terminal.text("agent.toml").replace("[update]\n", "[update]\nask_interval_ms = 300\n");
    fs::write(home.config(), config).unwrap();
    *running = home.run().unwrap();

    let artifact = vec![7; 4 * BEFORE_GATE];
    let server = GatedServer::serve(artifact.clone(), None);
    let rollout = desk.offer(2, &artifact, &server.url);
    until("the download to begin", || (server.waiting() > 0).then_some(())).await;
    muster_json(&dir, &["rollout", "abort", &rollout, "--reason", "test", "--context", "context.json"]);
    // Its connection stays open, so NATS does not report that no node is listening.
    let node = staged.stage.cluster.nodes.process(1).unwrap();
    node.freeze();
    server.open();
    until("the download to end", || (terminal.said("verified", &rollout) > 0).then_some(())).await;
    tokio::time::sleep(SILENCE).await;
    running.stop().await.unwrap();
    *running = home.run().unwrap();
    tokio::time::sleep(SILENCE).await;
    node.go_on();
    assert_eq!(terminal.text("hook.log"), "", "the hook ran");

    until("the cluster's answer", || (terminal.said("held", &rollout) > 0).then_some(())).await;
    terminal.is_as_it_was().await;
}

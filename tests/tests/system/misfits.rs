//! Tests valid files that do not belong to this node. `node --check` and startup report the cause and the next step.

use crate::support::{muster, muster_json};
use ops_demo::children::{self, Child};
use ops_demo::ports;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tests::wait::until;

const CONFIG: &str = "c/nodes/1/node.toml";

/// Creates the files of three nodes, of which only the first will run, without NATS. The returned listeners reserve the
/// other nodes' ports.
fn lay_out(dir: &Path, name: &str) -> [TcpListener; 2] {
    let free = ports::free(3).unwrap();
    let [peers, api] = [0, 1].map(|at: usize| free[at].port().to_string());
    let nats = format!("nats://{}", free[2]);
    let init =
        ["cluster", "init", "--dir", name, "--nats", &nats, "--peers-port", &peers, "--api-port", &api];
    let hosts = ["--host", "127.0.0.1@eu", "--host", "127.28.0.2@eu", "--host", "127.28.0.3@eu"];
    muster_json(dir, &[&init[..], &hosts].concat());
    ["127.28.0.2", "127.28.0.3"].map(|host| TcpListener::bind((host, free[0].port())).unwrap())
}

/// Runs the node until it has opened its log, and returns what it logged.
async fn run_once(dir: &Path) -> String {
    let (mut command, log) = (Command::new(tests::muster()), dir.join("log"));
    let _ = std::fs::remove_file(&log);
    command.args(["node", "--config", CONFIG]).current_dir(dir);
    let mut node: Child = children::spawn("node", command, &log).unwrap();
    let said = || std::fs::read_to_string(&log).unwrap();
    until("the start", || said().contains("the node is running").then_some(())).await;
    node.stop(Duration::from_secs(30)).await.unwrap();
    said()
}

/// Checks that both `node --check` and startup fail, and returns the startup error.
fn is_refused(dir: &Path, cause: &str, next_step: &str) -> String {
    let check = muster(dir, &["node", "--check", "--config", CONFIG]);
    assert!(
        check.code == 2 && check.stderr.contains(cause) && check.stderr.contains(next_step),
        "{}",
        check.stderr
    );
    let start = muster(dir, &["node", "--config", CONFIG]);
    assert!(
        start.code == 1 && start.stderr.contains(cause) && start.stderr.contains(next_step),
        "{}",
        start.stderr
    );
    start.stderr
}

fn copy(dir: &Path, from: &str, to: &str) {
    std::fs::copy(dir.join(from), dir.join(to)).unwrap();
}

#[test]
fn a_certificate_of_another_node_cluster_or_ca_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let _others = lay_out(dir, "c");
    lay_out(dir, "other");
    for (from, cause) in
        [("c/nodes/2", "it belongs to node 2"), ("other/nodes/1", "does not name a node of cluster")]
    {
        for file in ["node.pem", "node.key"] {
            copy(dir, &format!("{from}/{file}"), &format!("c/nodes/1/{file}"));
        }
        is_refused(dir, cause, "muster cluster certify");
    }
    muster_json(
        dir,
        &["cluster", "certify", "--dir", "c", "--node", "1", "--host", "127.0.0.1", "--out", "c/nodes/1"],
    );
    assert_eq!(muster_json(dir, &["node", "--check", "--config", CONFIG])["warnings"], serde_json::json!([]));
    copy(dir, "other/ca.pem", "c/ca.pem");
    is_refused(dir, "not signed by any CA in", "the cluster's ca.pem");
}

#[tokio::test]
async fn an_old_keyring_mismatched_regions_and_a_wiped_folder_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let _others = lay_out(dir, "c");
    copy(dir, "c/keyring.json", "old.json");
    for step in ["stage", "promote"] {
        muster_json(dir, &["keys", step, "--keyring", "c/keyring.json", "--purpose", "segment"]);
    }
    let text =
        std::fs::read_to_string(dir.join(CONFIG)).unwrap().replacen("region = \"eu\"", "region = \"us\"", 1);
    let mut config: toml::Table = text.parse().unwrap();
    config.insert("raft".to_owned(), toml::toml! { leader_regions = ["europe", "eu", "later"] }.into());
    std::fs::write(dir.join(CONFIG), config.to_string()).unwrap();
    let (check, start) = (muster(dir, &["node", "--check", "--config", CONFIG]), run_once(dir).await);
    assert_eq!(check.code, 0);
    for said in [check.stdout, start] {
        for words in [
            "`region` is us",
            "Set `region = \"eu\"`",
            "lists europe, which has no member",
            "Correct the list",
        ] {
            assert!(said.contains(words) && !said.contains("lists later"), "{words}: {said}");
        }
    }

    copy(dir, "old.json", "c/keyring.json");
    let said = is_refused(dir, "predates a key rotation", "Copy the keyring from a running node");
    assert!(!said.contains("is damaged"), "{said}");

    std::fs::remove_dir_all(dir.join("c/nodes/1/data")).unwrap();
    is_refused(dir, "its data is gone", "muster member remove 1");
}

//! A node that is told to stop while it still starts.

use crate::support::{muster, muster_json};
use ops_demo::{children, ports};
use std::process::Command;
use std::time::Duration;
use tests::wait::until;

const PATIENCE: Duration = Duration::from_secs(30);

/// Without a handler, the signal would kill the process, or be ignored if it is PID 1 in a container.
#[tokio::test]
async fn a_node_that_waits_during_its_start_can_be_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nats = format!("nats://{}", silent.local_addr().unwrap());
    let free = ports::free(2).unwrap();
    let [peers, api] = [0, 1].map(|at: usize| free[at].port().to_string());
    let ports = ["--peers-port", &peers, "--api-port", &api];
    let init = ["cluster", "init", "--dir", "c", "--nodes", "1", "--nats", &nats];
    muster_json(dir.path(), &[&init[..], &ports].concat());
    let mut node = Command::new(tests::muster());
    node.args(["node", "--config"]).arg(dir.path().join("c/nodes/1/node.toml"));
    let mut node = children::spawn("node", node, &dir.path().join("log")).unwrap();
    // The node contacts NATS before anything else, and waits for a reply.
    let _asked = tokio::time::timeout(PATIENCE, silent.accept()).await.expect("it starts").unwrap();
    let ended = node.stop(PATIENCE).await.unwrap();
    let log = std::fs::read_to_string(node.log()).unwrap();
    assert_eq!(ended.code(), Some(0), "{ended}: {log}");
    assert!(
        log.contains("stopping before startup has finished") && !log.contains("the node is running"),
        "{log}"
    );
}

/// Creates the files of a node without a running NATS server, in its own directory.
fn laid_out(dir: &std::path::Path) -> std::path::PathBuf {
    let free = ports::free(2).unwrap();
    let [peers, api] = [0, 1].map(|at: usize| free[at].port().to_string());
    let ports = ["--peers-port", &peers, "--api-port", &api];
    let init = ["cluster", "init", "--dir", "c", "--nodes", "1", "--nats", "nats://127.0.0.1:1"];
    muster_json(dir, &[&init[..], &ports].concat());
    dir.join("c/nodes/1/node.toml")
}

/// Repeats a command until it succeeds. Nodes serve operators even without NATS.
async fn until_held(dir: &std::path::Path, arguments: &[&str]) {
    let held = async {
        while muster(dir, arguments).code != 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, held).await.expect("a node that runs must come to say yes");
}

#[tokio::test]
async fn liveness_accepts_a_wildcard_certificate_of_any_ca_but_not_another_node_on_the_same_port() {
    let dir = tempfile::tempdir().unwrap();
    let config = laid_out(dir.path());
    let wildcard = rcgen::generate_simple_self_signed(["*.muster.example".to_owned()]).unwrap();
    nodes_client::files::write_public(&config.with_file_name("api.pem"), wildcard.cert.pem().as_bytes())
        .unwrap();
    let key = wildcard.signing_key.serialize_pem();
    nodes_client::files::write_secret(&config.with_file_name("api.key"), key.as_bytes()).unwrap();
    let mut text: toml::Table = std::fs::read_to_string(&config).unwrap().parse().unwrap();
    (text["api"]["certificate"], text["api"]["key"]) = ("api.pem".into(), "api.key".into());
    std::fs::write(config.with_file_name("wildcard.toml"), text.to_string()).unwrap();
    let mut node = Command::new(tests::muster());
    node.args(["node", "--config"]).arg(config.with_file_name("wildcard.toml"));
    let _node = children::spawn("node", node, &dir.path().join("log")).unwrap();
    until_held(dir.path(), &["node", "health", "--live", "--config", "c/nodes/1/wildcard.toml"]).await;
    until_held(dir.path(), &["node", "health", "--api", "--config", "c/nodes/1/wildcard.toml"]).await;
    let other = muster(dir.path(), &["node", "health", "--live", "--config", "c/nodes/1/node.toml"]);
    assert!(
        other.code == 3 && other.stderr.contains("certificate that is not valid for"),
        "{}",
        other.stderr
    );
}

#[tokio::test]
async fn a_client_with_a_cluster_certificate_needs_no_token_for_what_its_role_allows() {
    let dir = tempfile::tempdir().unwrap();
    let config = laid_out(dir.path());
    let text = std::fs::read_to_string(&config).unwrap();
    let believes = text.replacen("[api]\n", "[api]\nclient_authority = \"../../ca.pem\"\n", 1);
    assert_ne!(text, believes, "{text}");
    std::fs::write(&config, believes).unwrap();
    let mut node = Command::new(tests::muster());
    node.args(["node", "--config"]).arg(&config);
    let mut node = children::spawn("node", node, &dir.path().join("log")).unwrap();
    let enrol = ["token", "certificate", "--dir", "c", "--until", "2099-12-31"];
    muster_json(dir.path(), &[&enrol[..], &["--name", "kim", "--role", "viewer", "--out", "kim"]].concat());
    let context = std::fs::read_to_string(dir.path().join("kim/context.json")).unwrap();
    assert!(!context.contains("token") && !context.contains("keyring"), "{context}");

    let kim = ["--context", "kim/context.json"];
    until_held(dir.path(), &[&["status"][..], &kim].concat()).await;
    let clear = ["flag", "clear", "fla_0000000000000", "--reason", "r"];
    let refused = muster(dir.path(), &[&clear[..], &kim].concat());
    assert!(refused.code == 4 && refused.stderr.contains("kim has the role viewer"), "{}", refused.stderr);

    let nobody = ["--context", "nobody.json"];
    let without = context.lines().filter(|line| !line.contains("operator.")).collect::<Vec<_>>().join("\n");
    let without = without.replace("\"client\": {\n  },\n", "");
    std::fs::write(dir.path().join("nobody.json"), without).unwrap();
    let unsaid = muster(dir.path(), &[&["status"][..], &nobody].concat());
    assert!(unsaid.code == 2 && unsaid.stderr.contains("needs `token`, or `client`"), "{}", unsaid.stderr);
    let over =
        [&enrol[..4], &["--until", "2020-01-01", "--name", "kim", "--role", "admin", "--out", "k"]].concat();
    assert_eq!(muster(dir.path(), &over).code, 2);
    assert!(node.stop(PATIENCE).await.unwrap().success());
}

#[tokio::test]
async fn a_node_and_a_console_survive_sighup_and_the_api_serves_a_renewed_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let config = laid_out(dir.path());
    let start = |name: &str, arguments: &[&str]| {
        let mut command = Command::new(tests::muster());
        command.args(arguments).current_dir(dir.path());
        children::spawn(name, command, &dir.path().join(name)).unwrap()
    };
    let mut node = start("node", &["node", "--config", config.to_str().unwrap()]);
    let mut console = start("console", &["console", "--context", "c/context.json"]);
    let status = ["status", "--context", "c/context.json"];
    until_held(dir.path(), &status).await;
    until("the console", || {
        std::fs::read_to_string(console.log()).unwrap().contains("http://").then_some(())
    })
    .await;
    node.signal(libc::SIGHUP);
    console.signal(libc::SIGHUP);

    // The operator trusts another CA, which then signs the node's certificate.
    muster_json(
        dir.path(),
        &["cluster", "init", "--dir", "new", "--nodes", "1", "--nats", "nats://127.0.0.1:1"],
    );
    let renew =
        |file| std::fs::copy(dir.path().join("new").join(file), dir.path().join("c").join(file)).unwrap();
    renew("ca.pem");
    renew("nodes/1/node.pem");
    assert_eq!(muster(dir.path(), &status).code, 3, "a certificate without its key is not shown");
    renew("nodes/1/node.key");
    until_held(dir.path(), &status).await;

    console.still_running().unwrap();
    assert!(node.stop(PATIENCE).await.unwrap().success());
}

#[test]
fn no_file_readable_by_others_contains_url_credentials() {
    let dir = tempfile::tempdir().unwrap();
    muster_json(dir.path(), &["cluster", "init", "--dir", "c", "--nats", "nats://nodes:hunter2@127.0.0.1:1"]);
    muster_json(dir.path(), &["cluster", "extend", "--dir", "c", "--host", "n4.example"]);
    let readable = ["c", "-type", "f", "-perm", "/077", "-exec", "grep", "-l", "hunter2", "{}", "+"];
    let found = Command::new("find").args(readable).current_dir(dir.path()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&[found.stdout, found.stderr].concat()), "");
}

#[tokio::test]
async fn json_logging_writes_one_document_per_line_from_first_to_last() {
    let dir = tempfile::tempdir().unwrap();
    let config = laid_out(dir.path());
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("{text}\n[telemetry]\nformat = \"json\"\nfilter = \"debug\"\n")).unwrap();
    let mut node = Command::new(tests::muster());
    node.args(["node", "--config"]).arg(&config).env_remove("RUST_LOG");
    let log = dir.path().join("log");
    let mut node = children::spawn("node", node, &log).unwrap();
    until_held(dir.path(), &["node", "health", "--api", "--config", "c/nodes/1/node.toml"]).await;
    assert!(node.stop(PATIENCE).await.unwrap().success());
    let said = std::fs::read_to_string(&log).unwrap();
    assert!(!said.contains("no other node took over"), "the only voter has no successor: {said}");
    let lines: Vec<serde_json::Value> = said
        .lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")))
        .collect();
    let message = |line: &serde_json::Value| line["message"].as_str().map(str::to_owned);
    let messages: Vec<_> = lines.iter().filter_map(message).collect();
    for expected in ["the node is running", "stopping"] {
        assert!(messages.iter().any(|message| message == expected), "{expected}: {messages:?}");
    }
    for line in &lines {
        assert!(
            line["level"].is_string() && line["timestamp"].is_string() && line["target"].is_string(),
            "{line}"
        );
    }
}

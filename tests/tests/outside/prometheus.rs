//! Tests the example scrape configuration, the alert rules and the dashboard against a real Prometheus.

use ops_demo::ports;
use serde_json::Value;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_mins(3);

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn deploy(file: &str) -> std::path::PathBuf {
    tests::root().join("ops/deploy").join(file)
}

#[track_caller]
fn promtool(arguments: &[&str]) {
    let said = Command::new("promtool").args(arguments).output().unwrap();
    assert!(
        said.status.success(),
        "{}{}",
        String::from_utf8_lossy(&said.stdout),
        String::from_utf8_lossy(&said.stderr)
    );
}

/// The example with the nodes of this cluster in the place of its hosts, and its files beside it.
fn write_example(dir: &Path, stage: &ops_demo::dev::stage::Stage) {
    let context = &stage.cluster.context;
    std::fs::copy(&context.ca, dir.join("ca.pem")).unwrap();
    std::fs::copy(context.token.as_ref().unwrap(), dir.join("token")).unwrap();
    for rules in ["muster.rules.yml", "authorizer.rules.yml"] {
        std::fs::copy(deploy("prometheus").join(rules), dir.join(rules)).unwrap();
    }
    let mut text = std::fs::read_to_string(deploy("prometheus/prometheus.yml")).unwrap();
    for (number, api) in (1..).zip(&context.apis) {
        let host = format!("n{number}.example:7500");
        assert!(text.contains(&host), "{text}");
        text = text.replace(&host, api.strip_prefix("https://").unwrap());
    }
    // tests/outside/authorizer scrapes an authorizer.
    text = text.replace("- edge1.example:7600", "[]");
    text = text.replace("scrape_interval: 15s", "scrape_interval: 1s");
    std::fs::write(dir.join("prometheus.yml"), text).unwrap();
}

async fn ask(server: &str, expression: &str) -> Value {
    let url = format!("http://{server}/api/v1/query");
    let query: String =
        form_urlencoded::Serializer::new(String::new()).append_pair("query", expression).finish();
    let said = Command::new("curl").args(["--silent", "--data", &query, &url]).output().unwrap();
    serde_json::from_slice(&said.stdout).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Prometheus: ./ops/test outside"]
async fn prometheus_scrapes_every_node_and_has_every_metric_used_by_the_alerts_and_the_dashboard() {
    let staged = tests::staged(10).await;
    let dir = tempfile::tempdir().unwrap();
    write_example(dir.path(), &staged.stage);
    let file = dir.path().join("prometheus.yml");
    promtool(&["check", "config", file.to_str().unwrap()]);
    let server = ports::free(1).unwrap()[0].to_string();
    let _running = KillOnDrop(
        Command::new("prometheus")
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", dir.path().join("data").display()))
            .arg(format!("--web.listen-address={server}"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    let deadline = Instant::now() + PATIENCE;
    while ask(&server, "sum(up{job=\"muster\"})").await["data"]["result"][0]["value"][1] != "3" {
        assert!(Instant::now() < deadline, "not every node is scraped: {}", ask(&server, "up").await);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    for expression in expressions() {
        let said = ask(&server, &expression).await;
        assert_eq!(said["status"], "success", "{expression}: {said}");
        for name in names(&expression) {
            let known = ask(&server, &format!("count({{__name__=\"{name}\"}})")).await;
            assert!(known["data"]["result"][0].is_object(), "{name} of {expression} is no metric of a node");
        }
    }
}

/// The expressions of all alerts and dashboard panels.
fn expressions() -> Vec<String> {
    let rules = std::fs::read_to_string(deploy("prometheus/muster.rules.yml")).unwrap();
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).map(ToOwned::to_owned);
    let board: Value =
        serde_json::from_slice(&std::fs::read(deploy("grafana/muster.json")).unwrap()).unwrap();
    let panels =
        board["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let panels = panels.map(|target| target["expr"].as_str().unwrap().replace("$__rate_interval", "1m"));
    let all: Vec<_> = alerts.chain(panels).collect();
    assert!(all.len() > 20, "{all:?}");
    all
}

/// The metrics that an expression refers to. Some labeled metrics exist only after the first matching event.
fn names(expression: &str) -> Vec<&str> {
    let seldom = ["muster_operations_unsettled", "muster_webhook_waiting_entries", "muster_trouble_advice"];
    let words = expression.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("muster_") && !seldom.contains(word)).collect()
}

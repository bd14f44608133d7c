//! Checks every monitoring interface: `status`, `status --watch`, the console, `node health`, node logs, metrics and
//! alerts.

use super::rules::firing;
use crate::support::muster;
use events::ids::NodeId;
use nodes_api::health_issues::{DISK_LOW, HealthIssue, NO_BACKUP, Seen, TIMERS_DO_NOT_FIT, VERDICTS_SLOW};
use nodes_client::context::Context;
use ops_demo::children::{Child, spawn_with_output};
use ops_demo::cluster::members::DevCluster;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(90);
/// Health issues that depend on the machine that runs the test, which may have only one disk.
static OF_THE_MACHINE: &[&HealthIssue] = &[&DISK_LOW, &NO_BACKUP, &VERDICTS_SLOW, &TIMERS_DO_NOT_FIT];

/// The result of a check. The error describes what is still missing.
type Check = Result<(), String>;

pub struct Observer {
    /// The cluster's folder.
    dir: PathBuf,
    context: PathBuf,
    http: reqwest::Client,
    console: String,
    cookie: String,
    _console: Child,
    /// The health issues seen since the last all-clear.
    seen: Vec<&'static HealthIssue>,
}

impl Observer {
    pub async fn of(cluster: &DevCluster) -> Self {
        Self::with_context(&cluster.files.context).await
    }

    /// `context` lies in the cluster's folder.
    pub async fn with_context(context: &Path) -> Self {
        let dir = context.parent().unwrap().to_owned();
        let (mut command, output) = (Command::new(tests::muster()), context.with_extension("console"));
        command.args(["console", "--json", "--context"]).arg(context);
        let console = spawn_with_output("console", command, &output, &dir.join("console.log")).unwrap();
        let said = || serde_json::from_slice::<Value>(&std::fs::read(&output).unwrap());
        until("the console", async || said().map(drop).map_err(|error| error.to_string())).await;
        let address = said().unwrap()["address"].as_str().unwrap().to_owned();
        nodes_client::tls::install_provider();
        let ca = std::fs::read(Context::load(Some(context)).unwrap().ca).unwrap();
        let http = reqwest::Client::builder()
            .tls_backend_rustls()
            .tls_certs_only([reqwest::Certificate::from_pem(&ca).unwrap()])
            .redirect(reqwest::redirect::Policy::none())
            .timeout(Duration::from_secs(30))
            .no_proxy();
        let http = http.build().unwrap();
        let entered = http.get(&address).send().await.unwrap();
        let cookie = entered.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
        let (context, address) = (context.to_owned(), address.split("enter").next().unwrap().to_owned());
        Observer { dir, context, http, console: address, cookie, _console: console, seen: Vec::new() }
    }

    /// The HTML of the console's overview.
    pub async fn overview(&self) -> String {
        let response = self.http.get(&self.console).header("cookie", &self.cookie).send().await.unwrap();
        response.text().await.unwrap()
    }

    /// Waits until every interface shows the health issue: `nodes` report it, and `status` exits with
    /// `exit_code`. Returns that command's output.
    pub async fn sees(
        &mut self,
        health_issue: &'static HealthIssue,
        nodes: &[NodeId],
        exit_code: i32,
    ) -> String {
        self.seen.push(health_issue);
        assert_eq!(nodes.is_empty(), health_issue.seen == Seen::FromOutside);
        for &node in nodes {
            until(&format!("the log of node {node}"), async || {
                names(health_issue, &self.last_line(node, health_issue))
            })
            .await;
            until("metrics", async || {
                let metrics = self.scrape(node).await.unwrap_or_default();
                let advice = metrics.lines().filter(|line| line.starts_with("muster_trouble_advice"));
                names(health_issue, &advice.collect::<String>())?;
                check(
                    metrics.contains(&format!("muster_trouble{{code=\"{}\"}} 1", health_issue.code)),
                    "its gauge is 0",
                )
            })
            .await;
            until("node health", async || {
                let (code, health) = self.health(node);
                check(health_issue.unready.is_none() || code == 5, &health)?;
                if health_issue.is_confidential {
                    check(!health.contains(health_issue.code), &health)
                } else {
                    names(health_issue, &health)
                }
            })
            .await;
        }
        let mut status = String::new();
        until("status", async || {
            let code;
            (code, status) = self.run(&["status"]);
            names(health_issue, &status).and(check(code == exit_code, &format!("exit code {code}: {status}")))
        })
        .await;
        until("status --watch", async || names(health_issue, &self.run(&["status", "--watch", "--json"]).1))
            .await;
        until("the console", async || {
            // The console shows commands as code, and capitalizes the first letter of a sentence. Where its own pages resolve
            // the issue, it links to them instead.
            let next_step = match health_issue.code {
                "BREAKER_OPEN" => "href=\"/#automation\">resume",
                "DEVICES_SILENT" | "FLEET_RETURNING" => "href=\"/device?silent=true\">silent devices",
                _ => health_issue.next_step,
            };
            let screen = self.first_screen().await.to_lowercase();
            let mut parts = next_step.split('`').step_by(2).chain([health_issue.code]);
            check(parts.all(|part| screen.contains(&part.to_lowercase())), &screen)
        })
        .await;
        eprintln!("{status}");
        if let Some(alert) = health_issue.alert {
            until("alerts", async || {
                let Some(firing) = firing(&self.series().await) else { return Ok(()) };
                check(firing.iter().any(|(name, _)| name == alert.name), &format!("{firing:?}"))?;
                let is_outage = exit_code != 0 && health_issue.unready.is_some();
                check(
                    !is_outage || firing.iter().any(|(_, label)| label == "critical"),
                    &format!("{firing:?}"),
                )
            })
            .await;
        }
        status
    }

    /// Waits until no interface shows a health issue, and the logs report those of this test as resolved.
    pub async fn sees_all_clear(&mut self) {
        let is_clear = |text: &str| {
            let mut named =
                nodes_api::health_issues::ALL.iter().filter(|health_issue| text.contains(health_issue.code));
            check(named.all(|health_issue| OF_THE_MACHINE.contains(health_issue)), text)
        };
        let succeeds = |(code, text): (i32, String)| check(code == 0, &text).and(is_clear(&text));
        until("status", async || succeeds(self.run(&["status"]))).await;
        until("status --watch", async || succeeds(self.run(&["status", "--watch", "--json"]))).await;
        until("the console", async || {
            let screen = self.first_screen().await;
            check(screen.contains("Heartbeats per second"), &screen).and(is_clear(&screen))
        })
        .await;
        for node in self.nodes() {
            until("node health", async || succeeds(self.health(node))).await;
            for health_issue in &self.seen {
                until(&format!("the log of node {node}"), async || {
                    let line = self.last_line(node, health_issue);
                    check(line.is_empty() || line.contains("the health issue is resolved"), &line)
                })
                .await;
            }
        }
        until("metrics and alerts", async || {
            let series = self.series().await;
            is_clear(
                &series
                    .iter()
                    .filter(|(_, value)| value != "0")
                    .map(|(name, _)| name.as_str())
                    .collect::<String>(),
            )?;
            let mut firing = firing(&series).unwrap_or_default();
            firing.retain(|(name, _)| OF_THE_MACHINE.iter().all(|it| it.alert.unwrap().name != name));
            check(firing.is_empty(), &format!("{firing:?}"))
        })
        .await;
        self.seen.clear();
    }

    /// The exit code, and all that it printed.
    pub fn run(&self, words: &[&str]) -> (i32, String) {
        let ran = muster(&self.dir, &[words, &["--context", self.context.to_str().unwrap()]].concat());
        (ran.code, ran.stdout + &ran.stderr)
    }

    pub fn health(&self, node: NodeId) -> (i32, String) {
        self.run(&["node", "health", "--config", &format!("nodes/{node}/node.toml")])
    }

    pub fn log(&self, node: NodeId) -> String {
        std::fs::read_to_string(self.dir.join(format!("node-{node}.log"))).unwrap()
    }

    /// The last log line about this health issue from the node's current process.
    fn last_line(&self, node: NodeId, health_issue: &HealthIssue) -> String {
        let (log, field) = (self.log(node), format!("trouble=\"{}\"", health_issue.code));
        let mut lines = log.lines().rev().take_while(|line| !line.contains("the node is running"));
        lines.find(|line| line.contains(&field)).unwrap_or_default().to_owned()
    }

    async fn first_screen(&self) -> String {
        let page = self.http.get(&self.console).header("cookie", &self.cookie).send().await.unwrap();
        page.text().await.unwrap()
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        1..=Context::load(Some(&self.context)).unwrap().apis.len() as NodeId
    }

    pub async fn scrape(&self, node: NodeId) -> Option<String> {
        let context = Context::load(Some(&self.context)).unwrap();
        let token = std::fs::read_to_string(context.token.unwrap()).unwrap();
        let request =
            self.http.get(format!("{}/metrics", context.apis[node as usize - 1])).bearer_auth(token.trim());
        request.send().await.ok()?.error_for_status().ok()?.text().await.ok()
    }

    /// What Prometheus would store of all nodes, by series.
    async fn series(&self) -> Vec<(String, String)> {
        let mut series = Vec::new();
        for node in self.nodes() {
            let metrics = self.scrape(node).await;
            let own = format!("job=\"muster\",instance=\"n{node}\"");
            series.push((format!("up{{{own}}}"), u8::from(metrics.is_some()).to_string()));
            let lines = metrics.iter().flat_map(|metrics| metrics.lines());
            for line in lines.filter(|line| !line.starts_with('#') && !line.contains("_bucket{")) {
                let (name, value) = line.rsplit_once(' ').unwrap();
                let name = match name.split_once('{') {
                    Some((name, labels)) => format!("{name}{{{own},{labels}"),
                    None => format!("{name}{{{own}}}"),
                };
                series.push((name, value.to_owned()));
            }
        }
        series
    }
}

fn check(holds: bool, otherwise: &str) -> Check {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}

fn names(health_issue: &HealthIssue, text: &str) -> Check {
    let has_next_step = text.contains(health_issue.next_step);
    check(
        text.contains(health_issue.code) && has_next_step,
        &format!("no {} with its next step in: {text}", health_issue.code),
    )
}

async fn until(place: &str, mut look: impl AsyncFnMut() -> Check) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(missing) = look().await {
        assert!(Instant::now() < deadline, "{place}: {missing}");
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
}

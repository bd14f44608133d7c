//! Tests released programs with current ones. `MUSTER_RELEASED` names their folder; `./ops/test released` runs them.

use super::text_of;
use crate::support::ran;
use events::ids::{GATE, NodeId};
use nodes_api::Status;
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::agents::{AgentHome, AgentPlan, ReportedEvent};
use ops_demo::cluster::evidence::{self, ARCHIVE};
use ops_demo::dev::attacks;
use ops_demo::programs::Programs;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tests::TemporaryStage;
use tests::wait::until;

/// Settings under which a member that missed a snapshot must install it, and history is removed after one day.
const SHORT_HISTORY: &str =
    "\n[raft]\nkeep_entries = 5\n\n[retention]\nage_days_max = 1\ncheck_seconds = 1\n";

pub(crate) fn released() -> Option<Programs> {
    let folder = PathBuf::from(std::env::var_os("MUSTER_RELEASED")?);
    Some(Programs::of(folder.join("muster"), tests::nats_server()).unwrap())
}

/// Makes the segments of a stopped node's archive two days older. Returns whether there are any.
pub(crate) fn backdate_manifest(archive: &Path) -> bool {
    let older = |line: &str| {
        let mut line: Value = serde_json::from_str(line).unwrap();
        line.as_object_mut().unwrap().remove("check");
        // A segment without entries has no timestamp.
        line["last_stamp"] = line["last_stamp"].as_u64().map(|stamp| stamp - 2 * 86_400_000).into();
        let text = line.to_string();
        let open = text.strip_suffix('}').unwrap();
        format!("{open},\"check\":\"{}\"}}\n", data_encoding::HEXLOWER.encode(&Sha256::digest(open)))
    };
    let manifest = archive.join("manifest.jsonl");
    let Ok(text) = std::fs::read_to_string(&manifest) else { return false };
    std::fs::write(manifest, text.lines().map(older).collect::<String>()).unwrap();
    !text.is_empty()
}

fn has_newest_level(status: &Status) -> bool {
    status.level_in_force == projector::SNAPSHOT_VERSION
}

/// Three nodes with terminals that send heartbeats all the time.
pub(crate) struct Cluster {
    pub(crate) staged: TemporaryStage,
    /// The reasons of the operator commands that were acknowledged.
    pub(crate) ordered: Vec<String>,
}

impl Cluster {
    pub(crate) async fn start(programs: &Programs) -> Self {
        Cluster { staged: tests::staged_with(programs, tests::drill_size(7, 16)).await, ordered: Vec::new() }
    }

    pub(crate) fn data(&self, node: NodeId) -> PathBuf {
        self.staged.stage.cluster.data_directory(node).unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn run(&self, muster: &Path, line: &str) -> String {
        let mut command = Command::new(muster);
        command.args(line.split(' ')).current_dir(self.staged.dir.path());
        let ran = ran(command.env("MUSTER_CONTEXT", "context.json").output().unwrap());
        assert_eq!(ran.code, 0, "{} {line}\n{}{}", muster.display(), ran.stdout, ran.stderr);
        ran.stdout
    }

    /// Waits until the statuses of the responding nodes satisfy `fit`.
    pub(crate) async fn until(&mut self, what: &str, fit: impl Fn(&[Status]) -> bool) {
        let cluster = &mut self.staged.stage.cluster;
        cluster.nodes.until(&cluster.api, what, fit).await.unwrap();
    }

    pub(crate) async fn applied(&self) -> u64 {
        self.staged.stage.cluster.statuses().await.iter().map(|status| status.applied).max().unwrap()
    }

    /// Checks that terminals get replies, and that the CLIs of both versions can write.
    pub(crate) async fn serves(&mut self) {
        let heard = || self.staged.stage.crowd.counters().heartbeats_acknowledged;
        let wanted = heard() + tests::drill_size(6, 20);
        until("more heartbeats", || (heard() >= wanted).then_some(())).await;
        let device = self.staged.stage.devices().last().unwrap();
        for muster in released().map(|released| released.muster).into_iter().chain([tests::muster()]) {
            let reason = format!("order-{}.", self.ordered.len());
            self.run(&muster, &format!("device notify {device} --reason {reason}"));
            self.ordered.push(reason);
        }
    }

    async fn stop(&mut self, node: NodeId) {
        self.staged.stage.cluster.stop(node).await.unwrap();
    }

    pub(crate) async fn start_as(&mut self, node: NodeId, programs: &Programs) {
        self.staged.stage.cluster.use_program(&programs.muster);
        self.staged.stage.cluster.start(node).unwrap();
        self.until("it answers", |all| all.iter().any(|status| status.node == node)).await;
    }

    /// One step of docs/operate/upgrade.md.
    pub(crate) async fn restart_as(&mut self, node: NodeId, programs: &Programs) {
        self.stop(node).await;
        self.start_as(node, programs).await;
        self.staged.stage.cluster.wait_until_ready().await.unwrap();
        self.staged.stage.cluster.settle().await.unwrap();
        self.serves().await;
    }

    /// As `restart_as`, while the archived segments are in cold storage.
    async fn restart_without_archive(&mut self, node: NodeId, programs: &Programs) {
        let archive = self.data(node).with_file_name(ARCHIVE).join(format!("node-{node}"));
        let cold = self.staged.dir.path().join("cold.log");
        let first = archive.join("segment-0000000000000001.log");
        std::fs::rename(&first, &cold).unwrap();
        self.restart_as(node, programs).await;
        std::fs::rename(cold, first).unwrap();
    }

    fn has_logged(&self, node: NodeId, words: &str) -> bool {
        text_of(self.staged.dir.path().join(format!("cluster/node-{node}.log"))).contains(words)
    }

    async fn lead(&mut self, node: NodeId) {
        if self.staged.stage.cluster.leader().await != Some(node) {
            self.run(&tests::muster(), &format!("cluster transfer-leader --to {node}"));
        }
        self.until("it leads", |all| all.iter().all(|status| status.leader == Some(node))).await;
        self.serves().await;
    }

    pub(crate) async fn shorten_history(&mut self, released: &Programs) {
        for node in 1..=3 {
            let config = self.data(node).with_file_name("node.toml");
            let text =
                format!("{}{SHORT_HISTORY}archive_directory = \"{ARCHIVE}\"\n", text_of(config.clone()));
            std::fs::write(config, text).unwrap();
            self.restart_as(node, released).await;
        }
    }

    /// Makes the running nodes take snapshots and purge all their current entries. Purging runs in the background, so
    /// this takes several snapshots.
    pub(crate) async fn purge(&mut self) {
        for _ in 0..3 {
            let now = self.applied().await + 10;
            self.until("the log grows", |all| all.iter().all(|status| status.applied > now)).await;
            let context = &self.staged.stage.cluster.context;
            for url in &context.apis {
                let node = Api::of(&Context { apis: vec![url.clone()], ..context.clone() }).unwrap();
                let _unless_it_is_stopped = node.post::<_, Value>("/v1/snapshot", &()).await;
            }
            self.until("snapshots", |all| all.iter().all(|status| status.snapshot > Some(now))).await;
            self.serves().await;
        }
    }

    /// Makes the released node remove its archived segments, by backdating their lines in the manifest by two days.
    pub(crate) async fn remove_old_segments(&mut self, node: NodeId, released: &Programs) {
        // A restart begins a new segment, whose header records which earlier segments Raft no longer needs.
        self.restart_as(node, released).await;
        let manifest = self.data(node).with_file_name(ARCHIVE).join(format!("node-{node}/manifest.jsonl"));
        until("an archived segment", || manifest.metadata().ok().filter(|file| file.len() > 0)).await;
        self.stop(node).await;
        backdate_manifest(manifest.parent().unwrap());
        self.start_as(node, released).await;
        let first = self.data(node).join("log/segment-0000000000000001.log");
        until("the first segment to be removed", || (!first.exists()).then_some(())).await;
        self.staged.stage.cluster.settle().await.unwrap();
    }

    pub(crate) async fn until_gaps_are_filled(&self, node: NodeId) {
        let gaps = self.data(node).join("backfill/gaps.json");
        let is_whole = || std::fs::read_to_string(&gaps).map_or(true, |gaps| !gaps.contains("through"));
        until("gaps to be filled", || is_whole().then_some(())).await;
    }

    /// Whether this version's feature level is active on the node. The release may have logged a `LevelRaised` of its own.
    async fn is_raised(&self, node: NodeId) -> bool {
        let statuses = self.staged.stage.cluster.statuses().await;
        has_newest_level(statuses.iter().find(|status| status.node == node).expect("the node answers"))
    }

    /// Checks that both versions read the same data from the log of a mixed-version cluster.
    async fn judge_alike(&self, node: NodeId, released: &Programs) {
        let (data, until) = (self.data(node), self.applied().await - 10);
        let archive = data.with_file_name(ARCHIVE).join(format!("node-{node}"));
        for table in ["events", "devices", "flags", "operations", "licenses"] {
            let (data, archive) = (data.display(), archive.display());
            let line = format!("replay export --table {table} --until {until} --data {data} {archive}");
            let [was, is] = [&released.muster, &tests::muster()].map(|muster| self.run(muster, &line));
            assert!(!was.is_empty() && was.lines().count() == is.lines().count(), "{table}");
            for (was, is) in was.lines().zip(is.lines()) {
                let [was, is] = [was, is].map(|row| serde_json::from_str::<Value>(row).unwrap());
                // `rule_name` and `about` have replaced two columns of flags.
                let skipped: &[_] = if table == "flags" { &["kind", "subject"] } else { &["data"] };
                for (field, value) in
                    was.as_object().unwrap().iter().filter(|(field, _)| !skipped.contains(&field.as_str()))
                {
                    assert_eq!(is[field], *value, "{table}, `{field}` of {is}");
                }
            }
        }
    }

    /// With all nodes on this version, checks that the feature level rises, the states are equal, and each log has
    /// every confirmed write.
    async fn ends_whole(mut self) {
        self.until("the level rises", |all| all.len() == 3 && all.iter().all(has_newest_level)).await;
        for node in 1..=3 {
            // The first wording is that of released versions.
            for words in ["of another level", "of a different feature level"] {
                assert!(!self.has_logged(node, words), "node {node} could not use a snapshot");
            }
        }
        self.serves().await;
        let now = self.applied().await;
        let is_later = |status: &Status| status.digest.is_some_and(|at| at.index > now);
        self.until("all have a digest", |all| all.len() == 3 && all.iter().all(is_later)).await;
        let operations = self.run(&tests::muster(), "operation list --json");
        assert!(self.ordered.iter().all(|reason| operations.matches(reason).count() == 1), "{operations}");
        for node in 1..=3 {
            self.until_gaps_are_filled(node).await;
        }
        let stage = &mut self.staged.stage;
        let mut heard: BTreeSet<_> = stage.crowd.stop().await.unwrap().iter().map(|it| it.name).collect();
        for (home, agent) in &mut stage.agents {
            agent.stop().await.unwrap();
            heard.extend(agent.acknowledged(home.device).unwrap());
        }
        let evidence = evidence::gather(&stage.cluster).await.unwrap();
        assert_eq!(evidence.found_in_every_log(&heard), heard.len());
        assert!(evidence.digests_equal());
        assert!(evidence.statuses.iter().all(|status| status.automation.running));
    }
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn a_released_cluster_is_upgraded_under_load_and_attack_and_can_roll_back_until_its_last_node() {
    let released = released().expect("MUSTER_RELEASED is set");
    let (mut cluster, today) = (Cluster::start(&released).await, tests::programs());
    cluster.shorten_history(&released).await;
    cluster.purge().await;
    for node in 1..=3 {
        cluster.remove_old_segments(node, &released).await;
    }
    cluster.lead(3).await;
    cluster.restart_without_archive(1, &today).await;
    cluster.lead(1).await;

    let stage = &cluster.staged.stage;
    drop(attacks::prepare(stage, Duration::from_secs(10), &|_| {}).await.unwrap().await.unwrap());
    cluster.purge().await;
    cluster.restart_as(1, &released).await;

    for node in [1, 2] {
        cluster.restart_as(node, &today).await;
    }
    for leader in [3, 2] {
        cluster.lead(leader).await;
    }
    cluster.judge_alike(1, &released).await;
    assert!(!cluster.is_raised(2).await);
    cluster.restart_as(3, &today).await;
    cluster.ends_whole().await;
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn a_member_that_was_down_catches_up_by_snapshot_from_a_leader_of_the_other_version() {
    let released = released().expect("MUSTER_RELEASED is set");
    let (mut cluster, today) = (Cluster::start(&released).await, tests::programs());
    cluster.shorten_history(&released).await;
    for (leader, away, programs) in [(3, 1, &today), (1, 3, &released)] {
        cluster.lead(leader).await;
        cluster.stop(away).await;
        cluster.purge().await;
        cluster.start_as(away, programs).await;
        let now = cluster.applied().await;
        cluster.until("it follows", |all| all.iter().any(|it| it.node == away && it.applied > now)).await;
        assert!(cluster.has_logged(away, "received a snapshot"));
    }
    cluster.restart_as(2, &today).await;
    assert!(!cluster.is_raised(1).await);
    cluster.restart_as(3, &today).await;
    cluster.ends_whole().await;
}

/// Commands with human-readable output, which the recorded session does not check, and read-modify-write commands.
const COMMANDS: &str = "status; member list; lot list; device list; device show DEVICE; device explain DEVICE --whole; \
    find DEVICE; flag list --all; flag report; case list --all; operation list; policy list; rule list; source bans; \
    rollout status; code issue --count 2 --plan basic --out more.csv; code list; license list; \
    license pay LICENSE --reference a --credit 30d --reason paid; license hold LICENSE unpaid --reason dispute; \
    license lift LICENSE unpaid --reason settled; license reissue LICENSE --out new.csv --reason lost; \
    device label DEVICE BOX-1; rollout group lab --add DEVICE; source ban home.shop-1 --for 1h --reason noise; \
    source unban home.shop-1 --reason quiet; policy adopt policies.toml --yes --reason same; \
    rule remove replay --yes --reason unwanted; operation trip-breaker --reason doubts; \
    operation reset-breaker --reason looked; log checkpoint";

/// Checks that the CLI and agents of `clients` work with a cluster of `nodes`. Then replaces the agents with the other
/// version, which continues from their state.
async fn clients_are_served(nodes: &Programs, clients: &Programs) {
    let mut cluster = Cluster::start(&Programs { agent: clients.agent.clone(), ..nodes.clone() }).await;
    let device = cluster.staged.stage.agents[0].0.device.to_string();
    let license = || -> Value {
        serde_json::from_str(
            &cluster.run(&clients.muster, &format!("license statement --device {device} --json")),
        )
        .unwrap()
    };
    let before = license();
    let policies = cluster.run(&released().unwrap().muster, "policy show --shipped");
    std::fs::write(cluster.staged.dir.path().join("policies.toml"), policies + "\n# again\n").unwrap();
    for line in COMMANDS.split("; ") {
        let line = line.replace("DEVICE", &device).replace("LICENSE", before["license"].as_str().unwrap());
        cluster.run(&clients.muster, &line);
    }
    assert_eq!(license()["term"]["ends"], before["term"]["ends"].as_u64().unwrap() + 30 * 86_400_000);

    for agent in [&nodes.agent, &clients.agent] {
        let stage = &mut cluster.staged.stage;
        let (home, running) = &mut stage.agents[0];
        running.stop().await.unwrap();
        let said = running.events().unwrap().len();
        let plan = AgentPlan { binary: agent.clone(), ..stage.agent_plan.clone() };
        *home = AgentHome::set_up(&plan, &stage.burned.terminals[0], &stage.users[GATE]).unwrap();
        *running = home.run().unwrap();
        let is_heard = |said: &ReportedEvent| matches!(said, ReportedEvent::Acknowledged { .. });
        until("a verdict", || running.events().unwrap()[said..].iter().any(is_heard).then_some(())).await;
        for order in ["restrict", "reinstate", "challenge", "rekey"] {
            cluster.run(&clients.muster, &format!("device {order} {device} --reason test"));
            let list = format!("operation list --device {device} --limit 1 --json");
            until(order, || cluster.run(&clients.muster, &list).contains("obeyed").then_some(())).await;
        }
    }
    assert_eq!(cluster.run(&clients.muster, "flag list --json").trim(), "[]", "nobody took it for a copy");
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn released_agents_work_with_todays_cluster() {
    let released = released().expect("MUSTER_RELEASED is set");
    clients_are_served(&tests::programs(), &Programs { agent: released.agent, ..tests::programs() }).await;
}

#[tokio::test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn todays_clients_work_with_a_released_cluster() {
    let released = released().expect("MUSTER_RELEASED is set");
    clients_are_served(&released, &tests::programs()).await;
}

/// One cell of these programs' row in the table of releases.
fn release_table_cell(released: &Programs, column: usize) -> String {
    let version = ran(Command::new(&released.muster).arg("--version").output().unwrap()).stdout;
    let start = format!("| {} |", version.split_whitespace().last().unwrap());
    let table = text_of(tests::root().join("docs/internals/releases.md"));
    let row = table.lines().find(|row| row.starts_with(&start)).expect("the table lists each release");
    row.split('|').nth(column).unwrap().trim_matches([' ', '`']).to_owned()
}

/// The highest feature level of these programs.
pub(crate) fn level_of(released: &Programs) -> u16 {
    release_table_cell(released, 4).parse().unwrap()
}

//! A single server starts with its clock 40 days after its last log entry.

use super::site::{faketime, kernel_clock, reports};
use crate::support::muster_json;
use events::license::Claims;
use events::license::token::unverified_claims;
use events::time::{DAY_MILLIS, HOUR_MILLIS, Timestamp};
use nodes_api::Status;
use nodes_api::health_issues::{CLOCKS_JUMPED, LOG_TIME_AHEAD};
use ops_demo::children::{Child, spawn};
use ops_demo::service::{AuthorizerProcess, Identity, Site};
use ops_present::times::now;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use tests::TemporaryStage;
use tests::wait::until_true;

const GAP_MILLIS: u64 = 40 * DAY_MILLIS;
/// The agent whose license ends in 30 days. The others have a year.
const MONTHLY: usize = 0;
const YEARLY: usize = 1;

struct Server {
    staged: TemporaryStage,
    /// The environment of a program whose clock is 40 days ahead.
    ahead: Vec<(&'static str, String)>,
    monthly_license: String,
}

impl Server {
    async fn start() -> Option<Self> {
        let Some(faketime) = faketime() else {
            testkit::skip("there is no libfaketime, so no clock was set ahead");
            return None;
        };
        let staged = tests::staged_on(1, &tests::programs(), 4).await;
        let library = kernel_clock(staged.dir.path());
        let ahead = vec![
            ("LD_PRELOAD", format!("{} {}", library.display(), faketime.display())),
            ("KERNEL_CLOCK", staged.dir.path().join("kernel-clock").display().to_string()),
            ("FAKETIME", format!("+{}", GAP_MILLIS / 1_000)),
            ("DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ];
        let mut server = Server { staged, ahead, monthly_license: String::new() };
        for at in [MONTHLY, YEARLY] {
            let socket = server.socket(at);
            let (home, agent) = &mut server.staged.stage.agents[at];
            agent.stop().await.unwrap();
            home.enable_license_socket(&socket).unwrap();
            *agent = home.run().unwrap();
        }
        until_true("a token", async || server.token(MONTHLY).await.is_some()).await;
        let license = server.token(MONTHLY).await.unwrap().license.to_string();
        let end = now().plus_millis(30 * DAY_MILLIS).to_string();
        server.json(&format!("license cancellation {license} --on {} --reason monthly", &end[..10]));
        Some(Server { monthly_license: license, ..server })
    }

    fn json(&self, line: &str) -> Value {
        let words: Vec<_> = line.split(' ').chain(["--context", "context.json"]).collect();
        muster_json(self.staged.dir.path(), &words)
    }

    fn socket(&self, agent: usize) -> PathBuf {
        self.staged.dir.path().join(format!("agent-{agent}.sock"))
    }

    async fn token(&self, agent: usize) -> Option<Claims> {
        unverified_claims(&Identity::Agent(self.socket(agent)).session_request([0; 32]).await.ok()?.token)
    }

    fn monthly_license_is_active(&self) -> bool {
        let states = self.json("license list --state active").to_string();
        states.contains(&self.monthly_license)
    }

    fn set_kernel_status(&self, status: &str) {
        std::fs::write(self.staged.dir.path().join("kernel-clock"), status).unwrap();
    }

    fn cut_power(&mut self) {
        self.staged.stage.cluster.kill_all().unwrap();
    }

    /// Returns once the node has served terminals.
    async fn boot(&mut self, is_ahead: bool) -> Status {
        let cluster = &mut self.staged.stage.cluster;
        cluster.environment = if is_ahead { self.ahead.clone() } else { Vec::new() };
        cluster.launch().await.unwrap();
        let before = self.until("it leads", |status| status.leader.is_some()).await.counts.heartbeats;
        self.until("it serves terminals", |status| status.counts.heartbeats > before + 4).await
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&Status) -> bool) -> Status {
        let cluster = &mut self.staged.stage.cluster;
        let api = cluster.api.clone();
        cluster.until_all(&api, what, |all| holds(&all[0])).await.unwrap().remove(0)
    }

    /// One authorizer with the real clock, and one that is ahead.
    async fn authorizers(&self) -> [AuthorizerProcess; 2] {
        let (dir, context) = (self.staged.dir.path(), self.staged.stage.cluster.authorizer_context());
        let settings: String = self.ahead.iter().map(|(name, value)| format!("{name}='{value}' ")).collect();
        let ahead = dir.join("muster-ahead");
        let script = format!("#!/bin/sh\n{settings}exec '{}' \"$@\"\n", tests::muster().display());
        std::fs::write(&ahead, script).unwrap();
        std::fs::set_permissions(&ahead, std::fs::Permissions::from_mode(0o755)).unwrap();
        [
            AuthorizerProcess::start(&tests::muster(), &context, &dir.join("real"), "").await.unwrap(),
            AuthorizerProcess::start(&ahead, &context, &dir.join("ahead"), "").await.unwrap(),
        ]
    }

    async fn restart_agent_ahead(&mut self, at: usize) -> Child {
        let (home, agent) = &mut self.staged.stage.agents[at];
        agent.stop().await.unwrap();
        let mut command = Command::new(tests::programs().agent);
        command.arg("--config").arg(home.config()).arg("run").envs(self.ahead.clone());
        spawn("the agent", command, &self.staged.dir.path().join("agent-ahead.log")).unwrap()
    }

    async fn until_plays(&self, agent: usize, authorizers: &[AuthorizerProcess]) {
        for authorizer in authorizers {
            let site = Site::new(&authorizer.url()).unwrap();
            let mut player = site.player(Identity::Agent(self.socket(agent)), [198, 18, 0, 1].into());
            until_true("a session", async || player.renew().await.is_ok_and(|reply| reply.is_ok())).await;
            assert!(player.get_without_renewal("/check").await.unwrap().is_ok());
        }
    }
}

fn is_ahead(time: Timestamp) -> bool {
    time.millis_since(now()) > HOUR_MILLIS
}

#[tokio::test(flavor = "multi_thread")]
async fn a_boot_with_a_wrong_clock_ends_no_license() {
    let Some(mut server) = Server::start().await else { return };
    for kernel_status in ["filtered", "unsynchronized"] {
        server.set_kernel_status(kernel_status);
        server.cut_power();
        let status = server.boot(true).await;
        assert!(server.monthly_license_is_active(), "{kernel_status}");
        assert!(!is_ahead(status.stamp) && reports(&status, &CLOCKS_JUMPED), "{status:?}");
    }
    let authorizers = server.authorizers().await;
    server.until_plays(MONTHLY, &authorizers).await;

    server.cut_power();
    let status = server.boot(false).await;
    assert!(server.monthly_license_is_active());
    assert!(!reports(&status, &CLOCKS_JUMPED) && !reports(&status, &LOG_TIME_AHEAD), "{status:?}");
    server.until_plays(MONTHLY, &authorizers[..1]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_was_off_serves_at_once_and_follows_its_clock_when_it_is_synchronized() {
    let Some(mut server) = Server::start().await else { return };
    server.set_kernel_status("unsynchronized");
    server.cut_power();
    assert!(!is_ahead(server.boot(true).await.stamp));

    // A terminal that stayed on has counted the 40 days, and accepts only a token that outlasts them.
    let outlasts_gap = |token: Claims| token.expires > now().plus_millis(GAP_MILLIS);
    until_true("a longer lease", async || server.token(YEARLY).await.is_some_and(outlasts_gap)).await;
    assert!(!server.token(MONTHLY).await.is_some_and(outlasts_gap), "a lease ends with the paid time");
    let _agent = server.restart_agent_ahead(YEARLY).await;
    let authorizers = server.authorizers().await;
    server.until_plays(YEARLY, &authorizers).await;

    server.set_kernel_status("synchronized");
    server.until("the new time", |status| is_ahead(status.stamp) && !reports(status, &CLOCKS_JUMPED)).await;
    assert!(!server.monthly_license_is_active());
    server.until_plays(YEARLY, &authorizers[1..]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_server_distrusts_its_clock_and_keeps_its_recovery_point() {
    let Some(mut server) = Server::start().await else { return };
    let cluster = &server.staged.stage.cluster;
    let (config, data) = (cluster.config(1).display().to_string(), cluster.data_directory(1).unwrap());
    server.json(&format!("backup create --config {config} --to backups"));
    server.cut_power();
    std::fs::remove_dir_all(data).unwrap();
    server.json(&format!("backup restore --config {config} --from backups --until latest"));

    server.set_kernel_status("unsynchronized");
    server.boot(true).await;
    // The status has a census of the fleet, which may be older than its timestamp.
    let status = server.until("the restore", |status| status.restore.is_some()).await;
    assert!(server.monthly_license_is_active() && !is_ahead(status.stamp));
    let recovery_point = status.restore.unwrap().recovery_point.unwrap();
    server.until_plays(MONTHLY, &server.authorizers().await).await;

    server.set_kernel_status("synchronized");
    let has_moved = |status: &Status| status.restore.as_ref().is_some_and(|it| is_ahead(it.restored_at));
    let restore = server.until("the real time of the restore", has_moved).await.restore.unwrap();
    assert_eq!(restore.recovery_point, Some(recovery_point));
}

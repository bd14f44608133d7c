//! Tests a disk that reverted to an earlier state, and clocks that jumped ahead.

use super::observer::Observer;
use crate::support::{muster, muster_json};
use events::ids::NodeId;
use events::limits::LOG_PAUSE_MILLIS;
use nodes_api::Status;
use nodes_api::health_issues::{CLOCK_OFF, CLOCKS_JUMPED, HISTORY_DIFFERS, LOG_TIME_AHEAD, OLDER_DISK};
use nodes_client::context::Context;
use ops_demo::cluster::evidence;
use ops_demo::cluster::members::DevCluster;
use ops_demo::dev::stage::Stage;
use platform::clock::{Clock, SystemClock};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tests::wait::until;

const TWO_DAYS_SECONDS: u64 = 2 * 86_400;

async fn beats(stage: &Stage, more: u64) {
    let acknowledged = || stage.crowd.counters().heartbeats_acknowledged;
    let before = acknowledged();
    until("more heartbeats", || (acknowledged() >= before + more).then_some(())).await;
}

async fn status_until(cluster: &DevCluster, what: &str, holds: impl Fn(&Status) -> bool) -> Status {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        if let Some(status) = cluster.statuses().await.into_iter().find(&holds) {
            return status;
        }
        assert!(Instant::now() < deadline, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_disk_is_reported_everywhere_while_its_node_waits_and_no_heartbeat_is_lost() {
    let mut staged = tests::staged(6).await;
    let stage = &mut staged.stage;
    let mut observer = Observer::of(&stage.cluster).await;
    let leader = stage.cluster.wait_until_ready().await.unwrap();
    let (older, third): (NodeId, NodeId) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let (data, copy) = (stage.cluster.data_directory(older).unwrap(), staged.dir.path().join("copy"));
    stage.cluster.kill(older).unwrap();
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    stage.cluster.start(older).unwrap();
    stage.cluster.wait_until_ready().await.unwrap();
    stage.cluster.kill(third).unwrap();
    beats(stage, 12).await;

    stage.cluster.kill(older).unwrap();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    stage.cluster.start(older).unwrap();
    let status = observer.sees(&OLDER_DISK, &[older], 3).await;
    assert!(status.contains(&format!("is waiting for node {third}")), "{status}");

    stage.cluster.start(third).unwrap();
    observer.sees_all_clear().await;
    stage.cluster.kill(third).unwrap();
    beats(stage, 6).await;
    stage.cluster.launch().await.unwrap();
    let names: BTreeSet<_> = stage.crowd.stop().await.unwrap().iter().map(|it| it.name).collect();
    assert_eq!(evidence::gather(&stage.cluster).await.unwrap().found_in_every_log(&names), names.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_history_forwards_no_write_of_a_revoked_token() {
    let mut staged = tests::staged(3).await;
    let (dir, cluster) = (staged.dir.path(), &mut staged.stage.cluster);
    let run = |line: &str| {
        let line = format!("{line} --reason test --context context.json");
        muster_json(dir, &Vec::from_iter(line.split(' ')))
    };
    let token = run("token create --name leaked --role admin --until 9d --out leaked")["id"].take();
    Context::edit(&dir.join("leaked/context.json"), |context| context.apis.truncate(1)).unwrap();
    let write =
        || muster(dir, &["source", "ban", "home.x", "--reason", "test", "--context", "leaked/context.json"]);

    // Nodes 2 and 3 return to a time before entries that node 1 has.
    cluster.settle().await.unwrap();
    cluster.kill_all().unwrap();
    let disks = [2, 3].map(|node| (cluster.data_directory(node).unwrap(), dir.join(format!("copy-{node}"))));
    for (data, copy) in &disks {
        assert!(Command::new("cp").arg("-a").args([data, copy]).status().unwrap().success());
    }
    cluster.launch().await.unwrap();
    assert_eq!(write().code, 0);
    // A node stores its commit index with its next entry.
    run("source unban home.x");
    cluster.settle().await.unwrap();
    cluster.kill_all().unwrap();
    for (data, copy) in &disks {
        std::fs::remove_dir_all(data).unwrap();
        std::fs::rename(copy, data).unwrap();
    }
    [2, 3].into_iter().for_each(|node| cluster.start(node).unwrap());
    status_until(cluster, "a leader", |status| status.leader == Some(status.node)).await;
    // The new history becomes longer than the lost one, usually in the same term.
    (0..10).for_each(|number| drop(run(&format!("source ban other.n{number}"))));
    run(&format!("token revoke {}", token.as_str().unwrap()));
    cluster.start(1).unwrap();
    let differs = |status: &Status| status.health_issues.iter().any(|it| it.code == HISTORY_DIFFERS.code);
    status_until(cluster, "another history", differs).await;

    assert_eq!(write().code, 3);
    assert_eq!(muster(dir, &["source", "bans", "--context", "leaked/context.json"]).code, 3);
    let bans = muster_json(dir, &["source", "bans", "--context", "context.json"]);
    assert!(!bans.to_string().contains("home.x"), "{bans}");
}

/// The wall clock of the nodes that start from now on, through libfaketime. It reads the offset from a file each second.
struct Clocks(PathBuf);

impl Clocks {
    fn of(cluster: &mut DevCluster, dir: &Path) -> Option<Self> {
        let libraries = std::fs::read_dir("/usr/lib").ok()?.flatten();
        let library =
            libraries.map(|it| it.path().join("faketime/libfaketimeMT.so.1")).find(|it| it.exists())?;
        let (clocks, program) = (Clocks(dir.join("offset")), dir.join("muster-with-offset"));
        let script = format!(
            "#!/bin/sh\nexport FAKETIME_TIMESTAMP_FILE='{}' FAKETIME_CACHE_DURATION=1 DONT_FAKE_MONOTONIC=1\nKERNEL_CLOCK='{}' LD_PRELOAD='{} {}' exec '{}' \"$@\"\n",
            clocks.0.display(),
            dir.join("kernel-clock").display(),
            crate::recovery::site::kernel_clock(dir).display(),
            library.display(),
            tests::muster().display()
        );
        std::fs::write(&program, script).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        cluster.use_program(&program);
        Some(clocks)
    }

    fn set_ahead(&self, seconds: u64) {
        nodes_client::files::write_public(&self.0, format!("+{seconds}\n").as_bytes()).unwrap();
    }
}

async fn restart_all(cluster: &mut DevCluster, clocks: &Clocks, ahead_seconds: u64) {
    (1..=3).for_each(|node| cluster.kill(node).unwrap());
    clocks.set_ahead(ahead_seconds);
    cluster.launch().await.unwrap();
}

fn seconds_ahead(status: &Status) -> u64 {
    status.stamp.millis_since(SystemClock::new().now()) / 1_000
}

#[tokio::test(flavor = "multi_thread")]
async fn clocks_two_days_ahead_and_log_time_that_followed_them_are_reported_everywhere() {
    let mut staged = tests::staged(6).await;
    let stage = &mut staged.stage;
    let Some(clocks) = Clocks::of(&mut stage.cluster, staged.dir.path()) else {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    };
    restart_all(&mut stage.cluster, &clocks, 0).await;
    let mut observer = Observer::of(&stage.cluster).await;
    observer.sees_all_clear().await;

    // Running nodes see the jump, and keep it out of the log.
    clocks.set_ahead(TWO_DAYS_SECONDS);
    observer.sees(&CLOCKS_JUMPED, &[1, 2, 3], 0).await;
    beats(stage, 6).await;
    clocks.set_ahead(0);
    observer.sees_all_clear().await;
    assert!(stage.cluster.statuses().await.iter().all(|status| seconds_ahead(status) == 0));

    // To a starting node, the jump looks like cluster downtime, so the leader waits for its time service.
    restart_all(&mut stage.cluster, &clocks, TWO_DAYS_SECONDS).await;
    let doubts = |status: &Status| crate::recovery::site::reports(status, &CLOCKS_JUMPED);
    status_until(&stage.cluster, "the doubt", doubts).await;
    beats(stage, 6).await;
    // Log time goes on after a pause, which may be longer than the restart took.
    let statuses = stage.cluster.statuses().await;
    assert!(statuses.iter().all(|status| seconds_ahead(status) <= LOG_PAUSE_MILLIS / 1_000), "{statuses:?}");
    std::fs::write(staged.dir.path().join("kernel-clock"), "synchronized").unwrap();
    status_until(&stage.cluster, "the new time", |status| seconds_ahead(status) > TWO_DAYS_SECONDS - 60)
        .await;
    observer.sees_all_clear().await;
    clocks.set_ahead(0);
    observer.sees(&LOG_TIME_AHEAD, &[1, 2, 3], 0).await;

    // Log time goes on: a terminal that stops becomes silent.
    status_until(&stage.cluster, "nobody silent", |status| status.silent == 0).await;
    stage.agents[0].1.stop().await.unwrap();
    let status = status_until(&stage.cluster, "a silent terminal", |status| status.silent == 1).await;

    // Real time catches up.
    clocks.set_ahead(seconds_ahead(&status));
    observer.sees_all_clear().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_restarted_nodes_report_the_clock_skew_that_blocks_their_writes() {
    let mut staged = tests::staged(6).await;
    let cluster = &mut staged.stage.cluster;
    (1..=3).for_each(|node| cluster.kill(node).unwrap());
    cluster.start(1).unwrap();
    let Some(clocks) = Clocks::of(cluster, staged.dir.path()) else {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    };
    clocks.set_ahead(600);
    cluster.start(2).unwrap();
    let has_skew = |status: &Status| status.health_issues.iter().any(|issue| issue.code == CLOCK_OFF.code);
    for node in [1, 2] {
        let status =
            status_until(cluster, "the skew", |status| status.node == node && has_skew(status)).await;
        assert_eq!(seconds_ahead(&status), 0);
    }

    clocks.set_ahead(0);
    let corrected = SystemClock::new().now();
    status_until(cluster, "a new entry", |status| status.stamp > corrected && !has_skew(status)).await;
}

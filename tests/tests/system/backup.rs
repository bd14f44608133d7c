//! Backups of running nodes, and what a restore refuses. `released/life.rs` restores whole clusters.

use crate::support::{muster, muster_json};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const FIRST_SEGMENT: &str = "data/log/segment-0000000000000001.log";

fn back_up(dir: &Path) -> (PathBuf, u64, u64) {
    let report = muster_json(dir, &["backup", "create", "--config", "nodes/1/node.toml", "--to", "backups"]);
    let number = |field: &str| report[field].as_u64().unwrap();
    (
        dir.join(report["backup"].as_str().unwrap()),
        number("bytes") - number("copied_bytes"),
        number("last_index"),
    )
}

#[track_caller]
fn assert_refused(dir: &Path, line: &str, code: i32, cause: &str) {
    let ran = muster(dir, &line.split(' ').collect::<Vec<_>>());
    assert!(ran.code == code && ran.stderr.contains(cause), "{line}: {} {}", ran.code, ran.stderr);
}

fn run(dir: &Path, script: &str) {
    assert!(
        Command::new("sh").args(["-ec", script]).current_dir(dir).status().unwrap().success(),
        "{script}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_incremental_and_an_invalid_one_is_refused_with_the_cause() {
    let mut staged = tests::staged(3).await;
    let (dir, cluster) = (&staged.dir.path().join("cluster"), &mut staged.stage.cluster);
    // Restarting the node closes its first segment.
    cluster.stop(1).await.unwrap();
    cluster.launch().await.unwrap();
    let (first, shared_first, first_index) = back_up(dir);
    // Simulate the leftovers of an interrupted run: half of a file, and a file that the node no longer has.
    run(
        dir,
        "d=backups/node-1/unfinished; mkdir -p $d/data/log; echo x > $d/data/log/segment-0000000000000002.log; echo x > $d/data/old",
    );
    assert_refused(
        dir,
        "backup restore --config nodes/1/node.toml --from backups/node-1/unfinished",
        5,
        "was interrupted",
    );
    let (second, shared_second, second_index) = back_up(dir);
    let [in_first, in_second] =
        [&first, &second].map(|backup| backup.join(FIRST_SEGMENT).metadata().unwrap());
    assert_eq!(in_first.ino(), in_second.ino());
    assert!(shared_first == 0 && shared_second >= in_first.len(), "{shared_first} {shared_second}");
    assert!(0 < first_index && first_index <= second_index && !second.join("data/old").exists());
    std::fs::remove_dir_all(&first).unwrap();
    run(&second, "sha256sum --quiet -c SHA256SUMS");
    muster_json(dir, &["backup", "restore", "--check", "--config", "nodes/1/node.toml", "--from", "backups"]);
    assert_refused(dir, "backup create --config nodes/1/node.toml --to nodes/1/data/b", 2, "is inside");

    let restore = |from: &str| format!("backup restore --config nodes/1/node.toml --from {from}");
    cluster.kill(1).unwrap();
    let start = std::time::Instant::now();
    while cluster.leader().await.is_none() {
        assert!(start.elapsed().as_secs() < 60, "the two others elect no leader");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert_refused(dir, &restore("backups"), 4, "the cluster is running");
    if cluster.leader().await != Some(3) {
        muster_json(dir, &["cluster", "transfer-leader", "--to", "3", "--context", "context.json"]);
    }
    cluster.kill(2).unwrap();
    assert_refused(dir, &restore("backups"), 4, "node 3 is still the leader");
    let held = cluster.statuses().await[0].applied;
    cluster.kill(3).unwrap();
    assert_refused(dir, &restore("backups"), 2, "is not empty");
    assert_refused(
        dir,
        "backup restore --config nodes/2/node.toml --from backups/node-1",
        2,
        "belongs to node 1",
    );
    muster_json(dir, &["cluster", "init", "--dir", "other", "--nats", "nats://127.0.0.1:1"]);
    assert_refused(
        dir,
        "backup restore --config other/nodes/1/node.toml --from backups",
        2,
        "belongs to cluster",
    );

    run(dir, "mv nodes/1/data lost-1");
    // Without the keyring, nobody can remove the newest history from a backup undetected.
    let forge = "sed -i '/segment-0*2.log/d' SHA256SUMS; s=$(sha256sum SHA256SUMS | cut -c1-64); \
                 sed -i \"s/\\(digests_sha256...\\).*/\\1\\\"$s\\\"/\" backup.json";
    for (damage, cause) in [
        (format!("rm {FIRST_SEGMENT}"), "is incomplete: data/log"),
        ("rm backup.json".to_owned(), "backup.json is missing"),
        (forge.to_owned(), "backup.json is damaged"),
        (format!("truncate -s -1 {FIRST_SEGMENT}"), "0001.log is damaged or truncated"),
    ] {
        run(dir, &format!("rm -rf copy; cp -r {} copy; cd copy; {damage}", second.display()));
        assert_refused(dir, &restore("copy --check"), 5, cause);
        assert_refused(dir, &restore("copy"), 5, cause);
    }
    assert!(!dir.join("nodes/1/data").exists());
    // Simulate the leftovers of an interrupted restore.
    run(dir, "mkdir -p nodes/1/data/log; touch nodes/1/data/restoring nodes/1/data/log/half.tmp");
    assert_refused(dir, "node --config nodes/1/node.toml", 1, "run `muster backup restore` again");

    // Node 2 never comes back. Node 3 has the longer log, so nothing that it holds is lost.
    muster_json(dir, &restore("backups").split(' ').collect::<Vec<_>>());
    muster_json(dir, &restore("backups --without 2").split(' ').collect::<Vec<_>>());
    cluster.forget(2);
    cluster.launch().await.unwrap();
    let note = dir.join("nodes/1/data/restored.json");
    tests::wait::until("the new generation", || (!note.exists()).then_some(())).await;
    assert!(cluster.settle().await.unwrap().iter().all(|status| status.applied > held));
}

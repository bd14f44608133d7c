//! Tests that a node turns its snapshots into replay snapshots, and that commands and the API replay from them.

use ops_demo::wait;
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;
use tests_lab::generated::cluster::{GeneratedCluster, answer};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_keeps_a_replay_snapshot_from_which_replays_and_back_tests_begin() {
    let (dir, muster, patience) = (tempfile::tempdir().unwrap(), tests::muster(), Duration::from_mins(2));
    let flags = "--devices 200 --heartbeats 60000 --segment-bytes 500000 --begin 330m";
    let configure = |text| text + "\n[raft]\nsnapshot_entries = 3\n";
    let cluster = GeneratedCluster::lay_out(&muster, dir.path(), flags, configure).unwrap();
    let _node = cluster.start(&muster, patience).await.unwrap();
    let replay = |more: &[&str]| {
        let mut command = Command::new(&muster);
        command.arg("replay").arg("--data").arg(&cluster.log.data).arg("--keyring").arg(&cluster.log.keyring);
        answer::<Value>(command.args(more))
    };
    let has_point = async || {
        let mut files = cluster.log.data.join("starting-points").read_dir().into_iter().flatten().flatten();
        if !files.any(|file| file.path().extension().is_some_and(|ending| ending == "point")) {
            return Ok(None);
        }
        let now = replay(&["--until", "0s"])?;
        Ok(now["started_after"].as_u64().is_some_and(|it| Some(it) < now["applied"].as_u64()).then_some(now))
    };
    let now = wait::answer("the log has entries after a starting point", patience, has_point).await.unwrap();
    let from_first = replay(&["--until", &now["applied"].to_string(), "--from-first-entry"]).unwrap();
    assert_eq!(now["digest"], from_first["digest"]);

    // Without the first segment, only a back-test that starts at the replay snapshot can succeed.
    std::fs::remove_file(cluster.log.data.join("log/segment-0000000000000001.log")).unwrap();
    let asked = json!({ "policies": projector::policy::SHIPPED, "since": now["stamp"] });
    let report: Value = cluster.api.post_once("/v1/scenarios/back-test", &asked).await.unwrap();
    assert!(report["through"].as_u64() >= now["applied"].as_u64(), "{report}");
}

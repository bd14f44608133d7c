//! Replaces a node that has permanently lost its disk, using operator commands, while terminals send heartbeats.

use crate::support::{muster, muster_json};
use ops_demo::cluster::evidence;
use ops_demo::dev::stage::Stage;
use std::path::Path;
use tests::wait::until_true;

/// The members' ids and states, as `muster member list` reports them.
fn members(dir: &Path, context: &str) -> Vec<(u64, String)> {
    let listed = muster_json(dir, &["member", "list", "--context", context]);
    let member = |member: &serde_json::Value| {
        (member["id"].as_u64().unwrap(), member["standing"].as_str().unwrap().to_owned())
    };
    listed.as_array().unwrap().iter().map(member).collect()
}

async fn beats(stage: &Stage, more: u64) {
    let before = stage.crowd.counters().heartbeats_acknowledged;
    until_true("more heartbeats", async || stage.crowd.counters().heartbeats_acknowledged >= before + more)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_lost_disk_is_replaced_the_new_one_moves_and_then_another_may_fail() {
    let mut staged = tests::staged(6).await;
    let lost = 3;
    let data = staged.stage.cluster.data_directory(lost).unwrap();
    staged.stage.cluster.kill(lost).unwrap();
    std::fs::remove_dir_all(&data).unwrap();
    beats(&staged.stage, 10).await;

    let context = staged.stage.cluster.files.context.clone();
    let (dir, context) = (context.parent().unwrap(), context.to_str().unwrap());
    let ports = ops_demo::ports::free(2).unwrap();
    let [peers, api] = [ports[0], ports[1]].map(|address| address.port().to_string());
    let place = ["--host", "127.0.0.1@attic", "--peers-port", &peers, "--api-port", &api];
    let laid_out = muster_json(dir, &[&["cluster", "extend", "--dir", "."], &place[..]].concat());
    let config = dir.join(laid_out["config"].as_str().unwrap());
    staged.stage.cluster.forget(lost);
    staged.stage.cluster.adopt(4).unwrap();
    staged.stage.cluster.start(4).unwrap();

    let add = ["member", "add", config.to_str().unwrap(), "--reason", "for node 3", "--context", context];
    muster_json(dir, &add);
    muster_json(dir, &["member", "remove", "3", "--reason", "its disk is gone", "--context", context]);
    let votes = |id| (id, "voter".to_owned());
    until_true("three that vote", async || members(dir, context) == [votes(1), votes(2), votes(4)]).await;
    staged.stage.cluster.wait_until_ready().await.unwrap();
    let again = muster(dir, &["cluster", "extend", "--dir", ".", "--host", "127.0.0.1", "--node", "3"]);
    assert!(again.code == 2 && again.stderr.contains("IDs are never reused"), "{}", again.stderr);

    // Move the node to another address, as the guide describes. The other nodes have no entry for it yet.
    let address = ops_demo::ports::free(1).unwrap()[0].to_string();
    staged.stage.cluster.stop(4).await.unwrap();
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text.replace(&format!("127.0.0.1:{peers}\""), &format!("{address}\""))).unwrap();
    staged.stage.cluster.start(4).unwrap();
    for other in [1, 2] {
        let file = dir.join(format!("nodes/{other}/node.toml"));
        let entry = format!(
            "\n[[members]]\nid = 4\nname = \"node-4\"\nregion = \"attic\"\naddress = \"{address}\"\n"
        );
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &entry).unwrap();
        staged.stage.cluster.stop(other).await.unwrap();
        staged.stage.cluster.start(other).unwrap();
    }
    staged.stage.cluster.wait_until_ready().await.unwrap();
    assert_eq!(muster_json(dir, &["member", "list", "--context", context])[2]["address"], address.as_str());

    staged.stage.cluster.kill(1).unwrap();
    beats(&staged.stage, 20).await;
    staged.stage.cluster.start(1).unwrap();
    staged.stage.cluster.wait_until_ready().await.unwrap();

    let acknowledged = staged.stage.crowd.stop().await.unwrap();
    let names: std::collections::BTreeSet<_> = acknowledged.iter().map(|a| a.name).collect();
    let evidence = evidence::gather(&staged.stage.cluster).await.unwrap();
    assert_eq!(evidence.logs.len(), 3);
    assert_eq!(evidence.found_in_every_log(&names), names.len(), "the new node has all of history");
}

//! Audits a running cluster: signed checkpoints, inclusion proofs for one device, and a comparison of all nodes' files.

use crate::support::{muster, muster_json};
use serde_json::Value;
use std::path::Path;

fn folders(staged: &tests::TemporaryStage) -> Vec<String> {
    let data = |node| staged.stage.cluster.data_directory(node).unwrap().display().to_string();
    (1..=3).map(data).collect()
}

/// The first checkpoint waits until the members have responded. After that, any node can sign.
fn checkpoint(dir: &Path, context: &[&str], out: &str) -> u64 {
    for _ in 0..50 {
        let ran = muster(dir, &[&["log", "checkpoint", "--json", "--out", out], context].concat());
        if ran.code == 0 {
            let said: Value = serde_json::from_str(&ran.stdout).unwrap();
            return said["size"].as_u64().unwrap();
        }
        assert_eq!(ran.code, 3, "{}{}", ran.stdout, ran.stderr);
    }
    panic!("no checkpoint was signed");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_auditor_verifies_a_running_cluster_against_its_signed_checkpoints() {
    let mut staged = tests::staged(10).await;
    let dir = staged.dir.path();
    let file = staged.stage.context_file.display().to_string();
    let context = ["--context", file.as_str()];
    let device = staged.stage.devices().next().unwrap().to_string();
    let first = checkpoint(dir, &context, "first.checkpoint");

    // One device's activation, from the running node, checked with the public key alone.
    let story = muster_json(dir, &[&["device", "explain", &device][..], &context].concat());
    let lines = story["lines"].as_array().unwrap();
    let activated =
        lines.iter().find(|line| line["what"].as_str().unwrap().starts_with("activated")).unwrap();
    let index = activated["index"].to_string();
    let second = checkpoint(dir, &context, "second.checkpoint");
    assert!(second > first);
    let public = staged.stage.cluster.context.public.display().to_string();
    muster_json(dir, &[&["log", "prove", &index, "--out", "entry.proof"][..], &context].concat());
    let shown = muster_json(dir, &["log", "check", "entry.proof", "--key", &public]);
    assert_eq!((&shown["shows"], shown["index"].to_string()), (&"entry".into(), index.clone()));

    // Reads this device's part of that entry from the data directory of a running node.
    let data = folders(&staged);
    let prove = ["log", "prove", &index, "--device", &device, "--data", &data[1], "--out", "item.proof"];
    muster_json(dir, &[&prove[..], &context].concat());
    let shown = muster_json(dir, &["log", "check", "item.proof", "--key", &public]);
    assert_eq!(shown["event"]["event"], "DeviceActivated", "{shown}");
    assert_eq!(shown["event"]["data"]["device"], device);

    // The log only grew.
    let since = ["--since", "first.checkpoint"];
    muster_json(dir, &[&["log", "prove", "--out", "grown.proof"][..], &since, &context].concat());
    let check = ["log", "check", "grown.proof", "--key", &public];
    let shown = muster_json(dir, &[&check[..], &since].concat());
    assert_eq!((&shown["since"], shown["size"].as_u64()), (&first.into(), Some(second)));

    // Verifies three running nodes' directories against each other, the saved checkpoint and the state that the nodes
    // report.
    let mut verify = vec!["log", "verify", "--cluster", "--checkpoint", "first.checkpoint", "--data"];
    verify.extend(data.iter().map(String::as_str));
    let said = muster_json(dir, &[&verify[..], &context].concat());
    let heads = said["heads"].as_array().unwrap();
    assert!(heads.len() >= 3 && heads.iter().all(|head| head["holds"] == true), "{said}");
    let nodes = said["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 3);
    for node in nodes {
        assert!(node["compared"].as_u64().unwrap() > 0 && node["differs_at"].is_null(), "{said}");
    }
    let keys = muster_json(dir, &[&["keys", "status"][..], &context].concat());
    let devices = keys.as_array().unwrap().iter().find(|key| key["purpose"] == "device").unwrap();
    assert!(devices["secrets"].as_u64().unwrap() >= 10, "{keys}");

    // A node that is down fails the comparison, but says nothing about the log.
    staged.stage.cluster.kill(3).unwrap();
    let partial = muster(dir, &[&verify[..], &context].concat());
    let output = partial.stdout + &partial.stderr;
    assert_eq!((partial.code, output.to_lowercase().contains("damaged")), (5, false), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn verification_waits_for_a_digest_and_fails_if_it_can_compare_none() {
    let mut staged = tests::staged_on(1, &tests::programs(), 4).await;
    let (dir, stage) = (staged.dir.path().to_owned(), &mut staged.stage);
    let (api, data) = (stage.cluster.api.clone(), stage.cluster.data_directory(1).unwrap());
    stage.cluster.stop(1).await.unwrap();
    ops_present::dirs::copy_dir(&data, &dir.join("copy"), |_| false).unwrap();
    stage.cluster.launch().await.unwrap();
    let device = stage.devices().next().unwrap().to_string();
    let write =
        || muster_json(&dir, &["device", "notify", &device, "--reason", "test", "--context", "context.json"]);
    let verify = |data: &Path| {
        let data = data.to_str().unwrap();
        let ran = muster(
            &dir,
            &["log", "verify", "--cluster", "--json", "--context", "context.json", "--data", data],
        );
        let said: Value = serde_json::from_str(&ran.stdout).unwrap();
        (ran.code, said["nodes"][0]["compared"].as_u64().unwrap() > 0)
    };

    // A node that starts from a new snapshot has no digest.
    write();
    let written = stage.cluster.statuses().await[0].applied;
    api.post::<_, Value>("/v1/snapshot", &()).await.unwrap();
    let has_snapshot = async || stage.cluster.statuses().await[0].snapshot >= Some(written);
    tests::wait::until_true("the snapshot", has_snapshot).await;
    stage.cluster.kill(1).unwrap();
    stage.cluster.launch().await.unwrap();
    std::thread::scope(|scope| {
        let verifying = scope.spawn(|| verify(&data));
        tests::wait::block_until("the verification", || {
            write();
            verifying.is_finished()
        });
        assert_eq!(verifying.join().unwrap(), (0, true));
    });
    assert_eq!(verify(&dir.join("copy")), (5, false), "the copy ends before the node's digests");
}

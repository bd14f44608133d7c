//! Tests that an unmounted archive, a damaged backup or deleted segments never cause silent data loss.

use super::flip_bit;
use crate::health_issues::observer::Observer;
use crate::released::programs::Cluster;
use nodes_api::health_issues::{ARCHIVE_MISSING, BACKUP_OLD};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Command;
use tests::wait::until;

const BACKUP: &str = "backup create --config cluster/nodes/1/node.toml --to backups";
const CHECK: &str = "backup restore --check --config cluster/nodes/1/node.toml --from";
const FIRST: &str = "segment-0000000000000001.log";

fn file_in(cluster: &Cluster, report: &Value, name: &str) -> PathBuf {
    cluster.dir().join(report["backup"].as_str().unwrap()).join(name)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_that_is_not_mounted_is_not_written_and_fails_the_backup() {
    let (programs, mut cluster) = (tests::programs(), Cluster::start(&tests::programs()).await);
    cluster.shorten_history(&programs).await;
    let before = cluster.json(BACKUP);
    cluster.purge().await;
    cluster.remove_old_segments(1, &programs).await;
    let after = cluster.json(BACKUP);
    let inode =
        |report, name: &str| file_in(&cluster, report, &format!("{name}/{FIRST}")).metadata().unwrap().ino();
    assert_eq!(
        inode(&before, "data/log"),
        inode(&after, "archive"),
        "an archived segment is not copied again"
    );

    let (mount, disk) = (cluster.dir().join("cluster/nodes/1/archive"), cluster.dir().join("disk"));
    cluster.staged.stage.cluster.stop(1).await.unwrap();
    fs::rename(&mount, &disk).unwrap();
    fs::create_dir(&mount).unwrap();
    cluster.start_as(1, &programs).await;
    cluster.purge().await;
    cluster.restart_as(1, &programs).await;
    let mut observer = Observer::of(&cluster.staged.stage.cluster).await;
    observer.sees(&ARCHIVE_MISSING, &[1], 5).await;
    cluster.assert_refused(BACKUP, 5, "adopt-archive");
    assert_eq!(mount.read_dir().unwrap().count(), 0);

    fs::rename(&disk, &mount).unwrap();
    assert_eq!(cluster.json(&format!("{BACKUP} --max-age 1s"))["not_included"], json!([]));
    assert!(!observer.sees(&BACKUP_OLD, &[1], 0).await.contains("restored"));
    let complete = cluster.json(&format!("{BACKUP} --keep-last 2"));
    assert_eq!(complete["pruned"], json!([after["backup"], before["backup"]]));
    observer.sees_all_clear().await;

    cluster.staged.stage.cluster.stop(1).await.unwrap();
    fs::remove_dir_all(&mount).unwrap();
    cluster.assert_refused(BACKUP, 5, "adopt-archive");
    assert_eq!(
        cluster.json("backup adopt-archive --config cluster/nodes/1/node.toml")["lacks_history"],
        true
    );
    assert_ne!(cluster.json(BACKUP)["not_included"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_is_repaired_in_all_backups_and_no_root_owned_files_are_left() {
    let staged = tests::staged_on(1, &tests::programs(), 3).await;
    let mut cluster = Cluster { staged, ordered: Vec::new() };
    // Restarting the node closes its first segment.
    cluster.staged.stage.cluster.stop(1).await.unwrap();
    cluster.staged.stage.cluster.launch().await.unwrap();
    let is_root = std::os::unix::fs::chown(cluster.data(1), Some(65_534), Some(65_534)).is_ok();
    let (first, name) = (cluster.json(BACKUP), format!("data/log/{FIRST}"));
    let full = cluster.json(&format!("{BACKUP} --full"));
    assert_eq!(full["copied_bytes"], full["bytes"]);
    cluster.json(BACKUP);

    flip_bit(&file_in(&cluster, &full, &name), 9_999);
    cluster.assert_refused(
        &format!("{CHECK} backups"),
        5,
        &format!("--from {}", first["backup"].as_str().unwrap()),
    );
    assert_eq!(cluster.json(BACKUP)["replaced"], json!([name]));
    for backup in ["backups", full["backup"].as_str().unwrap()] {
        cluster.json(&format!("{CHECK} {backup}"));
    }
    cluster.assert_refused(&format!("{BACKUP} --upload false"), 1, "was not uploaded");
    if is_root {
        let places = ["backups", "cluster/nodes/1/data/last-backup.json"];
        let found = Command::new("find")
            .args(places)
            .args(["-uid", "0"])
            .current_dir(cluster.dir())
            .output()
            .unwrap();
        assert_eq!((found.status.success(), String::from_utf8_lossy(&found.stdout)), (true, "".into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_to_a_deleted_segment_is_acknowledged() {
    let mut cluster = Cluster::start(&tests::programs()).await;
    for node in 1..=3 {
        fs::remove_file(cluster.data(node).join("log").join(FIRST)).unwrap();
    }
    let nodes = &mut cluster.staged.stage.cluster;
    let api = nodes.api.clone();
    let write = tokio::spawn(async move { api.post::<_, Value>("/v1/restored", &json!({})).await });
    let ended = until("a node to exit", || nodes.still_running().err()).await;
    assert!(format!("{ended:#}").contains("was deleted"), "{ended:#}");
    assert!(write.await.unwrap().is_err());
}

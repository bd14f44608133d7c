//! Snapshots and recent changes that are damaged while the node runs, and the log of a node that received a snapshot.

use super::flip_bit;
use super::site::{Shared, Site};
use nodes_storage::disk::OsDisk;
use nodes_storage::snapshot_file::examine;
use nodes_storage::{CHANGES_FOLDER, SNAPSHOT_FOLDER};
use ops_replay::read_keyring;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tests::wait::until;

/// The files of a folder, oldest first, and whether each is intact.
fn files_in(site: &Site, dir: &Path) -> Vec<(PathBuf, bool)> {
    let keyring = read_keyring(&site.path("cluster/keyring.json")).unwrap();
    let files = examine(Arc::new(OsDisk), dir, keyring.cluster, keyring.segment_keys().unwrap());
    files.unwrap_or_default().into_iter().map(|(file, loaded)| (file, loaded.is_ok())).collect()
}

/// Takes a snapshot, and damages the file that this creates in `folder`.
async fn damage_new_file(site: &mut Site, folder: &str) -> PathBuf {
    let dir = site.path(&site.data()).join(folder);
    site.until_heartbeats().await;
    let before = files_in(site, &dir).pop();
    site.api().post::<_, Value>("/v1/snapshot", &()).await.unwrap();
    let (file, _) =
        until("a new file", || files_in(site, &dir).pop().filter(|it| Some(it) > before.as_ref())).await;
    flip_bit(&file, 8 * (file.metadata().unwrap().len() as usize - 20));
    file
}

async fn until_replaced(site: &Site, damaged: &Path) {
    until("an intact replacement", || {
        let files = files_in(site, damaged.parent().unwrap());
        let has_replacement = files.last().is_some_and(|(newest, _)| newest.as_path() >= damaged);
        (has_replacement && files.iter().all(|(_, is_intact)| *is_intact)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_succeeds_with_a_damaged_snapshot_which_the_node_replaces() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let damaged = damage_new_file(&mut site, SNAPSHOT_FOLDER).await;
    site.json(&site.backup("backups"));
    site.json(&site.restore_first("--from backups --check"));
    until_replaced(&site, &damaged).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_recent_changes_are_not_backed_up_and_are_replaced_even_without_a_backup() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let damaged = damage_new_file(&mut site, CHANGES_FOLDER).await;
    let report = site.json(&site.backup("backups"));
    let copies = site.path(report["backup"].as_str().unwrap()).join("data").join(CHANGES_FOLDER);
    assert!(files_in(&site, &copies).iter().all(|(_, is_intact)| *is_intact), "{report}");
    site.json(&site.restore_first("--from backups --check"));
    until_replaced(&site, &damaged).await;

    let damaged = damage_new_file(&mut site, CHANGES_FOLDER).await;
    until_replaced(&site, &damaged).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_caught_up_by_snapshot_and_fetched_the_rest_has_no_gaps() {
    let (_shared, mut site) = Shared::start_with(1, &tests::programs(), "[raft]\nkeep_entries = 5\n").await;
    for _ in 0..2 {
        let applied = site.until("it responds", |_| true).await[0].applied + 10;
        site.until("the log grows", |all| all[0].applied > applied).await;
        site.api().post::<_, Value>("/v1/snapshot", &()).await.unwrap();
        site.until("a snapshot", |all| all[0].snapshot > Some(applied)).await;
    }
    let node = site.add_member().await;
    site.until("it has all entries", |all| all.iter().all(|it| it.last_missing_entry.is_none())).await;
    let data = format!("cluster/nodes/{node}/data");
    assert!(site.path(&data).join("backfill").read_dir().unwrap().count() > 0);
    let report = site.json(&format!("log verify --data {data}"));
    assert_eq!((&report["first"], &report["gaps"]), (&json!(0), &json!([])));
}

//! Old keys that only backups, unsold stock or stations still need.

use super::site::{Shared, Site};
use ops_demo::cluster::sales::import;
use ops_demo::factory::burn;
use std::fs;
use tests::wait::until;

const RETIRE_DEVICE_KEY: &str = "keys retire --purpose device --key 1";

#[track_caller]
fn assert_refused(site: &Site, line: &str, naming: &str) {
    let keyring = || fs::read(site.path(&site.name).join("keyring.json")).unwrap();
    let (before, ran) = (keyring(), site.run(line));
    assert!(ran.code == 5 && ran.stderr.contains(naming), "{line}: {} {}", ran.code, ran.stderr);
    assert!(keyring() == before);
}

async fn promote(site: &mut Site) {
    site.json("keys promote --all");
    let is_rewrapped = |site: &Site| {
        let keys = site.json("keys status");
        let is_unused =
            |it: &serde_json::Value| it["purpose"] == "device" && it["key"] == 1 && it["secrets"] == 0;
        keys.as_array().unwrap().iter().any(is_unused).then_some(())
    };
    until("the secrets are rewrapped", || is_rewrapped(site)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_key_stays_until_the_backups_that_need_it_are_gone() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    // This backup names the new key as the active one, but has all secrets under the old one.
    site.json("keys stage --all");
    site.cut_power();
    site.json("keys promote --purpose device");
    let early = site.json(&site.backup("backups"))["backup"].as_str().unwrap().to_owned();
    site.start().await;
    promote(&mut site).await;
    assert_refused(&site, RETIRE_DEVICE_KEY, &early);
    site.cut_power();
    fs::rename(site.path(&site.data()), site.path(&site.data()).with_extension("old")).unwrap();
    site.restore("--from backups");
    site.start().await;
    assert_refused(&site, RETIRE_DEVICE_KEY, &early);

    fs::rename(site.path(&early), site.path("backups/node-1/before-rotation")).unwrap();
    site.json(&site.backup("backups --keep-last 1"));
    assert_refused(&site, RETIRE_DEVICE_KEY, "before-rotation");
    fs::rename(site.path("backups"), site.path("unmounted")).unwrap();
    assert_refused(&site, RETIRE_DEVICE_KEY, "before-rotation");
    fs::rename(site.path("unmounted"), site.path("backups")).unwrap();
    fs::copy(site.path("cluster/keyring.json"), site.path("copy.json")).unwrap();
    site.json(&format!("{RETIRE_DEVICE_KEY} --force --keyring copy.json"));

    fs::remove_dir_all(site.path("backups/node-1/before-rotation")).unwrap();
    site.json(RETIRE_DEVICE_KEY);
    site.json(&site.restore_first("--from backups --check"));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_keep_a_device_key_for_the_backups_of_the_old_ones() {
    let (_shared, mut old) = Shared::start(1, &tests::programs()).await;
    let backup = old.json(&old.backup("backups"))["backup"].as_str().unwrap().to_owned();
    old.cut_power();
    let mut new = old.replacement("new", 1).await;
    new.restore("--from backups");
    new.start().await;
    new.json("keys stage --all");
    promote(&mut new).await;
    assert_refused(&new, RETIRE_DEVICE_KEY, &backup);

    // Those backups never need a later key.
    new.json(&format!("{RETIRE_DEVICE_KEY} --force"));
    new.json("keys stage --purpose device");
    new.json("keys promote --purpose device");
    until("the next retirement", || {
        (new.run("keys retire --purpose device --key 2").code == 0).then_some(())
    })
    .await;
}

/// A cluster with a backup, one unsold terminal, a station with quota left, and no terminal that has connected.
async fn cluster_with_stock() -> (tempfile::TempDir, ops_demo::cluster::LocalCluster) {
    let (dir, programs) = (tempfile::tempdir().unwrap(), tests::programs());
    let plan = ops_demo::cluster::LocalPlan::new(&programs.muster, &programs.nats_server, dir.path(), 1);
    let cluster = ops_demo::cluster::LocalCluster::start(plan).await.unwrap();
    let stock = burn(dir.path(), &cluster.public, 1, &|_| {}).await.unwrap();
    import(&cluster.nodes.api, &stock).await.unwrap();
    let certify = format!(
        "station certify --factory factory --lot factory/lots/{} --station station/station.pub --quota 9 \
         --until 2099-12-31 --register",
        stock.lot
    );
    for line in [&certify, "backup create --config cluster/nodes/1/node.toml --to backups"] {
        assert_eq!(exit_code(&dir, line), 0, "{line}");
    }
    (dir, cluster)
}

fn exit_code(dir: &tempfile::TempDir, line: &str) -> i32 {
    let words: Vec<_> = line.split_whitespace().chain(["--context", "cluster/context.json"]).collect();
    let ran = crate::support::muster(dir.path(), &words);
    eprintln!("{line}: {}", ran.stderr);
    ran.code
}

#[tokio::test(flavor = "multi_thread")]
async fn unsold_stock_and_an_open_station_keep_their_keys_unless_forced() {
    let (dir, _cluster) = cluster_with_stock().await;
    assert_eq!(["keys stage --all", "keys promote --all"].map(|line| exit_code(&dir, line)), [0, 0]);
    let retire = |options| {
        ["cluster", "import"]
            .map(|it| exit_code(&dir, &format!("keys retire --purpose {it} --key 1 {options}")))
    };
    assert_eq!(retire(""), [5, 5]);
    assert_eq!(retire("--force"), [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_stock_and_stations_do_not_keep_a_stolen_key() {
    let (dir, _cluster) = cluster_with_stock().await;
    assert_eq!(["keys stage --stolen", "keys promote --all"].map(|line| exit_code(&dir, line)), [0, 0]);
    for purpose in ["cluster", "import", "device"] {
        let line = format!("keys retire --purpose {purpose} --key 1");
        until(&line, || (exit_code(&dir, &line) == 0).then_some(())).await;
    }
}

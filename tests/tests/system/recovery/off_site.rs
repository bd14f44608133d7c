//! Off-site copies, and the keyrings that they need.

use super::site::{Shared, reports, sell};
use nodes_api::health_issues::{FLEET_RETURNING, RESTORED_WITH_STOLEN_KEYS, UPLOADS_STOPPED};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn uploads_that_never_worked_or_that_end_with_a_recovery_are_a_health_issue() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    assert_eq!(site.run(&site.backup("backups --max-age 1s --upload false")).code, 1);
    site.until_all_report(&UPLOADS_STOPPED).await;
    site.cut_power();
    let mut new = site.replacement("new", 1).await;
    new.restore("--from backups");
    new.start().await;
    new.json(&new.backup("local"));
    new.until_all_report(&UPLOADS_STOPPED).await;
    new.json(&new.backup("local --upload true"));
    new.until("the issue ends", |all| !reports(&all[0], &UPLOADS_STOPPED)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keyring_from_before_a_promotion_restores_later_backups() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    fs::copy(site.path("cluster/keyring.json"), site.path("undeployed.json")).unwrap();
    site.json("keys stage --purpose segment --keyring undeployed.json");
    assert_eq!(site.run("keys promote --purpose segment --keyring undeployed.json").code, 5);

    site.json("keys stage --all");
    let mut stored = site.replacement("stored", 1).await;
    site.json("keys promote --all");
    site.until("it has promoted", |all| all[0].keys.iter().any(|it| it.active && it.key == 2)).await;
    site.sell("promoted").await;
    site.until_heartbeats().await;
    site.json(&site.backup("backups"));
    assert_eq!(site.run("keys retire --all").code, 5, "terminals still have the old key set");
    let keyring = ops_replay::read_keyring(&site.path("cluster/keyring.json")).unwrap();
    assert!(keyring.key_set(1).is_some() && keyring.import_key(1).is_none());
    site.cut_power();
    stored.json("keys promote --all --force");
    stored.restore("--from backups");
    stored.start().await;
    assert!(stored.has_sale("promoted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_blames_the_stolen_keyring_for_terminals_that_do_not_return() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.until_heartbeats().await;
    let mut old = site.replacement("old", 1).await;
    site.json("keys stage --stolen");
    site.json(&site.backup("backups"));
    site.cut_power();
    old.restore("--from backups --allow-stolen-keys");
    // NATS has new credentials by then.
    old.link.switch(false);
    old.boot();
    let statuses = old.until("it names the cause", |all| reports(&all[0], &RESTORED_WITH_STOLEN_KEYS)).await;
    assert!(!reports(&statuses[0], &FLEET_RETURNING));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_not_retired_while_a_member_encrypts_with_it() {
    let (_shared, mut site) = Shared::start(3, &tests::programs()).await;
    site.json("keys stage --purpose device");
    site.nodes.kill(3).unwrap();
    fs::copy(site.path("cluster/keyring.json"), site.path("cluster/staged.json")).unwrap();
    let config = site.path(&site.config(3));
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("keyring.json", "staged.json")).unwrap();
    site.json("keys promote --purpose device");
    let is_rewrapped =
        || site.run("keys retire --purpose device --key 1").stderr.contains("node-3").then_some(());
    tests::wait::until("only node 3 is in the way", is_rewrapped).await;
    site.start().await;
    assert_eq!(site.run("keys retire --all").code, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn local_backups_continue_while_an_upload_hangs() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    // The upload hangs while a file exists, and then needs its backup.
    let (upload, hang) = (site.path("upload"), site.path("hang"));
    let script =
        format!("#!/bin/sh\nwhile [ -e {} ]; do sleep 0.1; done\ntest -e $1/backup.json\n", hang.display());
    fs::write(&upload, script).unwrap();
    fs::set_permissions(&upload, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(&hang, "").unwrap();
    let line = site.backup("backups --keep-last 1 --max-age 8s --upload ./upload");
    let mut command = Command::new(tests::muster());
    let mut job = command.args(line.split(' ')).current_dir(site.path("")).spawn().unwrap();
    let store = site.path("backups/node-1");
    let numbers = || -> BTreeSet<u64> {
        let names = store.read_dir().into_iter().flatten().map(|entry| entry.unwrap().file_name());
        names.filter_map(|name| name.to_str()?.split_once('-')?.0.parse().ok()).collect()
    };
    let is_pruned = |all: &BTreeSet<u64>| all.len() == 2 && all.first() == Some(&1) && all.last() >= Some(&3);
    tests::wait::until("the job takes and prunes further backups", || Some(numbers()).filter(is_pruned))
        .await;

    // Another run takes its backup too, but starts no second upload. It may find the store locked at first.
    let is_taken = || Some(site.run(&line)).filter(|ran| ran.stderr.contains("backups/node-1/0"));
    assert_eq!(tests::wait::until("another run takes a backup", is_taken).await.code, 1);
    site.until_all_report(&UPLOADS_STOPPED).await;

    fs::remove_file(hang).unwrap();
    assert!(job.wait().unwrap().success());
    site.json(&line);
    assert_eq!(numbers().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn terminating_a_backup_ends_every_process_of_its_upload() {
    let (_shared, site) = Shared::start(1, &tests::programs()).await;
    let upload = site.path("upload");
    fs::write(&upload, "#!/bin/sh\nsh -c 'echo $$ >pid; while [ -e upload ]; do sleep 1; done'\nexit 0\n")
        .unwrap();
    fs::set_permissions(&upload, fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = Command::new(tests::muster());
    command.args(site.backup("backups --upload ./upload").split(' ')).current_dir(site.path(""));
    let mut job = command.spawn().unwrap();
    let started = || fs::read_to_string(site.path("pid")).ok()?.trim().parse::<u32>().ok();
    let pid = tests::wait::until("the upload starts", started).await;

    kill_process(Pid::from_child(&job), Signal::TERM).unwrap();
    assert!(!job.wait().unwrap().success());
    // A zombie has no command line.
    let has_ended = || fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty().then_some(());
    tests::wait::until("the upload ends", has_ended).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_that_crashes_just_after_a_write_has_it_in_its_backup() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let index = sell(&site.api(), "last").await.unwrap();
    site.cut_power();
    assert!(site.json(&site.backup("backups"))["last_index"].as_u64() >= Some(index));
    let mut new = site.replacement("new", 1).await;
    new.restore("--from backups");
    new.start().await;
    assert!(new.has_sale("last"));
}

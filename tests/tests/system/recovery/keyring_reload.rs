//! Rotates keys under running nodes, and restores backups from before a theft.

use super::site::{Shared, Site, reports};
use events::log::segment::SealedHeader;
use nodes_api::Status;
use nodes_api::health_issues::{KEYRING_BEHIND, KEYRING_OBSOLETE, KEYRING_REFUSED, STOLEN_KEYS_ACCEPTED};
use serde_json::{Value, json};
use std::fs;
use tests::wait::until;

const KEYRING: &str = "cluster/keyring.json";

#[track_caller]
pub(super) fn assert_refused(site: &Site, line: &str, code: i32, cause: &str) {
    let ran = site.run(line);
    assert!(
        ran.code == code && ran.stderr.contains(cause),
        "{line}: {}: {}{}",
        ran.code,
        ran.stdout,
        ran.stderr
    );
}

pub(super) fn key_status(site: &Site, purpose: &str, key: u32) -> Value {
    let rows = site.json("keys status");
    rows.as_array()
        .unwrap()
        .iter()
        .find(|row| row["purpose"] == purpose && row["key"] == key)
        .unwrap()
        .clone()
}

/// Waits until the first node refuses its keyring for this cause.
pub(super) async fn until_refused(site: &mut Site, cause: &str) -> Status {
    let has_cause = |all: &[Status]| {
        all[0].health_issues.iter().any(|it| it.code == KEYRING_REFUSED.code && it.what.contains(cause))
    };
    site.until(cause, has_cause).await.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_step_waits_for_all_members_and_a_node_with_retired_keys_stops_serving() {
    let (shared, mut site) = Shared::start(3, &tests::programs()).await;
    let at = |name: &str| shared.staged.dir.path().join(name);
    let give_node_3 = || fs::copy(at(KEYRING), at("cluster/third.json")).unwrap();
    site.cut_power();
    give_node_3();
    let config = at(&site.config(3));
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("keyring.json", "third.json")).unwrap();
    site.start().await;

    site.json("keys stage --all");
    assert_refused(&site, "keys promote --all", 5, "not loaded");
    assert_eq!(key_status(&site, "cluster", 2)["loaded_on"], json!([1, 2]));
    give_node_3();
    site.json("keys promote --all");
    assert_refused(&site, "keys retire --purpose import --key 1", 5, "import key 2 is not active");
    // Only a leader's keyring reaches the log.
    tests::wait::until_true("node 3 is no leader", async || {
        let _ = site.api().post::<_, Value>("/v1/leader/transfer", &json!({"to": 1})).await;
        site.until("it responds", |_| true).await[2].leader == Some(1)
    })
    .await;
    site.until("node 3 is behind", |all| reports(&all[2], &KEYRING_BEHIND)).await;
    until("secrets are rewrapped", || (key_status(&site, "device", 1)["secrets"] == 0).then_some(())).await;
    let newest_key = |node| {
        let files = fs::read_dir(at(&format!("cluster/nodes/{node}/data/log"))).unwrap().flatten();
        files
            .filter_map(|it| Some(SealedHeader::parse(&fs::read(it.path()).ok()?).ok()?.claims().key_id))
            .max()
    };
    until("new segments", || ([1, 2, 3].map(newest_key) == [2, 2, 1].map(Some)).then_some(())).await;
    site.until_heartbeats().await;

    site.json("keys retire --purpose cluster --key 1 --force");
    let all = site.until("node 3 is obsolete", |all| reports(&all[2], &KEYRING_OBSOLETE)).await;
    assert!(!reports(&all[0], &KEYRING_OBSOLETE));
    assert_eq!(site.run(&format!("node health --config {}", site.config(3))).code, 5);
    give_node_3();
    site.start().await;
    site.cut_power();
    site.json(&format!("log verify --data {}", site.data().replace(' ', " --data ")));
    site.start().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_keeps_its_keyring_if_the_new_one_is_broken_foreign_or_older() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    let at = |name: &str| shared.staged.dir.path().join(name);
    let text = || fs::read_to_string(at(KEYRING)).unwrap();
    let stolen = text();
    site.json("keys stage --stolen");
    let staged = text();
    site.json("keys stage --stolen");
    assert!(text() == staged);
    site.until_all_report(&STOLEN_KEYS_ACCEPTED).await;
    fs::write(at("fork.json"), &stolen).unwrap();
    assert_refused(&site, "keys stage --all --keyring fork.json", 5, "newest copy");
    site.json("keys promote --purpose cluster --purpose segment");
    let promoted = text();

    assert_refused(&site, "keys retire --purpose cluster --key 1", 5, "6 terminals");
    assert_eq!(key_status(&site, "cluster", 1)["terminals"], 6);
    let cut_off = || Some(site.run("keys status --devices --cut-off").stdout);
    let list = until("a list of six", || cut_off().filter(|list| list.lines().count() == 7)).await;
    assert_eq!(provisioning::table::read(&list, &["device"]).unwrap().len(), 6);
    assert_refused(&site, "keys retire --purpose ticket --key 2", 5, "cannot be withdrawn");
    site.json("keys retire --purpose cluster --key 1 --force");
    let is_retired = |all: &[Status]| !all[0].keys.iter().any(|it| it.purpose == "cluster" && it.key == 1);
    let (loaded, newest) = (site.until("it is retired", is_retired).await.remove(0).keys, text());

    let edited = |edit: fn(&mut Value)| {
        let mut keyring = serde_json::from_str(&newest).unwrap();
        edit(&mut keyring);
        keyring.to_string()
    };
    for (keyring, cause) in [
        (newest[..900].to_owned(), "malformed"),
        (stolen, "theft"),
        (staged, "promotion of segment key 2"),
        (promoted, "retired cluster key 1"),
        (
            edited(|it| it["cluster"] = json!(events::ids::ClusterId::from_bytes([7; 16]))),
            "belongs to cluster",
        ),
        (edited(|it| it["code_key"] = it["ticket_key"].clone()), "never rotate"),
        (edited(|it| it["session_keys"][1]["key"] = it["code_key"].clone()), "session key 2 differs"),
        (edited(|it| it["segment_keys"] = json!([it["segment_keys"][0]])), "lacks segment key 1"),
        (edited(|it| it["device_keys"] = json!([it["device_keys"][1]])), "lacks device key 1"),
    ] {
        fs::write(at(KEYRING), keyring).unwrap();
        assert_eq!(until_refused(&mut site, cause).await.keys, loaded);
    }
    fs::write(at(KEYRING), newest).unwrap();
    site.json("keys promote --all");
    assert_refused(&site, "keys stage --stolen", 2, "--again");
    assert_refused(&site, "keys retire --purpose ticket --key 1", 5, "the NATS server 127.0.0.1");
    site.json("keys retire --purpose ticket --key 1 --force");
    site.until("both issues end", |all| {
        !reports(&all[0], &KEYRING_REFUSED) && !reports(&all[0], &STOLEN_KEYS_ACCEPTED)
    })
    .await;
    assert_eq!(site.json("keys stage --stolen --again")[0]["key"], 3);
    assert_eq!(key_status(&site, "cluster", 2)["stolen"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn any_record_of_a_theft_stops_a_restore_with_the_stolen_keyring() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    let at = |name: &str| shared.staged.dir.path().join(name);
    let rename = |from, to| fs::rename(at(from), at(to)).unwrap();
    site.json(&site.backup("early"));
    let before = site.json(&site.backup("backups"))["backup"].as_str().unwrap().to_owned();
    let old = site.replacement("old", 1).await;
    site.cut_power();
    site.edit_configs(|text| format!("{text}\n[retention]\narchive_directory = {:?}\n", at("archive")));
    site.start().await;
    site.json("keys stage --stolen");
    for dir in ["archive/node-1", "cluster/nodes/1/data"] {
        until("the theft is recorded", || at(dir).join("stolen-keys.json").exists().then_some(())).await;
    }
    site.json(&site.backup("backups"));
    site.json("keys promote --all");
    site.cut_power();
    let mut new = site.replacement("new", 1).await;

    let refused =
        |site: &Site, options: &str| assert_refused(site, &site.restore_first(options), 2, "declared stolen");
    assert_eq!(old.json(&old.restore_first("--from early --dry-run"))["theft"], Value::Null);
    refused(&old, &format!("--from {before}"));
    site.json(&format!("{} --keep-last 1", site.backup("backups")));
    for also in ["backups", "archive", "cluster/nodes/1/data"] {
        refused(&old, &format!("--from early --also {also}"));
    }

    fs::copy(at("old/keyring.json"), at(KEYRING)).unwrap();
    assert_refused(&site, &format!("node --check --config {}", site.config(1)), 2, "declared stolen");
    rename("cluster/nodes/1/data", "elsewhere");
    refused(&site, "--from early");
    rename("archive", "unmounted");
    rename("elsewhere", "cluster/nodes/1/data.old");
    refused(&site, "--from early");
    assert_eq!(site.restore("--from early --allow-stolen-keys")["theft"]["accepts_stolen_keys"], true);
    site.json(&format!("node --check --config {}", site.config(1)));

    assert_eq!(
        new.json(&new.restore_first("--from backups --check"))["theft"]["backup_predates_theft"],
        false
    );
    assert_eq!(new.restore("--from early")["theft"]["backup_predates_theft"], true);
    new.start().await;
    new.until_all_report(&STOLEN_KEYS_ACCEPTED).await;
}

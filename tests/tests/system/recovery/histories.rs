//! Restores that must choose between histories, or that meet a key rotation.

use super::site::Shared;
use nodes_api::health_issues::{FENCED, TWO_CLUSTERS};
use serde_json::{Value, json};
use std::time::Duration;
use tests::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn the_replacing_history_wins_and_an_operator_chooses_between_siblings() {
    let (shared, mut original) = Shared::start(1, &tests::programs()).await;
    let first = original.json(&original.backup("first"));
    original.cut_power();
    // Both copies get the same node ID, and so share a backup directory.
    let [mut one, mut other] = [original.replacement("one", 1).await, original.replacement("other", 1).await];
    one.restore("--from first");
    one.start().await;
    let of_one = one.json(&one.backup("backups"));
    assert_eq!(of_one["history"]["branches"][0]["after"], first["last_index"]);
    one.cut_power();
    original.json(&original.backup("backups"));
    let check = |options: &str| original.restore_first(&format!("--check --from backups {options}"));
    assert_eq!(original.json(&check(""))["backup"], of_one["backup"]);
    assert_eq!(original.json(&check("--generation 1"))["history"]["generation"], 1);
    let own_files = format!("backup restore --check --config {} --from backups", original.config(1));
    assert_eq!([original.run(&own_files).code, original.run(&check("--generation 2")).code], [2, 2]);
    let survivors = format!("--dry-run --from first --also {} --also {}", original.data(), one.data());
    let kept = other.json(&other.restore_first(&survivors))["kept_through_index"].as_u64();
    assert!(kept >= of_one["last_index"].as_u64());

    other.restore("--from first");
    other.start().await;
    let of_other = other.json(&other.backup("backups --keep-last 1"));
    let refused = original.run(&check(""));
    let is_shown = |it: &Value| refused.stderr.contains(it["backup"].as_str().unwrap());
    assert!(refused.code == 2 && is_shown(&of_one) && is_shown(&of_other), "{}", refused.stderr);

    one.start().await;
    one.until_all_report(&TWO_CLUSTERS).await;
    assert_eq!(one.run("status").code, 5);
    one.json("backup take-over");
    other.until_all_report(&FENCED).await;
    let winner = one.json(&one.backup("backups --keep-last 1"));
    assert_eq!(winner["pruned"], json!([of_other["backup"], of_one["backup"]]));
    assert_eq!(original.json(&check(""))["backup"], winner["backup"]);

    // Damage to the current history must not revive the original one.
    let damaged = shared.staged.dir.path().join(winner["backup"].as_str().unwrap());
    std::fs::remove_dir_all(damaged.join("data/log")).unwrap();
    assert_eq!(original.run(&original.restore_first("--dry-run --from backups")).code, 2);
    std::fs::write(damaged.join("backup.json"), "{").unwrap();
    assert_eq!(original.run(&original.restore_first("--dry-run --from backups")).code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_names_the_keys_that_were_retired_after_the_backup() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    site.cut_power();
    let retire = |purpose| {
        for verb in ["stage", "promote", "retire --key 1 --force"] {
            site.json(&format!("keys {verb} --purpose {purpose}"));
        }
    };
    let check = site.restore_first("--from backups --check");
    assert_eq!(site.json(&check)["missing_keys"], json!({"device": {}, "session": {}, "devices": []}));
    retire("session");
    assert_eq!(site.json(&check)["missing_keys"]["session"], json!({"1": 6}));
    let mut new = site.replacement("new", 1).await;
    retire("device");
    let locked = site.replacement("locked", 1).await;
    for line in [check, locked.restore_first("--from backups")] {
        let ran = site.run(&line);
        assert!(ran.code == 2 && ran.stderr.contains("device key 1"), "{}", ran.stderr);
    }
    let report = locked.restore("--from backups --allow-missing-device-keys");
    assert_eq!(report["missing_keys"]["devices"], json!(shared.staged.stage.devices().collect::<Vec<_>>()));

    new.restore("--from backups");
    new.start().await;
    new.until("all terminals have re-keyed", |all| {
        all[0].restore.as_ref().is_some_and(|it| it.returned == 6)
    })
    .await;
    assert_eq!(new.json("flag list"), json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_start_seconds_apart_begin_one_generation() {
    let (shared, mut site) = Shared::start(3, &tests::programs()).await;
    let leader = site.until("it responds", |_| true).await[0].leader.unwrap();
    let device = shared.staged.stage.devices().next().unwrap();
    site.json(&format!("device revoke {device} --yes --reason test"));
    until("a webhook", || shared.webhooks_of(&site).pop()).await;
    site.until_heartbeats().await;
    site.cut_power();
    for node in site.ids() {
        site.json(&format!("backup create --config {} --to backups", site.config(node)));
        std::fs::remove_dir_all(shared.staged.stage.cluster.data_directory(node).unwrap()).unwrap();
        site.json(&format!("backup restore --config {} --from backups", site.config(node)));
    }
    site.boot_node(leader % 3 + 1);
    tokio::time::sleep(Duration::from_secs(5)).await;
    site.start().await;
    site.until_heartbeats().await;
    let gaps = || shared.webhooks_of(&site).iter().filter(|body| body.contains("webhook.gap")).count();
    until("the gap event", || (gaps() > 0).then_some(())).await;
    let history = site.json(&site.backup("backups"))["history"].take();
    assert_eq!((history["branches"].as_array().unwrap().len(), gaps()), (1, 1));
}

//! A restore whose best backup is damaged uses a sound one, unless that would lose entries.

use super::site::{Shared, Site, sell};
use super::{damage_entry, flip_bit};
use std::fs;
use std::path::PathBuf;

/// Takes a backup before and after a sale, loses the node's data, and returns both backups.
async fn two_backups(site: &mut Site) -> [PathBuf; 2] {
    let older = site.json(&site.backup("backups"));
    site.sell("late").await;
    let newer = site.json(&site.backup("backups --full"));
    site.lose_data();
    [older, newer].map(|report| site.path(report["backup"].as_str().unwrap()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sound_backup_is_used_if_the_damage_spares_the_later_entries() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let [older, newer] = two_backups(&mut site).await;
    flip_bit(&newer.join("data/log/newest.json"), 99);
    assert_eq!(site.run(&site.restore_first("--from backups --check")).code, 5);

    let report = site.restore("--from backups");
    assert_eq!(site.path(report["backup"].as_str().unwrap()), older);
    site.start().await;
    assert!(site.has_sale("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sound_backup_that_lacks_later_entries_is_used_only_on_request() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let [older, newer] = two_backups(&mut site).await;
    let files = fs::read_dir(newer.join("data/log")).unwrap().map(|file| file.unwrap().path());
    let segment = files.max_by_key(|file| nodes_storage::segment_number_of(file)).unwrap();
    let summary = fs::read(older.join("backup.json")).unwrap();
    let summary = serde_json::Deserializer::from_slice(&summary).into_iter::<serde_json::Value>().next();
    let first_lost = summary.unwrap().unwrap()["last_index"].as_u64().unwrap() + 1;

    let assert_refused = || {
        let refused = site.run(&site.restore_first("--from backups"));
        assert!(refused.code == 5 && !site.path(&site.data()).exists(), "{}", refused.stderr);
        assert!(refused.stderr.contains(&format!("entries {first_lost} ")), "{}", refused.stderr);
    };
    fs::write(&segment, "").unwrap();
    assert_refused();
    fs::remove_file(&segment).unwrap();
    assert_refused();

    site.restore(&format!("--from {}", older.display()));
    site.start().await;
    assert!(!site.has_sale("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_entries_of_a_backup_without_its_summary_are_restored() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let [_, newer] = two_backups(&mut site).await;
    fs::remove_file(newer.join("backup.json")).unwrap();
    site.restore("--from backups");
    site.start().await;
    assert!(site.has_sale("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn choosing_a_replaced_history_lists_the_revocations_in_the_backups_of_its_successor() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    site.lose_data();
    site.restore("--from backups");
    site.start().await;
    let device = shared.staged.stage.devices().next().unwrap().to_string();
    site.json(&format!("device revoke {device} --yes --reason test"));
    site.json(&site.backup("backups"));
    site.lose_data();

    assert_eq!(site.run(&site.restore_first("--from backups --generation 1")).code, 2);
    site.restore("--from backups --generation 1 --repeat all");
    site.start().await;
    assert_eq!(site.json(&format!("device show {device}"))["summary"]["legitimacy"], "revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeating_all_is_refused_if_the_backup_of_the_successor_is_damaged() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    site.lose_data();
    site.restore("--from backups");
    site.start().await;
    let sale = sell(&site.api(), "damaged").await.unwrap();
    site.until("later entries follow", |all| all[0].applied > sale + 1).await;
    let device = shared.staged.stage.devices().next().unwrap().to_string();
    site.json(&format!("device revoke {device} --yes --reason test"));
    let data = site.path(site.json(&site.backup("backups --full"))["backup"].as_str().unwrap()).join("data");
    site.lose_data();

    let assert_refused = || {
        for options in ["", "--repeat all"] {
            let refused = site.run(&site.restore_first(&format!("--from backups --generation 1 {options}")));
            assert!(refused.code == 2 && refused.stderr.contains("--repeat possible"), "{}", refused.stderr);
            assert!(!site.path(&site.data()).exists());
        }
        assert!(site.restore("--from backups --generation 1 --dry-run")["incomplete"].is_string());
    };
    let files = fs::read_dir(data.join("log")).unwrap().map(|file| file.unwrap().path());
    let segment = files.max_by_key(|file| nodes_storage::segment_number_of(file)).unwrap();
    fs::rename(&segment, site.path("segment")).unwrap();
    assert_refused();
    fs::rename(site.path("segment"), &segment).unwrap();
    damage_entry(&site, &data, sale);
    assert_refused();

    site.restore("--from backups --generation 1 --repeat possible");
    site.start().await;
    assert_eq!(site.json(&format!("device show {device}"))["summary"]["legitimacy"], "revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_data_directory_makes_up_for_damage_in_the_only_backup() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let [both, early] = [sell(&site.api(), "both").await.unwrap(), sell(&site.api(), "early").await.unwrap()];
    let data = site.path(site.json(&site.backup("backups"))["backup"].as_str().unwrap()).join("data");
    site.sell("late").await;
    site.cut_power();
    let old = site.path("cluster/nodes/1/data.old");
    fs::rename(site.path(&site.data()), &old).unwrap();
    damage_entry(&site, &data, early);
    damage_entry(&site, &data, both);

    ops_present::dirs::copy_dir(&old, &site.path("sound"), |_| false).unwrap();
    damage_entry(&site, &old, both);
    let refused = site.run(&site.restore_first("--from backups"));
    assert!(refused.code == 5 && !site.path(&site.data()).exists(), "{}", refused.stderr);

    fs::remove_dir_all(&old).unwrap();
    fs::rename(site.path("sound"), &old).unwrap();
    assert_eq!(site.restore("--from backups")["kept_from_index"], 0);
    site.start().await;
    assert!(["both", "early", "late"].into_iter().all(|sale| site.has_sale(sale)));
}

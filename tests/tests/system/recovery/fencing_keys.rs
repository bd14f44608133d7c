//! Fencing across key rotations.

use super::fencing::recover;
use super::site::{Shared, Site};
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes_api::health_issues::FENCED;
use ops_replay::read_keyring;
use platform::entropy::{EntropyRng, OsEntropy};
use std::time::Duration;

pub(super) fn rotate(keyring: &mut Keyring) {
    for list in [KeyList::Cluster, KeyList::Ticket] {
        keyring.stage(list, &mut EntropyRng(&OsEntropy)).unwrap();
        keyring.promote(list).unwrap();
    }
}

pub(super) fn install(shared: &Shared, site: &Site, keyring: &Keyring) {
    std::fs::write(
        shared.staged.dir.path().join(&site.name).join("keyring.json"),
        keyring.to_json().as_bytes(),
    )
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_theft_lifts_a_fence_until_the_statement_is_signed_with_a_new_key() {
    let (shared, mut old) = Shared::start(1, &tests::programs()).await;
    let mut keyring = read_keyring(&shared.staged.stage.cluster.files.keyring).unwrap();
    let new = recover(&mut old).await;
    old.boot();
    old.until_all_report(&FENCED).await;

    keyring.declare_stolen();
    rotate(&mut keyring);
    install(&shared, &old, &keyring);
    old.start().await;
    // The other cluster repeats its statement every second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    old.sell("served").await;
    old.json(&old.backup("later"));

    install(&shared, &new, &keyring);
    old.until_all_report(&FENCED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_predecessor_with_an_older_keyring_is_fenced_and_stays_so_after_the_key_is_retired() {
    let (shared, mut old) = Shared::start(1, &tests::programs()).await;
    let mut keyring = read_keyring(&shared.staged.stage.cluster.files.keyring).unwrap();
    old.json(&old.backup("backups"));
    old.cut_power();
    let mut new = old.replacement("new", 1).await;
    rotate(&mut keyring);
    install(&shared, &new, &keyring);
    new.restore("--from backups");
    new.start().await;
    old.hide_peers();
    old.boot();
    old.until_all_report(&FENCED).await;

    new.cut_power();
    old.cut_power();
    keyring.retire(KeyList::Cluster, 1).unwrap();
    install(&shared, &old, &keyring);
    old.boot();
    old.until_all_report(&FENCED).await;
}

//! The health issue of a cluster whose data would be lost with its disks.

use super::site::{Shared, Site, faketime};
use nodes_api::health_issues::{BACKUP_OLD, NO_BACKUP};
use tests::wait::until;

/// The command must succeed in either case, because installations and updates wait for that.
fn reports_no_backup(site: &Site) -> bool {
    site.json("status")["troubles"].as_array().unwrap().iter().any(|it| it["code"] == NO_BACKUP.code)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_needs_a_current_backup_of_one_node_outside_that_node_s_disk() {
    let (_shared, mut site) = Shared::start(3, &tests::programs()).await;
    assert!(reports_no_backup(&site));
    site.json(&site.backup("backups"));
    site.until("it knows its backup", |all| all.iter().any(|it| it.backup_age_seconds.is_some())).await;
    assert!(reports_no_backup(&site));

    site.json(&site.backup("backups --upload true --max-age 6s"));
    until("the upload counts", || (!reports_no_backup(&site)).then_some(())).await;
    site.json(&site.backup("backups"));
    until("the upload is overdue", || reports_no_backup(&site).then_some(())).await;

    let other_disk = tempfile::tempdir_in("/dev/shm").unwrap();
    site.json(&format!("backup create --config {} --to {}", site.config(2), other_disk.path().display()));
    until("the other disk counts", || (!reports_no_backup(&site)).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rehearsal_needs_no_backup() {
    let (_shared, production) = Shared::start(1, &tests::programs()).await;
    production.json(&production.backup("backups"));
    let mut rehearsal = production.replacement("rehearsal", 1).await;
    rehearsal.restore("--from backups --rehearsal");
    rehearsal.start().await;
    assert!(!reports_no_backup(&rehearsal));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_dated_in_the_future_becomes_overdue() {
    if faketime().is_none() {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    }
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.clock_offset = 40 * 86_400;
    site.json(&site.backup("backups --upload true --max-age 3s"));
    site.clock_offset = 0;
    site.until_all_report(&BACKUP_OLD).await;
}

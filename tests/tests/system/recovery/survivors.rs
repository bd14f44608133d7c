//! A restore in place never drops the changes in an old data directory beside the node's own.

use super::damage_entry;
use super::site::{Shared, Site, sell};
use std::fs;

impl Site {
    /// Makes a sale, and moves the data directories aside.
    async fn fail_after_sale(&mut self, reseller: &str, aside: &str) {
        self.sell(reseller).await;
        let last = self.applied().await;
        self.until("the commit is recorded", |all| all.iter().all(|it| it.applied > last + 1)).await;
        self.cut_power();
        for data in self.data().split(' ').map(|data| self.path(data)) {
            fs::rename(&data, data.with_file_name(aside)).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_keeps_the_sales_in_its_old_data_directories() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    for (reseller, aside) in [("first", "data.old"), ("second", "broken")] {
        site.fail_after_sale(reseller, aside).await;
        let without_point = site.run(&format!("backup restore --config {} --from backups", site.config(1)));
        assert_eq!(without_point.code, 2, "{}", without_point.stderr);
        site.restore("--from backups");
        site.start().await;
        assert!(site.has_sale("first") && site.has_sale(reseller));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn several_members_get_a_command_that_keeps_those_sales() {
    let (_shared, mut site) = Shared::start(3, &tests::programs()).await;
    site.json(&site.backup("backups"));
    site.sell("early").await;
    site.until("all have it", |all| all.iter().all(|it| it.applied == all[0].applied)).await;
    site.nodes.kill(1).unwrap();
    site.sell("late").await;
    let (api, last) = (site.api(), site.api().get::<nodes_api::Status>("/v1/status").await.unwrap().applied);
    let is_recorded =
        |all: &[nodes_api::Status]| all.len() == 2 && all.iter().all(|it| it.applied > last + 2);
    site.nodes.until(&api, "the commit is recorded", is_recorded).await.unwrap();
    site.cut_power();

    for node in site.ids() {
        let data = site.path(&format!("cluster/nodes/{node}/data"));
        fs::rename(&data, data.with_extension("old")).unwrap();
        let refused =
            site.run(&format!("backup restore --config {} --from backups --until latest", site.config(node)));
        if node > 1 {
            assert!(refused.code == 2 && !data.exists(), "{}", refused.stderr);
        }
        // The node that failed first may have no later change.
        if refused.code == 2 {
            let (_, arguments) =
                refused.stderr.lines().find_map(|it| it.split_once("muster backup")).unwrap();
            site.json(&format!("backup {arguments}"));
        }
    }
    site.start().await;
    assert!(site.has_sale("early") && site.has_sale("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn intact_sales_after_damage_are_given_up_only_on_request() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    let damaged = sell(&site.api(), "damaged").await.unwrap();
    site.until("later entries follow", |all| all[0].applied > damaged + 1).await;
    site.fail_after_sale("intact", "data.old").await;
    damage_entry(&site, &site.path("cluster/nodes/1/data.old"), damaged);

    let refused = site.run(&site.restore_first("--from backups"));
    assert!(refused.code == 5 && !site.path(&site.data()).exists(), "{}", refused.stderr);
    let point = refused.stderr.rsplit_once("--until ").unwrap().1.trim_end_matches(['`', '\n']);
    site.json(&format!(
        "backup restore --config {} --from backups --until {point} --repeat possible",
        site.config(1)
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_data_directory_without_its_last_segment_is_named() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    site.fail_after_sale("lost", "data.old").await;
    let files = fs::read_dir(site.path("cluster/nodes/1/data.old/log")).unwrap().map(|it| it.unwrap().path());
    fs::remove_file(files.max_by_key(|file| nodes_storage::segment_number_of(file)).unwrap()).unwrap();
    assert!(site.restore("--from backups")["notes"].to_string().contains("data.old is damaged"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_license_that_is_created_again_after_a_rollback_stays_erased_in_exports() {
    const CREATE: &str =
        "license create --reference MARK-order --customer MARK-name --plan basic --reason MARK";
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let point = site.json("plan set basic --entitlement tv --reason test --yes")["index"].take();
    site.json(&site.backup("backups"));
    site.json(CREATE);
    site.json("customer erase MARK-name --yes");
    site.fail_after_sale("late", "data.old").await;
    site.json(&format!(
        "backup restore --config {} --from backups --until {point} --repeat all",
        site.config(1)
    ));
    site.start().await;
    site.json(CREATE);
    let last = site.applied().await;
    site.until("the commit is recorded", |all| all[0].applied > last + 1).await;

    let exported = site.run(&format!("replay export --data {} --table events", site.data()));
    assert!(exported.stdout.contains("LicenseCreated"), "{}", exported.stderr);
    assert!(!exported.stdout.contains("MARK"));
}

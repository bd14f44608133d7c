//! A restore in place never drops the changes in an old data directory beside the node's own.

use super::site::{Shared, Site};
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

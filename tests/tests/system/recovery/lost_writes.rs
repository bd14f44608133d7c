//! A single node whose log has a damaged end after a crash.

use super::site::{Shared, Site, reports};
use nodes_api::health_issues::WRITES_LOST;
use std::fs::File;

fn newest_segment(site: &Site) -> File {
    let files = site.path("cluster/nodes/1/data/log").read_dir().unwrap().map(|file| file.unwrap().path());
    let newest = files.filter(|file| file.extension() == Some("log".as_ref())).max().unwrap();
    File::options().write(true).open(newest).unwrap()
}

async fn starts_with_the_issue(site: &mut Site) -> bool {
    site.start().await;
    reports(&site.until("it responds", |_| true).await[0], &WRITES_LOST)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_synced_write_is_a_health_issue_until_it_is_acknowledged_and_a_torn_write_is_not() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.sell("kept").await;
    site.cut_power();
    let segment = newest_segment(&site);
    segment.set_len(segment.metadata().unwrap().len() + 100).unwrap();
    assert!(!starts_with_the_issue(&mut site).await, "the torn write was never acknowledged");

    // The file ends either within a frame, or between two frames.
    for torn_bytes in [20, 0] {
        let segment = newest_segment(&site);
        let length = segment.metadata().unwrap().len();
        site.sell("lost").await;
        site.cut_power();
        segment.set_len(length + torn_bytes).unwrap();
        assert!(starts_with_the_issue(&mut site).await);
        assert!(site.has_sale("kept") && !site.has_sale("lost"));
        assert_eq!(site.run("status").code, 5);

        site.nodes.stop(1).await.unwrap();
        assert!(starts_with_the_issue(&mut site).await, "a restart acknowledges nothing");
        site.json(&site.backup("backups"));
        site.json("cluster restored");
        site.until("the issue ends", |all| !reports(&all[0], &WRITES_LOST)).await;
        site.cut_power();
        assert!(!starts_with_the_issue(&mut site).await);
    }
}

//! A cluster whose oldest segment is in cold storage.

use super::expiry::{segments, with_archive};
use super::site::{Site, reports};
use nodes_api::health_issues::HISTORY_INCOMPLETE;
use serde_json::Value;
use std::fs;
use tests::wait::{until, until_true};

fn assert_proven(site: &Site, index: u64, history: &str) {
    site.json(&format!("log prove {index} --out kept.proof {history}"));
    site.json("log check kept.proof --key cluster/cluster.public.json");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_members_and_restores_get_all_history_after_the_cold_segment() {
    let (_shared, mut site) = with_archive(1).await;
    let (archive, history) = (site.path("cluster/nodes/1/archive/node-1"), site.history(1));
    let first = site.path("cluster/nodes/1/data/log/segment-0000000000000001.log");
    until_true("an archived segment", async || {
        site.until_heartbeats().await;
        site.api().post::<_, Value>("/v1/snapshot", &()).await.unwrap();
        site.until_heartbeats().await;
        site.cut_power();
        let is_archived = crate::released::programs::backdate_manifest(&archive);
        site.edit_configs(|text| {
            text.replace("[retention]\narchive", "[retention]\nage_days_max = 1\narchive")
        });
        site.start().await;
        is_archived
    })
    .await;
    until("its removal", || (!first.exists()).then_some(())).await;
    let pinned = site.applied().await;
    site.sell("kept").await;
    let point = site.applied().await;
    site.sell("late").await;
    site.until_heartbeats().await;
    site.json(&format!("log index --before {pinned} {history}"));
    let digest = site.digest(&history, point);
    // The node hashes its log in the background, and a segment must stay until then.
    let without_archive = format!("log prove {point} --data cluster/nodes/1/data");
    until("the hashes of the archived segment", || (site.run(&without_archive).code == 0).then_some(()))
        .await;
    let (cold, archived) = (site.path("cold.log"), segments(&archive).remove(0));
    fs::rename(&archived, &cold).unwrap();
    site.json(&site.backup("backups"));

    site.add_member().await;
    site.until("it reports the rest", |all| {
        all.iter().any(|it| it.node == 2 && reports(it, &HISTORY_INCOMPLETE))
    })
    .await;
    assert_eq!(
        Some(until("the backfill", || site.digest("--data cluster/nodes/2/data", point)).await),
        digest
    );
    let verify = format!("log verify {}", site.history(2));
    until(&verify, || (site.run(&verify).code == 0).then_some(())).await;
    assert_eq!(site.run("member remove 1 --reason test").code, 5, "only its archive has the first segment");
    assert_eq!(site.json("member list")[0]["standing"], "voter");
    site.json("member remove 1 --reason test --force");
    site.cut_power();

    for (name, moment) in [("earlier", point.to_string()), ("latest", "latest".to_owned())] {
        let mut restored = site.replacement(name, 1).await;
        let config = restored.config(restored.ids()[0]);
        restored
            .json(&format!("backup restore --config {config} --from backups --until {moment} --rehearsal"));
        restored.start().await;
        assert_eq!(["kept", "late"].map(|sale| restored.has_sale(sale)), [true, name == "latest"]);
        let history = format!("--data {}", restored.data());
        assert_eq!(restored.digest(&history, point), digest);
        assert_proven(&restored, point, &history);
        restored.json("log checkpoint");
        assert_proven(&restored, point, "");
    }
}

//! A restored cluster that no terminal has used: it may be a test copy, or a recovery whose terminals have yet to move.

use super::site::{Shared, Site, reports};
use nodes::config::NodeConfig;
use nodes_api::health_issues::{FENCED, PREDECESSOR_RUNNING};
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::HistoryRecord;
use ops_demo::children::Child;
use ops_demo::cluster::nats::spawn_server;
use std::time::Duration;
use tests::wait::until;

/// A NATS server that no terminal knows.
pub(super) struct PrivateNats {
    url: String,
    shared_url: String,
    _server: Child,
}

impl PrivateNats {
    /// Starts the server, and points the stopped site at it.
    pub fn for_site(shared: &Shared, site: &Site) -> Self {
        let address = ops_demo::ports::free(1).unwrap()[0].to_string();
        let config = std::fs::read_to_string(site.path("nats/nats.conf")).unwrap();
        let config = config.replace(&shared.staged.stage.nats.address.to_string(), &address);
        let server = spawn_server(&tests::nats_server(), &site.path("private-nats"), &config).unwrap();
        let node = NodeConfig::load(&site.path(&site.config(site.ids()[0]))).unwrap();
        let (url, shared_url) = (format!("nats://{address}"), node.nats.urls[0].to_string());
        site.edit_configs(|text| text.replace(&shared_url, &url));
        PrivateNats { url, shared_url, _server: server }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_restore_that_later_meets_production_fences_it_only_with_take_over() {
    let (shared, mut production) = Shared::start(1, &tests::programs()).await;
    production.json(&production.backup("backups"));
    let mut copy = production.replacement("copy", 1).await;
    let nats = PrivateNats::for_site(&shared, &copy);
    production.cut_power();
    production.hide_peers();
    production.start().await;
    copy.restore("--from backups");
    copy.start().await;
    copy.sell("test").await;

    // A restart does not make production look like a node that returns from a disaster.
    production.until_heartbeats().await;
    production.cut_power();
    production.start().await;
    copy.cut_power();
    copy.edit_configs(|text| text.replace(&nats.url, &nats.shared_url));
    copy.boot();
    let api = production.api();
    copy.until("it has met production", |all| {
        reports(&all[0], &PREDECESSOR_RUNNING) || all[0].restore.as_ref().is_some_and(|it| it.returned > 0)
    })
    .await;
    assert!(!reports(&api.get("/v1/status").await.unwrap(), &FENCED));
    copy.until_all_report(&PREDECESSOR_RUNNING).await;
    production.sell("served").await;
    production.until_heartbeats().await;
    assert_eq!(production.json("flag list"), serde_json::json!([]));

    copy.json("backup take-over");
    production.until_all_report(&FENCED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_without_terminals_fences_old_nodes_that_return() {
    let (shared, mut old) = Shared::start(3, &tests::programs()).await;
    old.json(&old.backup("backups"));
    old.cut_power();
    let mut new = old.replacement("new", 1).await;
    let _nats = PrivateNats::for_site(&shared, &new);
    new.restore("--from backups");
    new.start().await;
    let backup = new.json(&new.backup("backups"));
    assert_eq!(new.json(&new.restore_first("--from backups --check"))["backup"], backup["backup"]);

    old.link.switch(false);
    old.boot();
    old.until_all_report(&FENCED).await;
    new.sell("served").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_an_unused_copy_does_not_win_over_a_later_one_of_production() {
    let (shared, mut production) = Shared::start(1, &tests::programs()).await;
    production.json(&production.backup("backups"));
    let mut copy = production.replacement("copy", 1).await;
    let _nats = PrivateNats::for_site(&shared, &copy);
    production.cut_power();
    production.hide_peers();
    production.start().await;
    copy.restore("--from backups");
    copy.start().await;
    let data = copy.path(&copy.data());
    until("the search ends", || HistoryRecord::read(&OsDisk, &data).ok()?.is_unopposed.then_some(())).await;
    let of_copy = copy.json(&copy.backup("backups"));
    assert_eq!(of_copy["history"]["replaced"], serde_json::json!([1]));
    // A generation counts whole seconds.
    tokio::time::sleep(Duration::from_secs(1)).await;
    production.sell("later").await;
    let of_production = production.json(&production.backup("backups"));

    let refused = production.run(&production.restore_first("--from backups --check"));
    let is_shown = |it: &serde_json::Value| refused.stderr.contains(it["backup"].as_str().unwrap());
    assert!(refused.code == 2 && is_shown(&of_copy) && is_shown(&of_production), "{}", refused.stderr);
    let chosen = production.json(&production.restore_first("--from backups --check --generation 1"));
    assert_eq!(chosen["backup"], of_production["backup"]);
}

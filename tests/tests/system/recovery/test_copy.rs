//! A restored cluster that no terminal has used: it may be a test copy, or a recovery whose terminals have yet to move.

use super::site::{Shared, Site, reports};
use nodes::config::NodeConfig;
use nodes_api::health_issues::{FENCED, PREDECESSOR_RUNNING};
use ops_demo::children::Child;
use ops_demo::cluster::nats::spawn_server;

/// A NATS server that no terminal knows.
struct PrivateNats {
    url: String,
    shared_url: String,
    _server: Child,
}

impl PrivateNats {
    /// Starts the server, and points the stopped site at it.
    fn for_site(shared: &Shared, site: &Site) -> Self {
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

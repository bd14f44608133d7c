//! `muster status` and the console list the authorizers.

use crate::health_issues::observer::Observer;
use crate::support::muster;
use nodes_api::AuthorizerView;
use nodes_client::context::Context;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::{LocalCluster, LocalPlan};
use ops_demo::service::AuthorizerProcess;
use ops_demo::wait;
use serde_json::{Value, json};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_mins(1);

/// Waits until the list of each of the three nodes meets the condition.
async fn expect(cluster: &DevCluster, what: &str, condition: impl Fn(&[AuthorizerView]) -> bool) {
    let mut lists = Vec::new();
    let waited = wait::answer(what, PATIENCE, async || {
        lists = cluster.statuses().await.into_iter().map(|status| status.authorizers).collect();
        Ok((lists.len() == 3 && lists.iter().all(|list| condition(list))).then_some(()))
    });
    assert!(waited.await.is_ok(), "{what}: {lists:#?}");
}

async fn check_without_token(authorizer: &AuthorizerProcess) -> u16 {
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    http.get(format!("{}/check", authorizer.url())).send().await.unwrap().status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_lists_each_authorizer_once_across_a_mode_change_and_restarts() {
    let (dir, programs) = (tempfile::tempdir().unwrap(), tests::programs());
    let plan = LocalPlan::new(&programs.muster, &programs.nats_server, dir.path(), 3);
    let mut local = LocalCluster::start(plan).await.unwrap();
    let cluster = &mut local.nodes;
    // The authorizers share a credential, and know only the first node.
    let context = cluster.authorizer_context();
    Context::edit(&context, |context| context.apis.truncate(1)).unwrap();
    let start = async |name| {
        let (dir, settings) = (dir.path().join(name), "report_interval = \"1s\"");
        AuthorizerProcess::start(&programs.muster, &context, &dir, settings).await.unwrap()
    };
    let (mut first, mut second) = (start("first").await, start("second").await);
    let listen = first.address().to_string();
    let row_of_first = |list: &[AuthorizerView]| {
        json!(list.iter().find(|view| list.len() == 2 && view.listen.as_ref() == Some(&listen)))
    };
    expect(cluster, "both are listed", |list| row_of_first(list)["mode"] == "enforce").await;
    assert_eq!(check_without_token(&first).await, 401);

    let settings = std::fs::read_to_string(first.config()).unwrap();
    std::fs::write(first.config(), format!("mode = \"shadow\"\n{settings}")).unwrap();
    first.process().unwrap().signal(libc::SIGHUP);
    expect(cluster, "the new mode", |list| row_of_first(list)["mode"] == "shadow").await;
    assert_eq!([check_without_token(&first).await, check_without_token(&first).await], [200, 200]);
    let counts = json!({ "allowed": 2, "refused": { "no_token": 1 }, "would_refuse": { "no_token": 2 } });
    expect(cluster, "the counts", |list| row_of_first(list)["requests"] == counts).await;

    let status = ["status", "--context", cluster.files.context.to_str().unwrap(), "--json"];
    let printed: Value = serde_json::from_str(&muster(dir.path(), &status).stdout).unwrap();
    let list: Vec<AuthorizerView> = serde_json::from_value(printed["authorizers"].clone()).unwrap();
    assert_eq!(row_of_first(&list)["requests"], counts);
    for status in cluster.statuses().await {
        let minutes = &status.recent_requests;
        let allowed: u64 = minutes.iter().map(|minute| minute.allowed).sum();
        let refused: u64 = minutes.iter().map(|minute| minute.refused).sum();
        assert_eq!((allowed, refused), (2, 1), "{minutes:?}");
    }
    let overview = Observer::of(cluster).await.overview().await;
    assert!(overview.contains("2 served, 1 refused"), "{overview}");
    for text in [muster(dir.path(), &status[..3]).stdout, overview] {
        assert!([&listen, "shadow", "2 no_token"].iter().all(|part| text.contains(part)), "{text}");
    }

    first.kill().unwrap();
    cluster.stop(1).await.unwrap();
    cluster.launch().await.unwrap();
    expect(cluster, "the peers restore the row", |list| row_of_first(list)["requests"] == counts).await;
    let silent_for = async |cluster: &DevCluster, nodes: usize| {
        let reports = |status: &&nodes_api::Status| {
            json!(status.health_issues).to_string().contains("AUTHORIZER_SILENT")
        };
        let agrees =
            async || Ok((cluster.statuses().await.iter().filter(reports).count() == nodes).then_some(()));
        wait::answer("the health issue follows the authorizer", PATIENCE, agrees).await.unwrap();
    };
    silent_for(cluster, 3).await;
    first.restart().await.unwrap();
    silent_for(cluster, 0).await;
    expect(cluster, "a restart replaces the row", |list| row_of_first(list)["requests"]["allowed"] == 0)
        .await;
    second.stop().await.unwrap();
    expect(cluster, "a shutdown removes the row", |list| list.len() == 1).await;
}

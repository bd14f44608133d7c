//! Long-running API clients use renewed certificates and tokens without a restart or a signal.

use crate::health_issues::observer::Observer;
use crate::support::muster_json;
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::cluster::{LocalCluster, LocalPlan};
use ops_demo::service::AuthorizerProcess;
use ops_demo::wait;
use serde_json::Value;
use std::fs;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_mins(1);

async fn expect_connected(authorizer: &AuthorizerProcess, is_connected: bool) {
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let has_state = async || {
        let health: Value =
            http.get(format!("{}/health/ready", authorizer.url())).send().await?.json().await?;
        Ok((health["connected"] == is_connected).then_some(()))
    };
    wait::answer(&format!("`connected` is {is_connected}"), PATIENCE, has_state).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_certificates_and_tokens_take_effect_and_incomplete_files_are_ignored() {
    let (dir, programs) = (tempfile::tempdir().unwrap(), tests::programs());
    let plan = LocalPlan::new(&programs.muster, &programs.nats_server, dir.path(), 1);
    let mut local = LocalCluster::start(plan).await.unwrap();
    let cluster = &mut local.nodes;
    let config = &cluster.files.node_configs[0];
    let text = fs::read_to_string(config).unwrap();
    fs::write(config, text.replacen("[api]\n", "[api]\nclient_authority = \"../../ca.pem\"\n", 1)).unwrap();
    cluster.stop(1).await.unwrap();
    cluster.launch().await.unwrap();
    let dir = cluster.files.context.parent().unwrap();
    let run = |line: &str| muster_json(dir, &line.split(' ').collect::<Vec<_>>());
    let copy = |from: &str, to: &str| fs::copy(dir.join(from), dir.join(to)).unwrap();
    for name in ["edge", "renewed"] {
        run(&format!("token certificate --dir . --name {name} --role authorizer --until 90d --out {name}"));
    }
    let context = dir.join("edge/context.json");
    let authorizer =
        AuthorizerProcess::start(&programs.muster, &context, &dir.join("run"), "").await.unwrap();
    let api = Api::of(&Context::load(Some(&context)).unwrap()).unwrap();
    let is_accepted = async || api.get::<Value>("/v1/authorizer/keys").await.is_ok();

    copy("renewed/operator.pem", "edge/operator.pem");
    assert!(is_accepted().await, "the previous pair is used until the new key arrives");
    fs::write(dir.join("edge/operator.key"), &fs::read(dir.join("renewed/operator.key")).unwrap()[..60])
        .unwrap();
    assert!(is_accepted().await, "a half-written key is ignored");
    // The connections with the revoked certificate stay open, and must not be reused after the reload.
    run("access revoke edge --reason test --context context.json");
    expect_connected(&authorizer, false).await;
    copy("renewed/operator.key", "edge/operator.key");
    expect_connected(&authorizer, true).await;

    assert!(is_accepted().await);
    fs::write(dir.join("edge/ca.pem"), "").unwrap();
    assert!(is_accepted().await, "an empty CA file is ignored");
    let other = rcgen::generate_simple_self_signed(["other.example".to_owned()]).unwrap().cert.pem();
    fs::write(dir.join("edge/ca.pem"), &other).unwrap();
    assert!(!is_accepted().await, "the removed CA is no longer trusted");
    fs::write(dir.join("edge/ca.pem"), other + &fs::read_to_string(dir.join("ca.pem")).unwrap()).unwrap();
    assert!(is_accepted().await, "every CA in the file is trusted");

    let (console, token_file) = (Observer::of(cluster).await, cluster.context.token.as_ref().unwrap());
    let token = fs::read_to_string(token_file).unwrap();
    for (content, works) in [("", true), ("unknown-token", false), (&token, true)] {
        fs::write(token_file, content).unwrap();
        assert_eq!(console.overview().await.contains("id=\"automation\""), works, "token {content:?}");
    }
}

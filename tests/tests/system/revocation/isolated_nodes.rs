//! Nodes that no longer learn of revocations: removed, fenced, or cut off.

use crate::recovery::site::{Shared, Site, faketime};
use events::ids::NodeId;
use nodes::config::TokenDigest;
use nodes_api::RefusalCode::{Unauthorized, Unavailable};
use nodes_api::health_issues::FENCED;
use nodes_api::{Person, RefusalCode};
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::refusal_of;
use nodes_client::files::write_public;
use ops_demo::cluster::members::common_leader;
use serde_json::Value;
use tests::team::token_of;
use tests::wait::until_true;

const CUSTOMER_DATA: [&str; 4] = ["/v1/devices", "/v2/licenses", "/v1/audit", "/v1/events/past"];

/// A client with the credential in the directory `login`, which asks these nodes in this order.
fn client(site: &Site, login: &str, nodes: &[NodeId]) -> Api {
    let context = Context::load(Some(&site.path(login).join("context.json"))).unwrap();
    let apis = nodes.iter().map(|node| context.apis[*node as usize - 1].clone()).collect();
    Api::of(&Context { apis, ..context }).unwrap()
}

async fn get(api: &Api, path: &str) -> Result<(), Option<RefusalCode>> {
    api.get::<Value>(path).await.map(drop).map_err(|error| refusal_of(&error))
}

fn create_token(site: &Site, name: &str, role: &str) {
    site.json(&format!("token create --name {name} --role {role} --for 9d --out {name} --reason test"));
}

async fn until_it_responds(api: &Api) {
    until_true("the node's status", async || get(api, "/v1/status").await.is_ok()).await;
}

/// Waits for the node to notice its isolation, and checks that it then reports only on itself.
async fn assert_reports_only_on_itself(api: &Api) {
    until_it_responds(api).await;
    until_true("a refusal", async || get(api, CUSTOMER_DATA[0]).await == Err(Some(Unavailable))).await;
    for path in CUSTOMER_DATA {
        assert_eq!(get(api, path).await, Err(Some(Unavailable)), "{path}");
    }
    assert!(api.follow::<Value>("/v1/events").await.is_err());
    assert_eq!(get(api, "/health/live").await, Ok(()));
    // This asks for a successful response without parsing it.
    assert!(api.follow::<Value>("/metrics").await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_ends_its_streams_and_serves_no_customer_data() {
    let (_shared, mut site) = Shared::start(3, &tests::programs()).await;
    create_token(&site, "leaked", "viewer");
    let mut stream = client(&site, "leaked", &[3]).follow::<Value>("/v1/events").await.unwrap();
    site.json("member remove 3 --reason test");
    until_true("the end of the stream", async || !matches!(stream.chunk().await, Ok(Some(_)))).await;
    site.json("token revoke leaked --reason test");
    for login in ["leaked", "cluster"] {
        assert_reports_only_on_itself(&client(&site, login, &[3])).await;
    }
    assert_eq!(get(&client(&site, "leaked", &[3, 1]), "/v1/devices").await, Err(Some(Unauthorized)));

    site.nodes.kill(3).unwrap();
    site.boot_node(3);
    assert_reports_only_on_itself(&client(&site, "leaked", &[3])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_down_during_its_removal_learns_of_it_and_remembers_it() {
    let (_shared, mut site) = Shared::start(3, &tests::programs()).await;
    site.nodes.kill(2).unwrap();
    let majority = client(&site, "cluster", &[1, 3]);
    let removal = serde_json::json!({ "reason": "test" });
    let remove = async || majority.post::<_, Value>("/v1/members/2/remove", &removal).await.is_ok();
    until_true("the removal", remove).await;
    site.nodes
        .until(&majority, "node 2 has left", |all| {
            all.len() == 2 && all.iter().all(|it| it.members.len() == 2)
        })
        .await
        .unwrap();
    site.boot_node(2);
    assert_reports_only_on_itself(&client(&site, "cluster", &[2])).await;

    // Nobody deploys a replaced token to a removed node.
    let old = std::fs::read_to_string(site.path(&site.config(2))).unwrap();
    let old_operator = std::fs::read_to_string(site.path("cluster/operator.token")).unwrap();
    site.nodes.kill(2).unwrap();
    site.json("token replace --dir cluster");
    std::fs::write(site.path(&site.config(2)), old).unwrap();
    site.boot_node(2);
    let thief = client(&site, "cluster", &[2]).with_token(old_operator.trim().to_owned().into());
    until_it_responds(&thief).await;
    assert_eq!(get(&client(&site, "cluster", &[2, 1]), "/v1/devices").await, Ok(()));

    // No member is left to tell it again.
    site.cut_power();
    site.boot_node(2);
    until_it_responds(&thief).await;
    assert_eq!(get(&thief, "/v1/devices").await, Err(Some(Unavailable)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_node_serves_no_customer_data_until_the_fence_is_lifted() {
    let (_shared, mut old) = Shared::start(1, &tests::programs()).await;
    create_token(&old, "leaked", "admin");
    old.json(&old.backup("backups"));
    old.cut_power();
    let mut new = old.replacement("new", 1).await;
    new.restore("--from backups");
    new.start().await;
    new.json("token revoke leaked --reason test");
    new.until_heartbeats().await;
    old.boot();
    old.until_all_report(&FENCED).await;
    assert_reports_only_on_itself(&client(&old, "leaked", &[1])).await;
    let both = Context { apis: [old.context().apis, new.context().apis].concat(), ..new.context() };
    assert_eq!(get(&Api::of(&both).unwrap(), "/v1/devices").await, Ok(()));
    assert_eq!(old.run("backup take-over --context leaked/context.json").code, 3);
    assert_eq!(old.run("backup take-over").code, 4, "the new cluster is serving");

    new.cut_power();
    old.cut_power();
    old.boot();
    assert_reports_only_on_itself(&old.api()).await;
    old.until_all_report(&FENCED).await;
    for command in ["take-over", "fence lift"] {
        assert_eq!(old.run(&format!("backup {command} --context leaked/context.json")).code, 3);
    }
    assert_eq!(old.json("backup fence lift")["duplicate"], false);
    old.start().await;
    assert_eq!(get(&old.api(), "/v1/devices").await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn after_five_minutes_without_a_quorum_a_deposed_leader_serves_only_configured_tokens_and_authorizers()
{
    let Some(library) = faketime() else {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    };
    let digest = TokenDigest::of(&token_of("console"));
    let console = format!("[[api.tokens]]\nname = \"console\"\nrole = \"console\"\nsha256 = \"{digest}\"\n");
    let (_shared, mut site) = Shared::start_with(3, &tests::programs(), &console).await;
    create_token(&site, "leaked", "viewer");
    create_token(&site, "edge", "authorizer");
    site.json("token certificate --dir cluster --name ada --role viewer --for 9d --out ada");
    site.cut_power();
    site.edit_configs(|text| text.replacen("[api]\n", "[api]\nclient_authority = \"../../ca.pem\"\n", 1));
    let clock = site.path("clock");
    let set_clock = |seconds: u32| write_public(&clock, format!("+{seconds}\n").as_bytes()).unwrap();
    set_clock(0);
    let boot_with_clock = |site: &mut Site, node| {
        site.nodes.environment = vec![
            ("LD_PRELOAD", library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", clock.display().to_string()),
            ("FAKETIME_CACHE_DURATION", "1".into()),
            ("DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ];
        site.nodes.spawn(node).unwrap();
    };
    (1..=3).for_each(|node| boot_with_clock(&mut site, node));
    site.start().await;
    let leader =
        common_leader(&site.until("a leader", |all| common_leader(all, 3).is_some()).await, 3).unwrap();
    let others = [leader % 3 + 1, (leader + 1) % 3 + 1];

    // The others move to addresses that the leader does not know, and elect a new one.
    let config = site.path(&site.config(leader));
    let isolated = std::fs::read_to_string(&config).unwrap();
    others.iter().for_each(|node| site.nodes.kill(*node).unwrap());
    site.hide_peers();
    site.boot();
    let majority = client(&site, "cluster", &others);
    let revocation = serde_json::json!({ "name": "leaked", "reason": "test" });
    let revoke = async || majority.post::<_, Value>("/v1/logins/revoke", &revocation).await.is_ok();
    until_true("the revocation", revoke).await;
    let [leaked, certificate, operator, edge] =
        ["leaked", "ada", "cluster", "edge"].map(|login| client(&site, login, &[leader]));
    let user =
        operator.with_token(token_of("console").into()).for_person("kim reader".parse::<Person>().unwrap());
    for api in [&leaked, &certificate, &user] {
        assert_eq!(get(api, "/v1/devices").await, Ok(()), "a short outage locks nobody out");
    }

    set_clock(301);
    for is_restarted in [false, true] {
        if is_restarted {
            site.nodes.kill(leader).unwrap();
            std::fs::write(site.path("rejoining.toml"), std::fs::read(&config).unwrap()).unwrap();
            std::fs::write(&config, &isolated).unwrap();
            boot_with_clock(&mut site, leader);
        }
        for api in [&leaked, &certificate, &user] {
            assert_reports_only_on_itself(api).await;
        }
        assert_eq!([get(&operator, "/v1/devices").await, get(&edge, "/v1/me").await], [Ok(()), Ok(())]);
        assert_eq!(get(&client(&site, "ada", &[leader, others[0]]), "/v1/devices").await, Ok(()));
    }

    site.nodes.kill(leader).unwrap();
    std::fs::rename(site.path("rejoining.toml"), &config).unwrap();
    site.start().await;
    assert_eq!(get(&certificate, "/v1/devices").await, Ok(()));
    assert_eq!(get(&leaked, "/v1/devices").await, Err(Some(Unauthorized)));
}

//! Rules see what an MMDB file says about the address of a real connection.

use super::support::World;
use super::terminals::boot;
use ops_demo::cluster::sales::issue_codes;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use testkit::mmdb::database;
use tests::wait::until_true;

const RULE: &str = "[rule.abroad]\non = 'network_changed'\nwhere = { change = 'country' }\n\
                    group_by = 'country'\ncapacity = 0\nleak_every = '1d'\n";

async fn get(world: &World, path: &str) -> Value {
    world.cluster.api.get(path).await.unwrap_or_default()
}

async fn database_becomes(world: &World, is_usable: bool) {
    until_true("the node has read the file", async || {
        let status = get(world, "/v1/status").await;
        status.is_object() && status.to_string().contains("NETWORK_DATABASE_UNUSABLE") != is_usable
    })
    .await;
}

#[tokio::test]
async fn a_damaged_database_is_reported_while_rules_and_searches_use_its_last_version() {
    let mut world = World::new(1).await;
    let codes = issue_codes(&world.cluster.api, world.dir(), 1).await.unwrap();
    let _: Value = world
        .cluster
        .api
        .post("/v1/scenarios", &json!({ "text": RULE, "by": "kim", "reason": "a test" }))
        .await
        .unwrap();
    let from = |network| Ipv4Addr::new(127, 0, network, 7);
    boot(&world, codes.first(), from(1)).await;

    let (config, file) = (world.cluster.config(1), world.dir().join("networks.mmdb"));
    world.cluster.stop(1).await.unwrap();
    std::fs::write(
        &config,
        std::fs::read_to_string(&config).unwrap() + &format!("\n[networks]\ndatabases = [{file:?}]\n"),
    )
    .unwrap();
    world.cluster.spawn(1).unwrap();
    database_becomes(&world, false).await;
    let networks = [("127.0.1.0/24", "DE"), ("127.0.2.0/24", "FR"), ("127.0.3.0/24", "PL")];
    std::fs::write(
        &file,
        database(&networks.map(|(network, code)| (network, json!({ "country": { "iso_code": code } })))),
    )
    .unwrap();
    database_becomes(&world, true).await;
    std::fs::write(&file, "<html>Quota exceeded</html>").unwrap();
    database_becomes(&world, false).await;

    let until = ops_present::times::now().plus_millis(3_600_000);
    let allow = json!({ "subject": "127.0.3.99", "until": until, "by": "kim", "reason": "our office" });
    let _: Value = world.cluster.api.post("/v1/allowances", &allow).await.unwrap();
    for network in 1..=3 {
        boot(&world, None, from(network)).await;
    }
    let flags = get(&world, "/v1/flags").await;
    assert_eq!(
        Vec::from_iter(flags["flags"].as_array().unwrap().iter().map(|flag| &flag["about"])),
        [&json!({ "type": "country", "id": "FR" })]
    );
    let by_address = get(&world, "/v1/search?words=127.0.3.200").await;
    assert_eq!(by_address["found"][0]["device"]["device"], world.terminal(0).device.to_string());
    assert_eq!(by_address["network"]["country"], "PL");
    let digest = by_address["network"]["address"].as_str().unwrap();
    assert_eq!(get(&world, &format!("/v1/search?words={digest}")).await["network"], by_address["network"]);
}

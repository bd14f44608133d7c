//! Clustered NATS servers: two with a route in the node's region, and one behind a gateway in a region without nodes.

use crate::credentials::site::{Site, is_undisturbed};
use crate::support::free_port;
use futures::StreamExt as _;
use nodes::auth_callout::WHO_IS_CONNECTED;
use nodes_api::health_issues::{BAN_UNCONFIRMED, HealthIssue, NATS_SERVER_ISOLATED};
use ops_demo::children::{Child, spawn};
use std::process::Command;
use std::time::Duration;
use tests::wait::until_true;

const CONFIGS: [&str; 2] = ["nats/eu/nats.conf", "nats/us/nats.conf"];
/// The only part of `nats.conf` that 0.4.0 did not generate.
const CONNZ_EXPORT: &str =
    r#", { service: "$SYS.REQ.ACCOUNT.MUSTER.CONNZ", response_type: stream, accounts: [MUSTER] }"#;
const FAR: usize = 2;

fn init(options: &str) -> Site {
    let port = free_port(&[2_000, 3_000]);
    let mut site = Site::init(&format!("--nodes 1 --nats-host 127.0.0.1:{port}@us {options}"));
    site.ports.push(port);
    site.run("source add gateway --token crowd --dir nats/eu");
    site
}

fn far_server(site: &Site, config: &str) -> Child {
    let mut server = Command::new(tests::nats_server());
    server.args(["--config", config]).current_dir(site.path("nats/us"));
    spawn("nats-server", server, &site.path(&format!("nats-{FAR}.log"))).unwrap()
}

async fn start(site: &mut Site) {
    let far = far_server(site, "server.conf");
    site.start().await;
    site.servers.push(far);
}

fn edit_configs(site: &Site, from: &str, to: &str) {
    CONFIGS.iter().for_each(|config| site.edit(config, from, to));
}

async fn reload(site: &Site) {
    for (at, server) in site.servers.iter().enumerate() {
        let reloads = || site.read(&format!("nats-{at}.log")).matches("Reloaded server").count();
        let before = reloads();
        server.signal(libc::SIGHUP);
        until_true("the server has reloaded", async || reloads() > before).await;
    }
}

/// The servers that a health issue names.
async fn named(site: &Site, issue: &HealthIssue) -> Vec<usize> {
    let issues = site.statuses().await.unwrap().remove(0).health_issues;
    let Some(found) = issues.iter().find(|found| found.code == issue.code) else { return Vec::new() };
    (0..site.ports.len()).filter(|at| found.what.contains(&format!(":{}", site.ports[*at]))).collect()
}

async fn first_named(site: &Site, issue: &HealthIssue) -> Vec<usize> {
    until_true(issue.code, async || !named(site, issue).await.is_empty()).await;
    named(site, issue).await
}

async fn until_clear(site: &Site, issue: &HealthIssue) {
    until_true("the health issue clears", async || named(site, issue).await.is_empty()).await;
}

fn without_gateway(config: &str) -> &str {
    config.split_once("gateway {").unwrap().0
}

/// Restarts the second server where the first cannot find it, and returns its correct configuration. It gets no gateway,
/// because the other region could choose that one, and would then be isolated too.
async fn lose_routes(site: &mut Site) -> String {
    let (file, ports) = ("nats/eu/server-2.conf", site.ports.clone());
    let correct = site.read(file);
    site.write(file, without_gateway(&correct));
    site.edit(file, &format!("\"nats://127.0.0.1:{}\"", ports[0] + 2_000), "");
    site.edit(file, &format!("127.0.0.1:{}", ports[1] + 2_000), "127.0.0.1:-1");
    site.restart_server(1).await;
    correct
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_lost_its_routes_and_admits_no_terminal_is_named() {
    let mut site = init("--auth-callout");
    edit_configs(&site, CONNZ_EXPORT, "");
    start(&mut site).await;
    let password = site.read("nats/eu/gateway.password");
    let correct = lose_routes(&mut site).await;
    assert_eq!(first_named(&site, &NATS_SERVER_ISOLATED).await, [1]);
    assert!(site.try_login("127.0.0.1", 1, "gateway", &password).await.is_none());
    assert_eq!(site.exit_code("status --context context.json"), 5);
    site.login(FAR, "gateway", &password).await;

    site.write("nats/eu/server-2.conf", &correct);
    site.restart_server(1).await;
    site.login(1, "gateway", &password).await;
    until_clear(&site, &NATS_SERVER_ISOLATED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auth_callout_servers_that_lost_their_routes_or_gateways_are_named() {
    let mut site = init("");
    start(&mut site).await;
    lose_routes(&mut site).await;
    assert_eq!(first_named(&site, &NATS_SERVER_ISOLATED).await, [1]);

    let config = site.read("nats/us/server.conf");
    site.write("nats/us/alone.conf", without_gateway(&config));
    site.servers[FAR].kill().unwrap();
    site.servers[FAR] = far_server(&site, "alone.conf");
    until_true("both are named", async || named(&site, &NATS_SERVER_ISOLATED).await == [1, FAR]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ban_closes_the_connections_on_reloaded_servers_or_names_the_server() {
    let mut site = init("--auth-callout");
    site.run("source add shop --token shop --dir nats/eu");
    let generated = CONFIGS.map(|config| site.read(config));
    edit_configs(&site, CONNZ_EXPORT, "");
    start(&mut site).await;
    let password = site.read("nats/eu/gateway.password");
    site.login(FAR, "gateway", &password).await;
    reload(&site).await;
    let mut clients = Vec::new();
    for at in 0..=FAR {
        clients.push(site.login(at, "gateway", &password).await);
    }
    let bystander = site.login(1, "shop", &site.read("nats/eu/shop.password")).await;
    site.run("source ban eu.gateway --reason test --context context.json");
    until_true("all are closed", async || !clients.iter().any(is_undisturbed)).await;
    until_true("all are counted", async || site.statuses().await.unwrap()[0].counters["gate_cut"] >= 3).await;
    assert!(is_undisturbed(&bystander));
    drop((bystander, clients));

    // With today's configuration, all servers respond after a reload. These can no longer close connections.
    for (config, text) in CONFIGS.iter().zip(&generated) {
        site.write(config, text);
    }
    edit_configs(&site, "imports: [", "# imports: [");
    reload(&site).await;
    let node = site.login(0, "nodes", &site.read("nats.password")).await;
    let responses = node.subscribe("_INBOX_gate.test").await.unwrap();
    node.publish_with_reply(WHO_IS_CONNECTED, "_INBOX_gate.test", "{}".into()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), responses.take(3).count()).await.unwrap();

    let shop = site.login(FAR, "shop", &site.read("nats/eu/shop.password")).await;
    site.run("source ban eu.shop --reason test --context context.json");
    assert_eq!(first_named(&site, &BAN_UNCONFIRMED).await, [FAR]);
    assert!(is_undisturbed(&shop));
    assert!(named(&site, &NATS_SERVER_ISOLATED).await.is_empty());
    drop(shop);
    until_clear(&site, &BAN_UNCONFIRMED).await;
}
